//! The text of `leasehold --help`: examples, and the commands grouped by job.

use clap::Command;

const EXAMPLES: &str = "\
Examples:
  export LEASEHOLD_STORE=fs:shared          # a directory, or s3://my-bucket/app
  leasehold init                            # once: creates the store
  leasehold lock nightly -- ./report        # one process at a time runs ./report
  leasehold put workers 4 --if-absent       # fails if the key exists
  leasehold cas workers 4 8                 # fails if another writer was faster
";

/// `upgrade` is in no group. Only stores of preview 1 need it, and their error names it.
const GROUPS: [(&str, &[&str]); 7] = [
    (
        "Read and write values",
        &[
            "init", "get", "put", "cas", "update", "transact", "incr", "del", "ls", "stat", "watch",
            "import", "export",
        ],
    ),
    ("Coordinate processes", &["lock", "semaphore", "locks", "elect", "leader", "ids", "log", "cluster"]),
    ("Operate a store", &["maintain", "check", "snapshot", "ui", "stack", "rekey", "adopt", "detach"]),
    ("Combine stores", &["tier", "mirror", "geo", "routes", "partitions", "migrate"]),
    ("Run servers", &["serve", "node", "cert"]),
    ("Test a store", &["conformance", "demo"]),
    ("Get help (`leasehold help COMMAND` explains a command)", &["stores", "completions", "man"]),
];

/// Returns the template of the help of `root`. clap itself can only print one list of commands.
pub(crate) fn template(root: &Command) -> String {
    let mut text = format!("{{about}}\n\n{EXAMPLES}\n{{usage-heading}} {{usage}}\n");
    for (heading, names) in GROUPS {
        text += &format!("\n{heading}:\n");
        // A command is missing if its Cargo feature is off.
        for command in names.iter().filter_map(|name| root.find_subcommand(name)) {
            let about = command.get_about().map(ToString::to_string).unwrap_or_default();
            text += &format!("  {:13}{about}\n", command.get_name());
        }
    }
    text + "\nOptions:\n{options}{after-help}"
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::{GROUPS, template};
    use crate::Cli;

    #[test]
    fn each_command_except_upgrade_is_in_one_group() {
        for command in Cli::command().get_subcommands().filter(|command| !command.is_hide_set()) {
            let name = command.get_name();
            let groups = GROUPS.iter().filter(|(_, names)| names.contains(&name)).count();
            assert_eq!(groups, usize::from(name != "upgrade"), "{name}");
        }
    }

    #[test]
    fn lines_fit_into_100_columns() {
        let text = template(&Cli::command());
        assert_eq!(text.lines().find(|line| line.len() > 100), None);
    }
}
