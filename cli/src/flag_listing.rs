//! Tests that `tests/interfaces/flags.txt` lists the commands and their arguments.

use std::collections::BTreeSet;

use clap::{Arg, Command, CommandFactory};
use leasehold_testkit::listing;

use crate::Cli;

#[test]
fn listing_has_the_commands_and_flags() {
    let mut lines = BTreeSet::new();
    describe(&Cli::command(), "leasehold", &mut lines);
    listing::assert_is("flags.txt", &String::from_iter(lines.into_iter().map(|line| line + "\n")));
}

/// Adds a line for each command, and for each property of its arguments that programs rely on.
fn describe(command: &Command, path: &str, lines: &mut BTreeSet<String>) {
    lines.insert(path.to_owned());
    let mut positions = 1..;
    for argument in command.get_arguments().filter(|argument| !argument.is_hide_set()) {
        let longs = argument.get_long().into_iter().chain(argument.get_all_aliases().unwrap_or_default());
        let shorts =
            argument.get_short().into_iter().chain(argument.get_all_short_aliases().unwrap_or_default());
        let names = longs.map(|long| format!("--{long}")).chain(shorts.map(|short| format!("-{short}")));
        let position = argument.is_positional().then(|| format!("argument {}", positions.next().unwrap()));
        for name in names.chain(position) {
            lines.extend(properties(argument).iter().map(|property| format!("{path}: {name}{property}")));
        }
    }
    for subcommand in command.get_subcommands().filter(|command| !command.is_hide_set()) {
        for name in subcommand.get_all_aliases().chain([subcommand.get_name()]) {
            describe(subcommand, &format!("{path} {name}"), lines);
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
    properties.extend(argument.is_required_set().then(|| " is required".to_owned()));
    properties
}
