//! `lock` on a terminal: reading from it, Ctrl-C, and job control.
//!
//! `script` from util-linux provides the terminal.

use std::process::Stdio;

use crate::support::{Running, TestStore};

/// Prints its prompt as a line of its own. Without `--noediting`, it changes the mode of the
/// terminal after that, and characters can get lost.
const SHELL: &str = "PS1='PROMPT\\n' bash --norc --noprofile --noediting -i";

/// An interactive shell on a terminal of its own.
struct Terminal(Running);

impl Terminal {
    fn start(store: &TestStore) -> Self {
        let mut command = store.program("script");
        command
            .args(["--quiet", "--return", "--command", SHELL, "/dev/null"])
            .stdin(Stdio::piped())
            // `script` runs the shell of the user, which can be `nologin`.
            .env("SHELL", "/bin/sh")
            .env("TERM", "dumb");
        Self(Running::start(command))
    }

    /// Types a command when the shell expects one.
    fn run(&mut self, command: &str) {
        self.read_until("PROMPT");
        self.write(command);
        self.write("\n");
    }

    /// Ends the shell after its last command.
    fn exit(mut self) {
        self.run("exit");
        self.0.wait().expect(0);
    }

    fn write(&mut self, text: &str) {
        self.0.write_stdin(text);
    }

    /// Waits for a line that starts with `text`, and returns the lines before it.
    #[track_caller]
    fn read_until(&self, text: &str) -> Vec<String> {
        let mut skipped = Vec::new();
        loop {
            let line = self.0.next_line();
            // The test prints this if it fails.
            println!("{line}");
            // The terminal echoes Ctrl-Z without a line break. The shell adds one, but not always
            // before another process prints.
            if line.trim_start_matches("^Z").starts_with(text) {
                return skipped;
            }
            skipped.push(line.trim_end().to_owned());
        }
    }
}

#[test]
fn command_reads_from_terminal() {
    let store = TestStore::new();
    let mut terminal = Terminal::start(&store);
    terminal.run("$LH lock l -- sh -c 'echo password:; read a </dev/tty; echo got $a' | cat");
    terminal.read_until("password:");
    terminal.write("secret\n");
    terminal.read_until("got secret");
    terminal.exit();
}

#[test]
fn ctrl_c_reaches_command_once() {
    let store = TestStore::new();
    let mut terminal = Terminal::start(&store);
    // The signal USR1 takes the way of forwarded signals, so it arrives after any earlier one.
    let forwarded = "kill -USR1 $(ps -o ppid= -p $PPID)";
    let script = format!(
        "trap \"echo interrupted\" INT; trap \"echo end; exit\" USR1; echo ready; \
         until read a </dev/tty; do :; done; {forwarded}; while :; do sleep 0.02; done"
    );
    terminal.run(&format!("$LH lock l -- sh -c '{script}'"));
    terminal.read_until("ready");
    terminal.write("\x03");
    terminal.write("\n");
    let lines = terminal.read_until("end");
    assert_eq!(lines.iter().filter(|line| line.contains("interrupted")).count(), 1);
    terminal.exit();
}

#[test]
fn ctrl_c_ends_calling_script() {
    let store = TestStore::new();
    let mut terminal = Terminal::start(&store);
    terminal.run("bash -c 'for i in 1 2; do $LH lock l -- sh -c \"echo run $i; exec sleep 1000\"; done'");
    terminal.read_until("run 1");
    terminal.write("\x03");
    terminal.run("echo code $?");
    assert!(!terminal.read_until("code 130").contains(&"run 2".to_owned()));
    terminal.exit();
}

#[test]
fn stopped_job_keeps_lock_and_continues() {
    let store = TestStore::new();
    let mut terminal = Terminal::start(&store);
    terminal.run("$LH lock l -- sh -c 'echo ready; read a; echo got $a'");
    terminal.read_until("ready");
    terminal.write("\x1a");
    // Until it is stopped, the command could read what is typed next.
    terminal.read_until("leasehold: the command is stopped and keeps the lock");
    terminal.write("\n");
    // The process that renews the lock is not stopped. It runs, sleeps or waits for the disk.
    terminal.run("ps -o stat= --ppid $(jobs -p); echo done");
    let lines = terminal.read_until("done");
    assert!(lines.last().is_some_and(|state| state.starts_with(['R', 'S', 'D'])), "{lines:?}");
    terminal.run("$LH lock l -n -- true; echo code $?");
    terminal.read_until("code 75");
    terminal.run("fg");
    // The shell prints the command line of the job.
    terminal.read_until("$LH lock l -- sh");
    terminal.write("it\n");
    terminal.read_until("got it");
    terminal.exit();
}
