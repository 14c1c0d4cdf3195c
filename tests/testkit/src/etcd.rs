//! Starts and kills etcd servers.

use std::{
    env,
    ffi::OsString,
    io::{Read, Write},
    net::{SocketAddr, TcpStream},
    process::{Child, Command, Stdio},
    time::Duration,
};

use leasehold_core::Store;
use leasehold_etcd::{Etcd, EtcdBuilder};
use leasehold_fault_proxy::ReservedPort;
use tempfile::TempDir;

const PROGRAM_VARIABLE: &str = "LEASEHOLD_TEST_ETCD";

/// A cluster of servers on this machine. They are killed when it is dropped.
pub struct Cluster {
    members: Vec<Member>,
    /// Two for each member: for clients, and for the other members. They stay reserved while it is
    /// not running.
    ports: Vec<[ReservedPort; 2]>,
    program: OsString,
    directory: TempDir,
}

struct Member {
    address: SocketAddr,
    command: Command,
    process: Child,
}

impl Cluster {
    /// Starts a cluster. Returns `None`, and says so, if etcd is not installed.
    pub async fn start(members: usize) -> Option<Self> {
        Self::start_with(members, &[]).await
    }

    /// Starts a cluster with further arguments for each member.
    pub async fn start_with(members: usize, arguments: &[&str]) -> Option<Self> {
        let program = env::var_os(PROGRAM_VARIABLE).unwrap_or_else(|| "etcd".into());
        let version = Command::new(&program).arg("--version").stdout(Stdio::null()).status();
        if version.is_err() {
            crate::skip("etcd", &format!("install it, or set {PROGRAM_VARIABLE} to its path"));
            return None;
        }
        let ports = (0..members).map(|_| reserve_ports()).collect();
        let mut cluster = Self { members: Vec::new(), ports, program, directory: TempDir::new().unwrap() };
        for _ in 0..members {
            cluster.start_next_member(arguments);
        }
        Some(cluster)
    }

    /// Adds a member that does not vote to a cluster that is ready. Returns its address.
    pub fn add_learner(&mut self) -> SocketAddr {
        let ports = reserve_ports();
        let [client, peer] = ports.each_ref().map(ReservedPort::address);
        let request = format!(r#"{{"peerURLs": ["http://{peer}"], "isLearner": true}}"#);
        call_json(self.address(0), "cluster/member/add", &request);
        self.ports.push(ports);
        self.start_next_member(&["--initial-cluster-state", "existing"]);
        client
    }

    /// Starts the first member that has ports, but no process.
    fn start_next_member(&mut self, arguments: &[&str]) {
        let number = self.members.len();
        let [client, peer] = self.ports[number].each_ref().map(ReservedPort::address);
        let scheme = if arguments.contains(&"--cert-file") { "https" } else { "http" };
        let peers =
            self.ports.iter().enumerate().map(|(n, [_, peer])| format!("m{n}=http://{}", peer.address()));
        let mut command = Command::new(&self.program);
        command
            .args(["--name", &format!("m{number}"), "--log-level", "error"])
            // The tests need no durable data.
            .arg("--unsafe-no-fsync")
            .arg("--data-dir")
            .arg(self.directory.path().join(number.to_string()))
            .args(["--listen-client-urls", &format!("{scheme}://{client}")])
            .args(["--advertise-client-urls", &format!("{scheme}://{client}")])
            .args(["--listen-peer-urls", &format!("http://{peer}")])
            .args(["--initial-advertise-peer-urls", &format!("http://{peer}")])
            .args(["--initial-cluster", &peers.collect::<Vec<_>>().join(",")])
            .args(arguments)
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::null());
        let process = command.spawn().unwrap();
        self.members.push(Member { address: client, command, process });
    }

    /// Returns the addresses of all members.
    pub fn addresses(&self) -> Vec<String> {
        self.members.iter().map(|member| member.address.to_string()).collect()
    }

    /// Returns the socket address of a member.
    pub fn address(&self, member: usize) -> SocketAddr {
        self.members[member].address
    }

    /// Opens a store with all keys of the cluster, and waits until the cluster is ready.
    pub async fn store(&self) -> Store {
        Store::new(connect(Etcd::connect(self.addresses())).await)
    }

    /// Kills a member with SIGKILL.
    pub fn kill(&mut self, member: usize) {
        let process = &mut self.members[member].process;
        process.kill().unwrap();
        process.wait().unwrap();
    }

    /// Sends a signal to a member, such as `STOP` or `CONT`.
    pub fn signal(&self, member: usize, signal: &str) {
        let kill = format!("kill -s {signal} {}", self.members[member].process.id());
        assert!(Command::new("sh").args(["-c", &kill]).status().unwrap().success());
    }

    /// Starts a member again after it was killed.
    pub fn restart(&mut self, member: usize) {
        let member = &mut self.members[member];
        member.process = member.command.spawn().unwrap();
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for member in &mut self.members {
            // Fails if the process has already exited.
            let _ = member.process.kill();
            let _ = member.process.wait();
        }
    }
}

fn reserve_ports() -> [ReservedPort; 2] {
    [(); 2].map(|()| ReservedPort::new().unwrap())
}

/// Connects to servers that may still be starting, and waits until they can write.
pub async fn connect(builder: EtcdBuilder) -> Etcd {
    for _ in 0..300 {
        if let Ok(etcd) = builder.clone().await
            && Store::new(etcd.clone()).delete("none").await.is_ok()
        {
            return etcd;
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    panic!("etcd is not ready after 30 seconds: {:?}", builder.await);
}

/// Sends a request to the JSON interface of a server.
pub fn call_json(server: SocketAddr, path: &str, body: &str) {
    let mut stream = TcpStream::connect(server).unwrap();
    let length = body.len();
    write!(stream, "POST /v3/{path} HTTP/1.0\r\nContent-Length: {length}\r\n\r\n{body}").unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    assert!(response.contains(" 200 OK"), "{path}: {response}");
}
