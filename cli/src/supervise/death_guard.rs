//! [`DeathGuard`]: kills the command if the supervisor dies, on systems whose kernel does not.

use std::{
    io::{self, Write},
    process::{Child, Command, Stdio},
};

use rustix::process::Pid;

/// A shell that waits for the end of a pipe from this process. Dropping it ends only the shell.
#[derive(Debug)]
pub(super) struct DeathGuard(Child);

impl DeathGuard {
    pub(super) fn start(command: Pid) -> io::Result<Self> {
        let mut shell = Command::new("/bin/sh");
        shell.args(["-c", r#"read -r line || kill -KILL "$0""#, &command.to_string()]);
        shell.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null()).spawn().map(Self)
    }
}

impl Drop for DeathGuard {
    fn drop(&mut self) {
        // Both fail only if the shell has ended.
        let _ = self.0.stdin.as_mut().map(|pipe| pipe.write_all(b"\n"));
        let _ = self.0.wait();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn command_is_killed_only_if_the_pipe_ends_without_a_line() {
        for has_died in [true, false] {
            let mut command = Command::new("cat").stdin(Stdio::piped()).spawn().unwrap();
            let mut guard = DeathGuard::start(Pid::from_child(&command)).unwrap();
            drop(guard.0.stdin.take_if(|_| has_died));
            drop(guard);
            assert_eq!(command.wait().unwrap().success(), !has_died);
        }
    }
}
