//! Tests that the commands and flags of all releases are still accepted.
//!
//! Each release has a file `tests/released/RELEASE.flags`, which `scripts/record-release` writes.

use std::{collections::BTreeSet, env, fs, io::Write, path::Path};

use clap::{Arg, Command, CommandFactory};

use crate::Cli;

/// The end of the line for an argument that must be given.
const REQUIRED: &str = " is required";

/// Defaults that gave wrong results. With this one, a second recovery repeated the ids of the first.
const CORRECTED: [&str; 1] = ["leasehold mirror restore: --skip-ids defaults to 1000000000"];

#[test]
fn released_commands_and_flags_are_accepted() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/released");
    if let Ok(release) = env::var("LEASEHOLD_RECORD") {
        let mut file = fs::File::create_new(folder.join(format!("{release}.flags"))).unwrap();
        describe_all(false).iter().for_each(|line| writeln!(file, "{line}").unwrap());
    }
    let current = describe_all(true);
    let mut releases = 0;
    for path in fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()) {
        if path.extension().is_some_and(|extension| extension == "flags") {
            let text = fs::read_to_string(&path).unwrap();
            let broken = broken_lines(&text.lines().collect(), &current);
            assert!(broken.is_empty(), "programs for {} would fail:\n{}", path.display(), broken.join("\n"));
            releases += 1;
        }
    }
    assert!(releases > 0);
}

/// Returns what has been removed, and the arguments that a released command has started to require.
fn broken_lines<'a>(released: &BTreeSet<&'a str>, current: &'a BTreeSet<String>) -> Vec<&'a str> {
    let command = |line: &'a str| line.split_once(':').map_or(line, |(command, _)| command);
    let is_built = |line: &&str| cfg!(feature = "raft") || !line.starts_with("leasehold node");
    let removed = released.iter().copied().filter(is_built).filter(|line| !CORRECTED.contains(line));
    let removed = removed.filter(|line| !line.ends_with(REQUIRED) && !current.contains(*line));
    let required = current.iter().map(String::as_str).filter(|line| line.ends_with(REQUIRED));
    removed
        .chain(required.filter(|line| released.contains(command(line)) && !released.contains(line)))
        .collect()
}

/// Returns a line for each command, and for each property of its arguments that programs rely on.
fn describe_all(with_hidden: bool) -> BTreeSet<String> {
    let mut lines = BTreeSet::new();
    describe(&Cli::command(), "leasehold", with_hidden, &mut lines);
    lines
}

fn describe(command: &Command, path: &str, with_hidden: bool, lines: &mut BTreeSet<String>) {
    lines.insert(path.to_owned());
    let mut positions = 1..;
    for argument in command.get_arguments().filter(|argument| with_hidden || !argument.is_hide_set()) {
        let longs = argument.get_long().into_iter().chain(argument.get_all_aliases().unwrap_or_default());
        let shorts =
            argument.get_short().into_iter().chain(argument.get_all_short_aliases().unwrap_or_default());
        let names = longs.map(|long| format!("--{long}")).chain(shorts.map(|short| format!("-{short}")));
        let position = argument.is_positional().then(|| format!("argument {}", positions.next().unwrap()));
        for name in names.chain(position) {
            lines.extend(properties(argument).iter().map(|property| format!("{path}: {name}{property}")));
        }
    }
    for subcommand in command.get_subcommands().filter(|command| with_hidden || !command.is_hide_set()) {
        for name in subcommand.get_all_aliases().chain([subcommand.get_name()]) {
            describe(subcommand, &format!("{path} {name}"), with_hidden, lines);
        }
    }
}

fn properties(argument: &Arg) -> Vec<String> {
    let takes_value = argument.get_action().takes_values();
    let mut properties = vec![if takes_value { " has a value" } else { " has no value" }.to_owned()];
    if takes_value {
        let values = argument.get_possible_values();
        let names = values.iter().flat_map(|value| value.get_name_and_aliases());
        properties.extend(names.map(|name| format!(" accepts {name}")));
        let defaults = argument.get_default_values().iter();
        properties.extend(defaults.map(|value| format!(" defaults to {}", value.display())));
    }
    properties.extend(argument.get_env().map(|variable| format!(" is read from {}", variable.display())));
    properties.extend(argument.is_global_set().then(|| " is global".to_owned()));
    properties.extend(argument.is_required_set().then(|| REQUIRED.to_owned()));
    properties
}
