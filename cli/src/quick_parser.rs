//! Parses the command lines that scripts run often.
//!
//! To define the arguments of all commands takes a third of the start of a process.

use std::ffi::OsString;

use clap::{CommandFactory, Subcommand};

use crate::{
    Cli, CommandLine,
    commands::{data::DataCommand, election, lock},
    supervise::{JOB_COMMAND, JobArgs},
};

/// The most frequent variant of [`Command`](crate::Command).
#[derive(Subcommand)]
enum LockCommand {
    Lock(lock::LockArgs),
}

/// The other variants of [`Command`](crate::Command) that run another program.
#[derive(Subcommand)]
enum SupervisedCommand {
    Semaphore(lock::SemaphoreArgs),
    Elect(election::ElectArgs),
    #[command(name = JOB_COMMAND)]
    Job(JobArgs),
}

/// Parses a valid command line that runs another program, or that reads or writes values.
///
/// Returns `None` for all others. The complete parser then writes the help or the error.
pub(crate) fn parse(arguments: &[OsString]) -> Option<Cli> {
    parse_as::<LockCommand>(arguments)
        .or_else(|| parse_as::<SupervisedCommand>(arguments))
        .or_else(|| parse_as::<DataCommand>(arguments))
}

/// Parses a command line with the definitions of the commands in `C` only.
fn parse_as<C: Subcommand>(arguments: &[OsString]) -> Option<Cli> {
    arguments.iter().find(|argument| argument.to_str().is_some_and(C::has_subcommand))?;
    let matches = CommandLine::<C>::command().try_get_matches_from(arguments).ok()?;
    crate::from_matches(&matches).ok()
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    fn words(line: &str) -> Vec<OsString> {
        line.split(' ').map(OsString::from).collect()
    }

    #[test]
    fn quick_parser_agrees_with_the_complete_one() {
        for line in [
            "leasehold --store s lock -q --fair -w 3 a b -- ls -l",
            "leasehold semaphore --config c.toml --permits 2 --watchdog=7 a -- true",
            "leasehold -v elect a -- true",
            "leasehold log-job --parent 7 -- true",
            "leasehold --store lock get a",
            "leasehold put lock get -q",
        ] {
            let complete = Cli::try_parse_from(words(line)).unwrap();
            assert_eq!(format!("{:?}", parse(&words(line)).unwrap()), format!("{complete:?}"));
        }
    }

    #[test]
    fn quick_parser_leaves_help_errors_and_other_commands() {
        for line in ["leasehold lock --help", "leasehold lock a", "leasehold --store lock locks get"] {
            assert!(parse(&words(line)).is_none(), "{line}");
        }
    }
}
