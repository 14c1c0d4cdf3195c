//! Parses the command lines of the watchdog, the supervisor and the launcher.
//!
//! To define the arguments of all commands takes a third of the start of a process, and each lock
//! starts three of them.

use std::ffi::OsString;

use clap::{CommandFactory, FromArgMatches, Subcommand};

use super::{JOB_COMMAND, JobArgs, LAUNCHER_COMMAND, LauncherArgs};
use crate::{Cli, CommandLine, election, lock};

/// The variants of [`Command`](crate::Command) that run another program.
#[derive(Subcommand)]
enum SupervisedCommand {
    Lock(lock::LockArgs),
    Semaphore(lock::SemaphoreArgs),
    Elect(election::ElectArgs),
    #[command(name = LAUNCHER_COMMAND)]
    Launcher(LauncherArgs),
    #[command(name = JOB_COMMAND)]
    Job(JobArgs),
}

/// Parses a valid command line that runs another program.
///
/// Returns `None` for all others. The complete parser then writes the help or the error.
pub(crate) fn parse_quickly(arguments: impl IntoIterator<Item = OsString>) -> Option<Cli> {
    let matches = CommandLine::<SupervisedCommand>::command().try_get_matches_from(arguments).ok()?;
    Cli::from_arg_matches(&matches).ok()
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    fn words(line: &str) -> impl Iterator<Item = OsString> {
        line.split(' ').map(OsString::from)
    }

    #[test]
    fn quick_parser_agrees_with_the_complete_one() {
        for line in [
            "leasehold --store s lock -q --fair -w 3 a b -- ls -l",
            "leasehold semaphore --config c.toml --permits 2 --watchdog=7 a -- true",
            "leasehold -v elect a -- true",
            "leasehold lock-launcher --parent 7 -- true",
            "leasehold log-job --parent 7 -- true",
        ] {
            let complete = Cli::try_parse_from(words(line)).unwrap();
            assert_eq!(format!("{:?}", parse_quickly(words(line)).unwrap()), format!("{complete:?}"));
        }
    }

    #[test]
    fn quick_parser_leaves_help_errors_and_other_commands() {
        for line in ["leasehold lock --help", "leasehold lock a", "leasehold --store lock get a"] {
            assert!(parse_quickly(words(line)).is_none(), "{line}");
        }
    }
}
