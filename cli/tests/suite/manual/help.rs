//! The help, the completions and the manual pages.

use std::fs;

use crate::support::{leasehold, run};

#[test]
fn help_lists_exit_codes_and_hides_secrets() {
    let help = run(leasehold(["--help"]).env("LEASEHOLD_STORE", "s3://key:hunter2@bucket")).expect(0).stdout;
    for words in ["Exit codes", "lost race", "outcome unknown", " 75 ", " 70 "] {
        assert!(help.contains(words), "{words:?} is missing");
    }
    assert!(!help.contains("hunter2") && !help.contains("demo-node") && !help.contains("lock-watchdog"));
}

#[test]
fn help_explains_all_parameters_of_stores() {
    let help = run(&mut leasehold(["help", "stores"])).expect(0).stdout;
    assert_eq!(run(&mut leasehold(["stores"])).expect(0).stdout, help);
    for store in ["fs:x", "s3://photos", "r2://account/photos"] {
        let url = format!("{store}?nonsense=1");
        let refused = run(&mut leasehold(["--store", &url, "ls"])).expect(2).stderr;
        let (_, known) = refused.trim().split_once("use one of: ").expect("the message lists them");
        for name in known.split(", ") {
            assert!(help.contains(&format!("  {name}=")), "{name} of {store} is missing");
        }
    }
}

#[test]
fn completions_and_manual_contain_all_commands() {
    for shell in ["bash", "zsh", "fish"] {
        let script = run(&mut leasehold(["completions", shell])).expect(0).stdout;
        assert!(script.contains("semaphore") && script.contains("start-after"), "{shell}");
        assert!(!script.contains("demo-node") && !script.contains("log-job"), "{shell}");
    }
    let directory = tempfile::tempdir().unwrap();
    let pages = directory.path().join("man/man1");
    run(&mut leasehold(["man", pages.to_str().unwrap()])).expect(0);
    assert!(fs::read_to_string(pages.join("leasehold.1")).unwrap().contains("Exit codes"));
    assert!(fs::read_to_string(pages.join("leasehold-get.1")).unwrap().contains("Exits with 1"));
    assert!(!pages.join("leasehold-demo-node.1").exists());
}

#[test]
fn word_of_another_tool_suggests_the_right_command() {
    for (word, command) in [
        ("backup", "snapshot create"),
        ("restore", "snapshot restore"),
        ("rm", "del"),
        ("set", "put"),
        ("unlock", "locks break"),
    ] {
        for arguments in [&[word][..], &["--store", "mem:", word, "a"]] {
            let error = run(&mut leasehold(arguments)).expect(2).stderr;
            assert!(error.contains(&format!("'{command}'")), "{error}");
        }
    }
}

#[test]
fn word_below_a_command_suggests_no_other_command() {
    let error = run(&mut leasehold(["log", "rm", "jobs"])).expect(2).stderr;
    assert!(error.contains("'rm'") && !error.contains("'del'"), "{error}");
}

/// The arguments of a command are defined late, so a doc comment on them would replace its purpose.
#[test]
fn help_of_each_command_starts_with_its_purpose() {
    let overview = run(&mut leasehold(["--help"])).expect(0).stdout;
    let (_, commands) = overview.split_once("Read and write values:").unwrap();
    let (commands, _) = commands.split_once("\nOptions:").unwrap();
    for line in commands.lines().filter_map(|line| line.strip_prefix("  ")) {
        let (name, purpose) = line.split_once(' ').unwrap();
        let help = run(&mut leasehold([name, "--help"])).expect(0).stdout;
        assert!(help.starts_with(purpose.trim()), "{name}: {help}");
    }
}
