//! Starts the programs that are measured.

use std::{
    fs::{self, File},
    io::Read,
    net::TcpListener,
    path::Path,
    process::{Child, Command, Stdio},
    thread,
    time::{Duration, Instant},
};

use leasehold_bench_comparison::scaled;

use crate::s3_client::{self, ACCESS_KEY, BUCKET, SECRET_KEY};

/// The time limit of [`wait_until`].
const WAIT_LIMIT: Duration = Duration::from_secs(60);

/// Returns the command `leasehold` for the store at `url`.
pub(crate) fn leasehold(url: &str) -> Command {
    let mut command = Command::new(std::env::var_os("LEASEHOLD").unwrap_or_else(|| "leasehold".into()));
    command.env("LEASEHOLD_STORE", url).env("AWS_EC2_METADATA_DISABLED", "true");
    command.env("AWS_ACCESS_KEY_ID", ACCESS_KEY).env("AWS_SECRET_ACCESS_KEY", SECRET_KEY);
    command.env("AWS_REGION", s3_client::REGION).env_remove("AWS_SESSION_TOKEN");
    command
}

/// Creates a store in the directory `path` and returns its URL.
pub(crate) fn create_store(path: &Path) -> String {
    let url = format!("fs:{}", path.display());
    assert!(succeeds(leasehold(&url).arg("init")), "{url} cannot be created");
    url
}

/// Starts `command`.
pub(crate) fn start(command: &mut Command) -> Child {
    command.spawn().unwrap_or_else(|error| panic!("cannot start {:?}: {error}", command.get_program()))
}

/// Starts `leasehold lock` or `elect` with a job that runs until its input ends. Returns when the job
/// runs.
pub(crate) fn start_holder(command: &mut Command) -> Child {
    command.args(["--", "sh", "-c", "echo; cat"]).stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut holder = start(command);
    holder.stdout.as_mut().unwrap().read_exact(&mut [0]).unwrap();
    holder
}

/// Runs `command` without output, and returns whether it has succeeded.
pub(crate) fn succeeds(command: &mut Command) -> bool {
    start(command.stdout(Stdio::null()).stderr(Stdio::null())).wait().unwrap().success()
}

/// Waits for the end of all processes, which must succeed.
pub(crate) fn wait_for_all(processes: Vec<Child>) {
    for mut process in processes {
        let status = process.wait().unwrap();
        assert!(status.success(), "a process has ended with {status}");
    }
}

/// Waits until `condition` returns `true`. `what` describes the condition.
pub(crate) fn wait_until(what: &str, mut condition: impl FnMut() -> bool) {
    let start = Instant::now();
    while !condition() {
        assert!(start.elapsed() < WAIT_LIMIT, "timed out before {what}");
        thread::sleep(Duration::from_millis(100));
    }
}

/// Returns the command `rclone` for the S3 server at `address`.
pub(crate) fn rclone(address: &str) -> Command {
    let mut command = Command::new("rclone");
    command.args(["--config=", "--s3-provider=Minio", "--s3-no-check-bucket"]);
    command.arg(format!("--s3-endpoint=http://{address}")).env("AWS_EC2_METADATA_DISABLED", "true");
    command.env("RCLONE_S3_ACCESS_KEY_ID", ACCESS_KEY).env("RCLONE_S3_SECRET_ACCESS_KEY", SECRET_KEY);
    // With this variable, rclone refuses to start its own transport.
    command.env_remove("AWS_CA_BUNDLE");
    command
}

/// Runs `command`, and panics with its errors if it fails.
pub(crate) fn expect_success(command: &mut Command) {
    let output = start(command.stdout(Stdio::null()).stderr(Stdio::piped())).wait_with_output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

/// Writes `count` files of `size` random bytes, or fewer and smaller ones in a smoke test.
pub(crate) fn write_files(directory: &Path, count: usize, size: usize) {
    fs::create_dir_all(directory).unwrap();
    for name in 0..scaled(count) {
        let mut random = File::open("/dev/urandom").unwrap().take(scaled(size) as u64);
        std::io::copy(&mut random, &mut File::create(directory.join(name.to_string())).unwrap()).unwrap();
    }
}

/// A server on this machine. It is killed when this value is dropped.
pub(crate) struct Server {
    process: Child,
    /// `127.0.0.1:PORT`
    pub(crate) address: String,
}

impl Server {
    /// Starts a single member of etcd with its data in `path`.
    pub(crate) fn etcd(path: &Path) -> Self {
        let [address, peer] = free_addresses();
        let (url, peer) = (format!("http://{address}"), format!("http://{peer}"));
        let mut command = Command::new("etcd");
        command.arg("--data-dir").arg(path).args(["--initial-cluster", &format!("default={peer}")]);
        command.args(["--listen-client-urls", &url, "--advertise-client-urls", &url]);
        command.args(["--listen-peer-urls", &peer, "--initial-advertise-peer-urls", &peer]);
        let server = Self::start(command.stderr(Stdio::null()), address);
        wait_until("etcd was ready", || succeeds(server.etcdctl().args(["endpoint", "health"])));
        server
    }

    /// Returns the command `etcdctl` for this server.
    pub(crate) fn etcdctl(&self) -> Command {
        let mut command = Command::new("etcdctl");
        command.args(["--endpoints", &self.address]);
        command
    }

    /// Starts MinIO with its data in `path`, and creates the bucket.
    pub(crate) fn minio(path: &Path) -> Self {
        let [address] = free_addresses();
        let mut command = Command::new("minio");
        command.args(["server", "--address", &address]).arg(path);
        command.env("MINIO_ROOT_USER", ACCESS_KEY).env("MINIO_ROOT_PASSWORD", SECRET_KEY);
        command.env("MINIO_BROWSER", "off").env("MINIO_UPDATE", "off");
        Self::start(command.stderr(Stdio::null()), address).with_bucket()
    }

    /// Starts `leasehold serve s3` with its data in `path`, and creates the bucket. The server
    /// writes a line for each request to `log`.
    pub(crate) fn leasehold(path: &Path, log: Option<File>) -> Self {
        let [address] = free_addresses();
        let mut command = leasehold(&create_store(path));
        command.args(["serve", "s3", "--listen", &address]);
        if let Some(log) = log {
            command.arg("--log").stderr(log);
        }
        Self::start(&mut command, address).with_bucket()
    }

    fn start(command: &mut Command, address: String) -> Self {
        Self { process: start(command.stdin(Stdio::null()).stdout(Stdio::null())), address }
    }

    fn with_bucket(self) -> Self {
        let create = s3_client::Request::new(&self.address, "PUT", BUCKET, &[]);
        wait_until("the bucket was created", || {
            s3_client::Connection::open(&self.address).and_then(|mut server| server.send(&create)).is_ok()
        });
        self
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        // Fails if the process has already exited.
        _ = self.process.kill();
        _ = self.process.wait();
    }
}

fn free_addresses<const N: usize>() -> [String; N] {
    // All ports are open at the same time, so they differ.
    let ports = [(); N].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
    ports.map(|port| port.local_addr().unwrap().to_string())
}
