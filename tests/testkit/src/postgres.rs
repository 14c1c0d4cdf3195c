//! Starts PostgreSQL servers for tests.

use std::{
    env,
    fs::{self, Permissions},
    io::Write,
    os::unix::{
        fs::{MetadataExt, PermissionsExt, chown},
        process::CommandExt,
    },
    path::{Path, PathBuf},
    process::{Child, ChildStdin, Command, Stdio},
    sync::OnceLock,
    time::Duration,
};

use leasehold_core::{Clock, ErrorKind, Store, SystemClock};
use leasehold_fault_proxy::ReservedPort;
use leasehold_postgres::Postgres;
use tempfile::TempDir;
use tokio_postgres::{Client, NoTls, SimpleQueryMessage, SimpleQueryRow};

/// The directory with `initdb` and `postgres`.
const VARIABLE: &str = "LEASEHOLD_TEST_POSTGRES";
/// The time within which a server must accept connections.
const START_TIMEOUT: Duration = Duration::from_secs(60);

/// Runs the server `$1/postgres` in the directory `$2`. Kills and restarts it for each line of
/// input; after `stop`, it waits for one more line in between. At the end of the input, which is
/// also the end of the test process, deletes everything.
const SUPERVISOR: &str = r#"
bin="$1" directory="$2"
shift 2
start() { "$bin/postgres" -D "$directory/data" -k "$directory" "$@" >>"$directory/log" 2>&1 & }
start "$@"
while read -r line; do
  kill -QUIT $!
  wait $!
  [ "$line" != stop ] || read -r _
  start "$@"
done
kill -QUIT $!
wait $!
rm -rf "$directory"
"#;

/// A running server. Dropping it kills the server and deletes its files.
pub struct Server {
    /// The port on 127.0.0.1.
    pub port: u16,
    _reserved_port: ReservedPort,
    /// The directory with the data, the log and the Unix socket.
    pub directory: PathBuf,
    programs: &'static Programs,
    supervisor: Child,
    /// The supervisor kills the server when this is closed.
    input: Option<ChildStdin>,
}

impl Drop for Server {
    fn drop(&mut self) {
        drop(self.input.take());
        let _ = self.supervisor.wait();
    }
}

/// The programs of PostgreSQL, and the user account that runs them.
struct Programs {
    directory: PathBuf,
    /// Set if this process runs as root, because PostgreSQL refuses that.
    user: Option<u32>,
}

impl Programs {
    /// Returns `None`, and says so, if PostgreSQL is not installed.
    fn find() -> Option<&'static Self> {
        static FOUND: OnceLock<Option<Programs>> = OnceLock::new();
        let found = FOUND.get_or_init(|| {
            let path = env::var_os("PATH").unwrap_or_default();
            let versions = fs::read_dir("/usr/lib/postgresql").into_iter().flatten().flatten();
            let mut directories: Vec<PathBuf> =
                env::var_os(VARIABLE).map(PathBuf::from).into_iter().collect();
            directories.extend(env::split_paths(&path));
            directories.extend(versions.map(|version| version.path().join("bin")));
            let has_programs = |directory: &PathBuf| {
                ["initdb", "postgres"].iter().all(|name| directory.join(name).is_file())
            };
            let found = directories.into_iter().find(has_programs)?;
            // Only the directory behind a link has all programs.
            let directory = fs::canonicalize(found.join("initdb")).ok()?.parent()?.to_owned();
            let is_root = fs::metadata("/proc/self").is_ok_and(|this| this.uid() == 0);
            Some(Self { directory, user: if is_root { unprivileged_user() } else { None } })
        });
        if found.is_none() {
            crate::skip("postgres", &format!("install it, or set {VARIABLE} to the directory with initdb"));
        }
        found.as_ref()
    }

    fn command(&self, program: &Path) -> Command {
        let mut command = Command::new(program);
        if let Some(user) = self.user {
            command.uid(user).gid(user);
        }
        command.current_dir("/").stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
        command
    }

    fn run(&self, program: &str, arguments: &[&str]) {
        let mut command = self.command(&self.directory.join(program));
        let output = command.args(arguments).stderr(Stdio::piped()).output().expect("the program starts");
        assert!(output.status.success(), "{program} fails: {}", String::from_utf8_lossy(&output.stderr));
    }

    fn run_initdb(&self, directory: &Path, arguments: &[&str]) {
        let data = directory.join("data").display().to_string();
        let common = ["-D", &data, "-U", "app", "-E", "UTF8", "--locale=C", "--no-sync"];
        self.run("initdb", &[&common, arguments].concat());
    }
}

/// Returns the numeric id of the account `postgres`, or of `nobody`.
fn unprivileged_user() -> Option<u32> {
    let users = fs::read_to_string("/etc/passwd").ok()?;
    ["postgres:", "nobody:"].iter().find_map(|name| {
        let line = users.lines().find(|line| line.starts_with(name))?;
        line.split(':').nth(2)?.parse().ok()
    })
}

impl Server {
    /// Returns the server that the tests of this process share, or `None` if none is installed.
    pub fn shared() -> Option<&'static Self> {
        static SHARED: OnceLock<Option<Server>> = OnceLock::new();
        SHARED.get_or_init(|| Self::start(&["-A", "trust"], &["-c", "fsync=off"])).as_ref()
    }

    /// Starts a server. Returns `None` if none is installed.
    pub fn start(initdb_arguments: &[&str], arguments: &[&str]) -> Option<Self> {
        let programs = Programs::find()?;
        let directory = new_directory(programs);
        programs.run_initdb(&directory, initdb_arguments);
        Some(Self::supervise(programs, directory, arguments))
    }

    /// Starts a server that requires the password in a file, and uses a certificate.
    pub fn start_with_tls(password_file: &str, certificate: &str, key: &str) -> Option<Self> {
        let programs = Programs::find()?;
        let directory = new_directory(programs);
        // Only the user of the server may read the key.
        let write = |name: &str, text: &str| {
            let path = directory.join(name);
            fs::write(&path, text).expect("the file can be written");
            fs::set_permissions(&path, Permissions::from_mode(0o600)).expect("the owner can do that");
            chown(&path, programs.user, None).expect("root can change the owner");
            path.display().to_string()
        };
        let password = fs::read_to_string(password_file).expect("the file exists");
        let password_file = write("password", &password);
        programs.run_initdb(&directory, &["--auth-host=scram-sha-256", "--pwfile", &password_file]);
        let certificate = format!("ssl_cert_file={}", write("certificate", certificate));
        let key = format!("ssl_key_file={}", write("key", key));
        Some(Self::supervise(programs, directory, &["-c", "ssl=on", "-c", &certificate, "-c", &key]))
    }

    /// Starts a standby of this server.
    pub fn start_standby(&self) -> Self {
        let directory = new_directory(self.programs);
        let data = directory.join("data").display().to_string();
        let port = self.port.to_string();
        let arguments = ["-D", &data, "-R", "-h", "127.0.0.1", "-p", &port, "-U", "app", "-c", "fast"];
        self.programs.run("pg_basebackup", &arguments);
        Self::supervise(self.programs, directory, &[])
    }

    fn supervise(programs: &'static Programs, directory: PathBuf, arguments: &[&str]) -> Self {
        let reserved_port = ReservedPort::new().expect("a port is free");
        let port = reserved_port.address().port();
        let mut supervisor = programs.command(Path::new("/bin/sh"));
        supervisor.args(["-c", SUPERVISOR, "sh"]).arg(&programs.directory).arg(&directory);
        supervisor.args([
            "-p",
            &port.to_string(),
            "-c",
            "listen_addresses=127.0.0.1",
            "-c",
            "max_connections=500",
        ]);
        let mut supervisor =
            supervisor.args(arguments).stdin(Stdio::piped()).spawn().expect("a shell starts");
        let input = supervisor.stdin.take();
        Self { port, _reserved_port: reserved_port, directory, programs, supervisor, input }
    }

    /// Runs SQL as the owner of the database. Returns each row as text, with `|` between its
    /// columns.
    pub async fn execute(&self, sql: &str) -> Vec<String> {
        let client = self.connect().await.expect("the server accepts connections");
        let messages = client.simple_query(sql).await.expect("the SQL is valid");
        let rows = messages.iter().filter_map(|message| match message {
            SimpleQueryMessage::Row(row) => Some(row),
            _ => None,
        });
        let text = |row: &SimpleQueryRow| -> String {
            (0..row.len()).map(|column| row.get(column).unwrap_or("")).collect::<Vec<_>>().join("|")
        };
        rows.map(text).collect()
    }

    /// Connects through the Unix socket, which needs no password.
    pub async fn connect(&self) -> Result<Client, tokio_postgres::Error> {
        let mut config = tokio_postgres::Config::new();
        config.host_path(&self.directory).port(self.port).user("app").dbname("postgres");
        let (client, connection) = config.connect(NoTls).await?;
        tokio::spawn(connection);
        Ok(client)
    }

    /// Waits until the server accepts connections.
    pub async fn wait_until_ready(&self) {
        let deadline = SystemClock.monotonic() + START_TIMEOUT;
        while let Err(error) = self.connect().await {
            assert!(SystemClock.monotonic() < deadline, "{error}: {}", self.log());
            SystemClock.sleep(Duration::from_millis(20)).await;
        }
    }

    /// Waits until this standby has all writes of `primary`.
    pub async fn wait_until_replicated(&self, primary: &Self) {
        let position = primary.execute("SELECT pg_current_wal_lsn()").await.remove(0);
        let is_behind = format!("SELECT pg_last_wal_replay_lsn() < '{position}'");
        while self.execute(&is_behind).await != ["f"] {}
    }

    /// Returns a command that runs a client, such as `psql`, with this server as its default.
    pub fn client(&self, program: &str) -> Command {
        let mut command = Command::new(self.programs.directory.join(program));
        command
            .env_clear()
            .env("PGHOST", &self.directory)
            .env("PGPORT", self.port.to_string())
            .env("PGUSER", "app");
        command
    }

    fn log(&self) -> String {
        fs::read_to_string(self.directory.join("log")).unwrap_or_default()
    }

    /// Returns the URL of a table.
    pub fn url(&self, table: &str) -> String {
        self.url_through(self.port, table)
    }

    /// Returns the URL of a table, with the port of a relay.
    pub fn url_through(&self, port: u16, table: &str) -> String {
        format!("postgres://app@127.0.0.1:{port}/postgres?table={table}")
    }

    /// Opens a table. Waits until the server accepts connections.
    pub async fn open(&self, table: &str) -> Store {
        open_when_ready(&self.url(table)).await
    }

    /// Kills the server. [`restart`](Self::restart) starts it again.
    pub fn stop(&mut self) {
        let input = self.input.as_mut().expect("only drop() takes it");
        input.write_all(b"stop\n").expect("the supervisor runs");
    }

    /// Kills the server and starts it again. It loses what it has not written to its log.
    pub fn restart(&mut self) {
        let input = self.input.as_mut().expect("only drop() takes it");
        input.write_all(b"restart\n").expect("the supervisor runs");
    }
}

/// Opens a store. Waits until its server accepts connections.
pub async fn open_when_ready(url: &str) -> Store {
    let deadline = SystemClock.monotonic() + START_TIMEOUT;
    loop {
        match Postgres::open(url).create(true).await {
            Ok(postgres) => return Store::new(postgres),
            Err(error) if error.kind() == ErrorKind::Unavailable && SystemClock.monotonic() < deadline => {
                SystemClock.sleep(Duration::from_millis(20)).await;
            }
            Err(error) => panic!("{error}"),
        }
    }
}

/// Creates a directory for the user of the programs. The supervisor deletes it.
fn new_directory(programs: &Programs) -> PathBuf {
    let directory = TempDir::new().expect("a temporary directory can be created").keep();
    if let Some(user) = programs.user {
        chown(&directory, Some(user), None).expect("root can change the owner");
    }
    directory
}
