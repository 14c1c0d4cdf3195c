//! The parent side of the pipes.

use std::{
    env,
    io::{BufRead, BufReader, Write},
    path::Path,
    process::{Child, Command, Stdio},
    sync::mpsc::{self, Receiver, Sender},
    thread::{self, JoinHandle},
};

use super::child::{DIRECTORY, LINE_PREFIX, ROLE};

/// A child process. It is killed when this value is dropped.
pub struct Process {
    child: Child,
    reader: Option<JoinHandle<()>>,
}

/// The lines that the children send, each with the number of the child.
pub struct Lines {
    sender: Sender<(usize, String)>,
    receiver: Receiver<(usize, String)>,
}

impl Default for Lines {
    fn default() -> Self {
        let (sender, receiver) = mpsc::channel();
        Self { sender, receiver }
    }
}

impl Lines {
    /// Waits for the next line.
    pub fn next(&self) -> (usize, String) {
        self.receiver.recv().expect("self.sender keeps the channel open")
    }

    /// Returns the lines that have already arrived.
    pub fn drain(&self) -> Vec<(usize, String)> {
        self.receiver.try_iter().collect()
    }

    /// Waits for one line from each of `count` children.
    pub fn next_from_each(&self, count: usize) -> Vec<String> {
        let mut lines = vec![None; count];
        while lines.iter().any(Option::is_none) {
            let (number, line) = self.next();
            assert!(lines[number].replace(line.clone()).is_none(), "child {number} sent two lines: {line}");
        }
        lines.into_iter().flatten().collect()
    }
}

impl Process {
    /// Starts this binary again with `role`. Its lines arrive in `lines` with `number`.
    pub fn start(role: &str, directory: &Path, number: usize, lines: &Lines) -> Self {
        let binary = env::current_exe().expect("this binary has a path");
        let mut child = Command::new(binary)
            .args(["child_entry", "--exact", "--ignored", "--nocapture"])
            .env(ROLE, role)
            .env(DIRECTORY, directory)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .expect("a child starts");
        let out = BufReader::new(child.stdout.take().expect("its output is a pipe"));
        let sender = lines.sender.clone();
        let reader = thread::spawn(move || {
            for line in out.lines().map_while(Result::ok) {
                if let Some(line) = line.strip_prefix(LINE_PREFIX) {
                    let _ = sender.send((number, line.to_owned()));
                }
            }
            // An empty line means that the child has exited.
            let _ = sender.send((number, String::new()));
        });
        Self { child, reader: Some(reader) }
    }

    /// Sends a line to the process.
    pub fn send_line(&mut self, text: &str) {
        let input = self.child.stdin.as_mut().expect("its input is open");
        writeln!(input, "{text}").expect("the child reads");
    }

    /// Sends a signal by its name, such as `STOP`.
    pub fn signal(&self, name: &str) {
        // The shell has this command also where there is no program with this name.
        let status = Command::new("sh").args(["-c", &format!("kill -s {name} {}", self.child.id())]).status();
        assert!(status.expect("sh starts").success(), "{name} could not be sent");
    }

    /// Kills the process. All lines that it sent before have arrived when this returns.
    pub fn kill(mut self) {
        self.child.kill().expect("the child can be killed");
        self.wait();
    }

    /// Closes the input of the process and waits until it exits.
    pub fn stop(mut self) {
        drop(self.child.stdin.take());
        let status = self.wait();
        assert!(status.success(), "a child failed: {status}");
    }

    fn wait(&mut self) -> std::process::ExitStatus {
        let status = self.child.wait().expect("the child exits");
        if let Some(reader) = self.reader.take() {
            reader.join().expect("the reader does not panic");
        }
        status
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
