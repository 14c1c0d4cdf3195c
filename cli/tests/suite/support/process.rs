//! Runs the real binary and waits for what it prints. Nothing here sleeps for a fixed time.

use std::{
    cell::RefCell,
    ffi::OsStr,
    fs,
    io::{BufRead, BufReader, Read, Write},
    path::PathBuf,
    process::{Child, Command, Output, Stdio},
    sync::{
        Arc, LazyLock, Mutex,
        mpsc::{self, Receiver},
    },
    thread,
    time::Duration,
};

pub(crate) use leasehold_testkit::wait_for;
use tempfile::TempDir;
use tokio::signal::unix::{SignalKind, signal};

/// Much longer than any step takes, so a test that reaches it has found a fault.
const TIMEOUT: Duration = Duration::from_secs(60);

/// The access token of all commands, unless a test sets another one or removes it.
pub(crate) const SHARED_TOKEN: &str = "shared-token";

/// A store in a temporary directory.
pub(crate) struct TestStore(TempDir);

impl TestStore {
    /// Creates the store.
    pub(crate) fn new() -> Self {
        let store = Self::missing();
        store.run(["init"]).expect(0);
        store
    }

    /// Returns a store whose directory does not exist.
    pub(crate) fn missing() -> Self {
        Self(tempfile::tempdir().expect("a temporary directory"))
    }

    pub(crate) fn path(&self) -> PathBuf {
        self.0.path().join("store")
    }

    pub(crate) fn url(&self) -> String {
        format!("fs:{}?durable=false", self.path().display())
    }

    /// Returns a `leasehold` command that uses this store.
    pub(crate) fn command<A: AsRef<OsStr>>(&self, arguments: impl IntoIterator<Item = A>) -> Command {
        let mut command = leasehold(arguments);
        command.env("LEASEHOLD_STORE", self.url());
        command
    }

    /// Returns another program, such as a shell. It can call `$LH`, which uses this store.
    pub(crate) fn program(&self, name: &str) -> Command {
        let mut command = program(name);
        command.env("LEASEHOLD_STORE", self.url());
        command
    }

    /// Runs a `leasehold` command to its end, with an empty stdin.
    pub(crate) fn run<A: AsRef<OsStr>>(&self, arguments: impl IntoIterator<Item = A>) -> Outcome {
        run(&mut self.command(arguments))
    }

    /// Runs a `leasehold` command to its end, with `stdin`.
    pub(crate) fn run_with_stdin<A: AsRef<OsStr>>(
        &self,
        arguments: impl IntoIterator<Item = A>,
        stdin: &[u8],
    ) -> Outcome {
        let mut command = self.command(arguments);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.spawn().expect("the binary starts");
        child.stdin.take().expect("stdin is piped").write_all(stdin).expect("the command reads stdin");
        child.wait_with_output().expect("the command ends").into()
    }
}

/// Gives started programs the default action of signals that this process ignores.
///
/// Tests under `nohup`, or in the background of a script, start with ignored signals, and
/// `leasehold` respects them. A new program inherits an ignored signal, but not a caught one.
static DEFAULT_SIGNALS: LazyLock<()> = LazyLock::new(|| {
    // Some tests are async, and a runtime cannot be dropped inside another one.
    thread::spawn(catch_ignored_signals).join().unwrap();
});

fn catch_ignored_signals() {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let _context = runtime.enter();
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let ignored = status.lines().find_map(|line| line.strip_prefix("SigIgn:")).unwrap_or("0");
    let ignored = u64::from_str_radix(ignored.trim(), 16).unwrap();
    for kind in [SignalKind::hangup(), SignalKind::interrupt(), SignalKind::quit()] {
        if ignored >> (kind.as_raw_value() - 1) & 1 == 1 {
            // The handler stays after this value is dropped.
            let _ = signal(kind).unwrap();
        }
    }
}

/// Returns a `leasehold` command without a store.
pub(crate) fn leasehold<A: AsRef<OsStr>>(arguments: impl IntoIterator<Item = A>) -> Command {
    let mut command = program(env!("CARGO_BIN_EXE_leasehold"));
    command.args(arguments);
    command
}

fn program(name: &str) -> Command {
    LazyLock::force(&DEFAULT_SIGNALS);
    let mut command = Command::new(name);
    command
        .env("LH", env!("CARGO_BIN_EXE_leasehold"))
        .env_remove("LEASEHOLD_STORE")
        .env_remove("LEASEHOLD_OWNER")
        .env("LEASEHOLD_ACCESS_TOKEN", SHARED_TOKEN)
        .env("NO_COLOR", "1")
        .stdin(Stdio::null());
    command
}

/// Runs a command to its end.
pub(crate) fn run(command: &mut Command) -> Outcome {
    command.output().expect("the binary starts").into()
}

/// The exit code and the output of a command.
#[derive(Debug)]
pub(crate) struct Outcome {
    /// The exit code, 128 + N after HUP, INT or TERM, or −N after another signal N.
    pub(crate) code: i32,
    pub(crate) stdout: String,
    pub(crate) stderr: String,
}

impl From<Output> for Outcome {
    fn from(output: Output) -> Self {
        Self {
            code: code(output.status),
            stdout: String::from_utf8_lossy(&output.stdout).into_owned(),
            stderr: String::from_utf8_lossy(&output.stderr).into_owned(),
        }
    }
}

impl Outcome {
    /// Checks the exit code.
    #[track_caller]
    pub(crate) fn expect(self, code: i32) -> Self {
        assert_eq!(self.code, code, "{self:?}");
        self
    }

    /// Checks that the command failed with `code`, an empty stdout and one line on stderr that
    /// contains `words`.
    #[track_caller]
    pub(crate) fn expect_error(self, code: i32, words: &str) -> Self {
        assert_eq!((self.code, self.stdout.as_str()), (code, ""), "{self:?}");
        assert_eq!(self.stderr.lines().count(), 1, "{self:?}");
        assert!(self.stderr.contains(words), "{self:?}");
        self
    }

    /// Parses every line of stdout as JSON.
    pub(crate) fn json_lines(&self) -> Vec<serde_json::Value> {
        self.stdout.lines().map(|line| serde_json::from_str(line).expect("a line of JSON")).collect()
    }

    /// Parses stdout as one line of JSON.
    pub(crate) fn json(&self) -> serde_json::Value {
        assert_eq!(self.stdout.lines().count(), 1, "{self:?}");
        serde_json::from_str(&self.stdout).expect("stdout is one line of JSON")
    }
}

fn code(status: std::process::ExitStatus) -> i32 {
    use std::os::unix::process::ExitStatusExt;
    match (status.code(), status.signal()) {
        (Some(code), _) => code,
        // The signals that stop a program, as a shell reports them.
        (None, Some(signal @ (1 | 2 | 15))) => 128 + signal,
        (None, signal) => -signal.unwrap_or(0),
    }
}

/// A running command whose lines the test reads. Dropping it kills the command.
pub(crate) struct Running {
    child: RefCell<Child>,
    lines: Receiver<String>,
    stderr: Arc<Mutex<Vec<u8>>>,
    stderr_reader: Option<thread::JoinHandle<()>>,
}

impl Running {
    pub(crate) fn start(mut command: Command) -> Self {
        command.stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.spawn().expect("the binary starts");
        let stdout = BufReader::new(child.stdout.take().expect("stdout is piped"));
        let mut pipe = child.stderr.take().expect("stderr is piped");
        let (sender, lines) = mpsc::channel();
        thread::spawn(move || {
            for line in stdout.lines().map_while(Result::ok) {
                if sender.send(line).is_err() {
                    return;
                }
            }
        });
        let stderr = Arc::new(Mutex::new(Vec::new()));
        let printed = Arc::clone(&stderr);
        let stderr_reader = thread::spawn(move || {
            let mut buffer = [0; 4096];
            while let Ok(count @ 1..) = pipe.read(&mut buffer) {
                printed.lock().unwrap().extend_from_slice(&buffer[..count]);
            }
        });
        Self { child: RefCell::new(child), lines, stderr, stderr_reader: Some(stderr_reader) }
    }

    /// Waits for the next line of stdout.
    #[track_caller]
    pub(crate) fn next_line(&self) -> String {
        match self.lines.recv_timeout(TIMEOUT) {
            Ok(line) => line,
            Err(mpsc::RecvTimeoutError::Timeout) => panic!("no line in time; stderr: {}", self.stderr()),
            Err(mpsc::RecvTimeoutError::Disconnected) => {
                let status =
                    wait_for("the command has ended", || self.child.borrow_mut().try_wait().unwrap());
                panic!("no line, but {status}; stderr: {}", self.stderr());
            }
        }
    }

    /// Returns what the command has printed to stderr until now.
    pub(crate) fn stderr(&self) -> String {
        String::from_utf8_lossy(&self.stderr.lock().unwrap()).into_owned()
    }

    /// Waits until every process that has this stdout has ended, and returns the remaining lines.
    #[track_caller]
    pub(crate) fn wait_until_stdout_closes(&self) -> Vec<String> {
        let mut lines = Vec::new();
        loop {
            match self.lines.recv_timeout(TIMEOUT) {
                Ok(line) => lines.push(line),
                Err(mpsc::RecvTimeoutError::Disconnected) => return lines,
                Err(mpsc::RecvTimeoutError::Timeout) => panic!("stdout is still open; printed: {lines:?}"),
            }
        }
    }

    /// Writes to stdin, which must be a pipe.
    pub(crate) fn write_stdin(&mut self, text: &str) {
        let stdin = self.child.get_mut().stdin.as_mut().expect("stdin is piped");
        stdin.write_all(text.as_bytes()).expect("the command reads stdin");
    }

    pub(crate) fn close_stdin(&mut self) {
        self.child.get_mut().stdin.take();
    }

    pub(crate) fn has_ended(&mut self) -> bool {
        self.child.get_mut().try_wait().expect("the state of the child").is_some()
    }

    pub(crate) fn id(&self) -> u32 {
        self.child.borrow().id()
    }

    /// Returns the id of the process that renews the lock. It is the child of the first process.
    #[track_caller]
    pub(crate) fn supervisor(&self) -> u32 {
        children(self.id())[0]
    }

    #[track_caller]
    pub(crate) fn signal(&self, name: &str) {
        send_signal(self.id(), name);
    }

    /// Stops all threads of the process. A system call that has started ends first.
    #[cfg(target_os = "linux")]
    #[track_caller]
    pub(crate) fn pause(&self) {
        self.signal("STOP");
        let has_stopped = |thread: std::io::Result<fs::DirEntry>| {
            let stat = fs::read_to_string(thread.unwrap().path().join("stat")).unwrap();
            stat.rsplit_once(") ").unwrap().1.starts_with('T')
        };
        wait_for("all threads have stopped", || {
            let mut threads = fs::read_dir(format!("/proc/{}/task", self.id())).unwrap();
            threads.all(has_stopped).then_some(())
        });
    }

    /// Closes stdin and waits for the end of the command.
    #[track_caller]
    pub(crate) fn close(mut self) -> Outcome {
        self.close_stdin();
        self.wait()
    }

    /// Waits for the end of the command. `stdout` has the lines that were not read yet.
    #[track_caller]
    pub(crate) fn wait(mut self) -> Outcome {
        // `Child::wait` closes stdin, which would end a command that reads it.
        let _stdin = self.child.get_mut().stdin.take();
        let (sender, ended) = mpsc::channel::<()>();
        let id = self.id();
        // Kills a command that hangs, so that the test fails instead of hanging too.
        let watchdog = thread::spawn(move || {
            if ended.recv_timeout(TIMEOUT) == Err(mpsc::RecvTimeoutError::Timeout) {
                send_signal(id, "KILL");
            }
        });
        let status = self.child.get_mut().wait().expect("the command ends");
        drop(sender);
        watchdog.join().expect("the watchdog ends");
        let stdout: String = self.lines.iter().map(|line| line + "\n").collect();
        self.stderr_reader.take().expect("the reader runs").join().expect("the reader ends");
        Outcome { code: code(status), stdout, stderr: self.stderr() }
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.child.get_mut().kill();
        let _ = self.child.get_mut().wait();
        if thread::panicking() {
            eprintln!("stderr of process {}:\n{}", self.id(), self.stderr());
        } else if let Some(reader) = self.stderr_reader.take() {
            // Other processes of the command have this pipe too. They must not outlive the store.
            wait_for("all processes have ended", || reader.is_finished().then_some(()));
        }
    }
}

/// Sends a signal by its name, such as `TERM`.
#[track_caller]
pub(crate) fn send_signal(id: u32, name: &str) {
    // The shell has this command also where there is no program with this name.
    let status = Command::new("sh").args(["-c", &format!("kill -s {name} {id}")]).status();
    assert!(status.expect("sh starts").success(), "{name} could not be sent to {id}");
}

/// Returns the ids of the children of a process.
pub(crate) fn children(id: u32) -> Vec<u32> {
    let children = processes().into_iter().filter(|process| process.parent == id);
    children.map(|process| process.id).collect()
}

/// Returns whether a process exists and is not a zombie.
pub(crate) fn is_running(id: u32) -> bool {
    processes().iter().any(|process| process.id == id && !process.state.starts_with('Z'))
}

struct Process {
    id: u32,
    parent: u32,
    state: String,
}

#[cfg(target_os = "linux")]
fn processes() -> Vec<Process> {
    let process = |id: u32| {
        let stat = fs::read(format!("/proc/{id}/stat")).ok()?;
        // `ID (NAME) STATE PARENT …`, where the name can contain any character.
        let stat = String::from_utf8_lossy(&stat);
        let mut fields = stat.rsplit_once(')')?.1.split_ascii_whitespace();
        Some(Process { id, state: fields.next()?.to_owned(), parent: fields.next()?.parse().ok()? })
    };
    let entries = fs::read_dir("/proc").expect("/proc is mounted").flatten();
    entries.filter_map(|entry| process(entry.file_name().to_str()?.parse().ok()?)).collect()
}

#[cfg(not(target_os = "linux"))]
fn processes() -> Vec<Process> {
    let output = Command::new("ps").args(["-A", "-o", "pid=,ppid=,stat="]).output().expect("ps starts");
    let process = |line: &str| {
        let mut fields = line.split_ascii_whitespace();
        let (id, parent) = (fields.next()?.parse().ok()?, fields.next()?.parse().ok()?);
        Some(Process { id, parent, state: fields.next()?.to_owned() })
    };
    String::from_utf8_lossy(&output.stdout).lines().filter_map(process).collect()
}
