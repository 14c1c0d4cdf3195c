//! Tests that `tests/interfaces/output.txt` lists the exit codes and the JSON fields of commands.
//!
//! The file has shell commands, each followed by its exit code and by the types of its JSON fields.
//! Commands after an empty line get a new directory. To add one, write its line with `$` into the
//! file, and run `scripts/list-interfaces`.

use std::collections::BTreeSet;

use leasehold_testkit::listing;
use serde_json::Value;

use crate::support::{TestStore, run};

/// Shell functions for the commands. `start` runs a server until the command ends, and waits until
/// its first line is in the file `started`.
const FUNCTIONS: &str = r#"
start() {
    : > started
    "$@" >> started 2>&1 &
    server=$!
    servers="$servers $server"
    trap 'kill -9 $servers; wait' EXIT
    until grep -q '}$' started; do kill -0 $server || exit 99; sleep 0.05; done
}
field() { sed -n "s/.*\"$1\":\"\([^\"]*\)\".*/\1/p"; }
"#;

#[test]
fn listing_has_the_exit_codes_and_json_fields() {
    let sections: Vec<_> = listing::read("output.txt").split("\n\n").map(run_section).collect();
    listing::assert_is("output.txt", &sections.join("\n"));
}

/// Runs the commands of a section, and returns them with their results.
fn run_section(section: &str) -> String {
    let store = TestStore::missing();
    let mut text = String::new();
    for command in section.lines().filter_map(|line| line.strip_prefix("$ ")) {
        text += &format!("$ {command}\n");
        text.extend(observe(&store, command).into_iter().map(|line| line + "\n"));
    }
    text
}

/// Runs a shell command, and returns the lines that describe its result.
fn observe(store: &TestStore, command: &str) -> BTreeSet<String> {
    let mut shell = store.program("sh");
    shell.arg("-c").arg(format!("{FUNCTIONS}{command}")).env("LH", env!("CARGO_BIN_EXE_leasehold"));
    let outcome = run(shell.current_dir(store.path().parent().unwrap()));
    // The test prints this if it fails.
    eprint!("$ {command}\n{}", outcome.stderr);
    let mut lines = BTreeSet::from([format!("(exit {})", outcome.code)]);
    for value in outcome.stdout.lines().filter_map(|line| serde_json::from_str(line).ok()) {
        describe(&value, "", &mut lines);
    }
    lines
}

fn describe(value: &Value, path: &str, lines: &mut BTreeSet<String>) {
    let kind = match value {
        Value::Object(fields) => {
            return fields.iter().for_each(|(name, value)| describe(value, &format!("{path}.{name}"), lines));
        }
        Value::Array(values) => {
            values.iter().for_each(|value| describe(value, &format!("{path}[]"), lines));
            "array"
        }
        Value::Null => "null",
        Value::Bool(_) => "boolean",
        Value::Number(_) => "number",
        Value::String(_) => "string",
    };
    lines.insert(format!("{path}: {kind}"));
}
