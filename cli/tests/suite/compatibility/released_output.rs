//! Tests that commands still have the exit codes and the JSON fields of all releases.
//!
//! Each release has a file `tests/released/RELEASE.output`. It has shell commands, each followed by
//! its exit code and by the types of its JSON fields. Commands after an empty line get a new
//! directory. `scripts/record-release` writes such a file for the commands in `commands.txt`.

use std::{collections::BTreeSet, env, fs, io::Write, path::Path};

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
fn released_exit_codes_and_json_fields_are_printed() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/released");
    if let (Ok(release), Ok(program)) = (env::var("LEASEHOLD_RECORD"), env::var("LEASEHOLD_RECORD_WITH")) {
        let commands = fs::read_to_string(folder.join("commands.txt")).unwrap();
        let sections: Vec<_> = commands.split("\n\n").map(|section| record(section, &program)).collect();
        let mut file = fs::File::create_new(folder.join(format!("{release}.output"))).unwrap();
        file.write_all(sections.join("\n").as_bytes()).unwrap();
    }
    let paths = fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    let outputs = paths.filter(|path| path.extension().is_some_and(|extension| extension == "output"));
    let outputs: Vec<_> = outputs.map(|path| fs::read_to_string(path).unwrap()).collect();
    // Most sections are equal in all releases, and run once.
    let sections: BTreeSet<_> = outputs.iter().flat_map(|text| text.trim_end().split("\n\n")).collect();
    assert!(!sections.is_empty());
    sections.into_iter().filter(|section| is_built(section)).for_each(check);
}

/// Returns `true` if this build has the features that the commands of `section` need.
fn is_built(section: &str) -> bool {
    (cfg!(feature = "raft") || !section.contains("$LH node"))
        && (cfg!(feature = "gossip") || !section.contains("--seed"))
}

fn check(section: &str) {
    let store = TestStore::missing();
    let (mut command, mut found, mut stderr) = ("", BTreeSet::new(), String::new());
    for line in section.lines() {
        match line.strip_prefix("$ ") {
            Some(next) => {
                command = next;
                (found, stderr) = observe(&store, command, env!("CARGO_BIN_EXE_leasehold"));
            }
            None => assert!(found.contains(line), "`{command}` lacks {line:?}: {found:?}\n{stderr}"),
        }
    }
}

fn record(section: &str, program: &str) -> String {
    let store = TestStore::missing();
    let mut text = String::new();
    for command in section.lines().filter_map(|line| line.strip_prefix("$ ")) {
        text += &format!("$ {command}\n");
        text.extend(observe(&store, command, program).0.into_iter().map(|line| line + "\n"));
    }
    text
}

/// Runs a shell command. Returns the lines that describe its result, and its errors.
fn observe(store: &TestStore, command: &str, program: &str) -> (BTreeSet<String>, String) {
    let mut shell = store.program("sh");
    shell.arg("-c").arg(format!("{FUNCTIONS}{command}")).env("LH", program);
    let outcome = run(shell.current_dir(store.path().parent().unwrap()));
    let mut lines = BTreeSet::from([format!("(exit {})", outcome.code)]);
    for value in outcome.stdout.lines().filter_map(|line| serde_json::from_str(line).ok()) {
        describe(&value, "", &mut lines);
    }
    (lines, outcome.stderr)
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
