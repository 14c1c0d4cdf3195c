//! Starts a MinIO server.

use std::{
    env, fs,
    io::{self, Read, Write},
    net::{SocketAddr, TcpStream},
    process::{Child, Command, Stdio},
};

use leasehold_fault_proxy::ReservedPort;
use tempfile::TempDir;

/// The name of the bucket, which is empty at the start.
pub const BUCKET: &str = "bucket";
/// The id of the access key.
pub const ACCESS_KEY_ID: &str = "leasehold";
/// The secret of the access key.
pub const SECRET_ACCESS_KEY: &str = "leasehold-for-tests-only";

const PROGRAM_VARIABLE: &str = "LEASEHOLD_TEST_MINIO";

/// A server on this machine. It is killed when it is dropped.
pub struct Minio {
    process: Child,
    port: ReservedPort,
    _directory: TempDir,
}

impl Minio {
    /// Starts a server, and waits until it is ready. Returns `None`, and says so, if MinIO is not
    /// installed.
    pub async fn start() -> Option<Self> {
        let directory = TempDir::new().unwrap();
        fs::create_dir_all(directory.path().join("data").join(BUCKET)).unwrap();
        Self::start_in(directory, "data", &[]).await
    }

    /// Works like [`start`](Self::start), but the server has four erasure sets, and no bucket.
    pub async fn start_with_erasure_sets() -> Option<Self> {
        Self::start_in(TempDir::new().unwrap(), "drive{1...8}", &[("MINIO_ERASURE_SET_DRIVE_COUNT", "2")])
            .await
    }

    async fn start_in(directory: TempDir, drives: &str, variables: &[(&str, &str)]) -> Option<Self> {
        let port = ReservedPort::new().unwrap();
        let process = Command::new(env::var_os(PROGRAM_VARIABLE).unwrap_or_else(|| "minio".into()))
            .args(["server", "--address", &port.address().to_string()])
            .arg(directory.path().join(drives))
            .envs(variables.iter().copied())
            .env("HOME", directory.path())
            .envs([("MINIO_ROOT_USER", ACCESS_KEY_ID), ("MINIO_ROOT_PASSWORD", SECRET_ACCESS_KEY)])
            // With the last one, it accepts a directory on the root file system.
            .envs([("MINIO_BROWSER", "off"), ("MINIO_UPDATE", "off"), ("MINIO_CI_CD", "on")])
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn();
        let Ok(process) = process else {
            crate::skip("minio", &format!("install it, or set {PROGRAM_VARIABLE} to its path"));
            return None;
        };
        let server = Self { process, port, _directory: directory };
        crate::wait_until("MinIO is ready", || server.is_ready().unwrap_or(false)).await;
        Some(server)
    }

    /// Returns the address of the server.
    pub fn address(&self) -> SocketAddr {
        self.port.address()
    }

    fn is_ready(&self) -> io::Result<bool> {
        let (mut connection, mut response) = (TcpStream::connect(self.address())?, String::new());
        connection.write_all(b"GET /minio/health/cluster HTTP/1.0\r\n\r\n")?;
        connection.read_to_string(&mut response)?;
        Ok(response.starts_with("HTTP/1.0 200"))
    }
}

impl Drop for Minio {
    fn drop(&mut self) {
        // Fails if the process has already exited.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
