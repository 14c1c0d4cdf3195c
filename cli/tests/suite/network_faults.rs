//! Clusters whose members have a network of their own. While clients read and write, members are
//! killed, paused and cut off, run out of disk space, leave and join.
//!
//! The tests are skipped with a notice if the user may not create networks.

use std::{
    array, fs,
    io::Write,
    process::{self, Command, Stdio},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use leasehold::{Clock, Store, SystemClock};
use leasehold_conformance::{
    Effort,
    history::{CheckResult, Client, Recorder, check},
};
use rcgen::generate_simple_self_signed;
use tempfile::TempDir;
use tokio::{runtime::Runtime, task::JoinSet};

use crate::{
    mounted::Mounted,
    support::{Outcome, Running, leasehold, run, wait_for},
};

const MEMBERS: usize = 3;
/// The clients of each member.
const CLIENTS: usize = 2;
/// The pause of a client between two calls. A history can contain 1,000 calls of each client.
const PAUSE: Duration = Duration::from_millis(5);
/// The number of calls of each client between two events.
const STEP: u64 = 30;

/// A network with one host for each member. This process can reach all of them.
struct Network {
    /// The start of the names of all interfaces.
    name: String,
    subnet: String,
}

impl Network {
    fn new() -> Option<Self> {
        let id = process::id();
        let network = Self { name: format!("lh{id}"), subnet: format!("198.18.{}", id % 256) };
        let Self { name, subnet } = &network;
        let mut commands = format!(
            "link add {name} type bridge\naddress add {subnet}.1/24 dev {name}\nlink set {name} up\n"
        );
        for host in 0..MEMBERS {
            commands += &format!(
                "netns add {name}-{host}\n\
                 link add {name}v{host} type veth peer name eth0 netns {name}-{host}\n\
                 link set {name}v{host} master {name} up\n"
            );
        }
        let is_allowed = ip(&["-batch", "-"], &commands);
        if !is_allowed {
            eprintln!("NOTICE: this user may not create networks; the test is not run");
            return None;
        }
        for host in 0..MEMBERS {
            let address = network.address(host);
            let commands = format!("address add {address}/24 dev eth0\nlink set lo up\nlink set eth0 up\n");
            assert!(network.ip_on(host, &commands));
        }
        Some(network)
    }

    fn address(&self, host: usize) -> String {
        format!("{}.{}", self.subnet, 10 + host)
    }

    /// Runs `ip` with these commands on a host.
    fn ip_on(&self, host: usize, commands: &str) -> bool {
        ip(&["-netns", &format!("{}-{host}", self.name), "-batch", "-"], commands)
    }

    /// Returns a command that runs `command` on a host.
    fn on_host(&self, host: usize, command: &Command) -> Command {
        // `ip netns exec` would also copy the mounts. The file systems of other tests would then
        // stay busy.
        let mut on_host = Command::new("nsenter");
        on_host.arg(format!("--net=/run/netns/{}-{host}", self.name));
        on_host.arg(command.get_program()).args(command.get_args());
        if let Some(directory) = command.get_current_dir() {
            on_host.current_dir(directory);
        }
        on_host
    }

    /// Drops what one host sends to another.
    fn cut(&self, from: usize, to: usize) {
        // No host has this hardware address.
        let command = format!("neigh replace {} lladdr 02:00:00:00:00:01 dev eth0\n", self.address(to));
        assert!(self.ip_on(from, &command));
    }

    fn repair(&self, from: usize, to: usize) {
        assert!(self.ip_on(from, &format!("neigh delete {} dev eth0\n", self.address(to))));
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        for host in 0..MEMBERS {
            ip(&["netns", "delete", &format!("{}-{host}", self.name)], "");
        }
        ip(&["link", "delete", &self.name], "");
    }
}

/// Runs `ip`. Returns whether it was successful.
fn ip(arguments: &[&str], input: &str) -> bool {
    let command = Command::new("ip").args(arguments).stdin(Stdio::piped()).stderr(Stdio::null()).spawn();
    let Ok(mut process) = command else { return false };
    // If it has failed already, it does not read everything.
    _ = process.stdin.take().unwrap().write_all(input.as_bytes());
    process.wait().unwrap().success()
}

#[derive(Clone, Copy, Debug)]
enum Fault {
    Killed,
    Paused,
    CutOff,
    /// The member receives messages, but the others receive none of it.
    CannotSend,
    CannotReceive,
    DiskFull,
    /// The member is removed from the group, and joins it again with an empty directory.
    Removed,
}

/// The faults that work with any program.
const FAULTS: [Fault; 5] =
    [Fault::Killed, Fault::Paused, Fault::CutOff, Fault::CannotSend, Fault::CannotReceive];

/// Members that run on the hosts of a network.
struct Cluster {
    members: [Option<Running>; MEMBERS],
    commands: [Command; MEMBERS],
    /// The URLs of the members.
    urls: [String; MEMBERS],
    network: Network,
    /// The disks of the members of a group.
    disks: Vec<Mounted>,
}

impl Cluster {
    fn start(network: Network, commands: [Command; MEMBERS], urls: [String; MEMBERS]) -> Self {
        let mut cluster =
            Self { members: array::from_fn(|_| None), commands, urls, network, disks: Vec::new() };
        (0..MEMBERS).for_each(|member| cluster.start_member(member));
        cluster
    }

    fn start_member(&mut self, member: usize) {
        let command = self.network.on_host(member, &self.commands[member]);
        self.members[member] = Some(Running::start(command));
    }

    fn inject(&mut self, fault: Fault, member: usize) {
        let others = (0..MEMBERS).filter(|other| *other != member);
        match fault {
            Fault::Killed => drop(self.members[member].take()),
            Fault::Paused => self.members[member].as_ref().unwrap().pause(),
            Fault::DiskFull => {
                let mut filler = fs::File::create(self.disks[member].path().join("filler")).unwrap();
                while filler.write_all(&[7; 4096]).is_ok() {}
                self.wait_for_end(member, "check its disk");
            }
            Fault::Removed => {
                self.node((member + 1) % MEMBERS, "remove", Some(member)).expect(0);
                self.wait_for_end(member, "was removed");
            }
            Fault::CutOff | Fault::CannotSend | Fault::CannotReceive => others.for_each(|other| {
                if !matches!(fault, Fault::CannotReceive) {
                    self.network.cut(member, other);
                }
                if !matches!(fault, Fault::CannotSend) {
                    self.network.cut(other, member);
                }
            }),
        }
    }

    fn repair(&mut self, fault: Fault, member: usize) {
        let others = (0..MEMBERS).filter(|other| *other != member);
        match fault {
            Fault::Killed => self.start_member(member),
            Fault::Paused => self.members[member].as_ref().unwrap().signal("CONT"),
            Fault::DiskFull => {
                fs::remove_file(self.disks[member].path().join("filler")).unwrap();
                self.start_member(member);
            }
            Fault::Removed => {
                fs::remove_dir_all(self.disks[member].path().join("member")).unwrap();
                self.start_member(member);
                self.wait_for_voters();
            }
            Fault::CutOff | Fault::CannotSend | Fault::CannotReceive => others.for_each(|other| {
                if !matches!(fault, Fault::CannotReceive) {
                    self.network.repair(member, other);
                }
                if !matches!(fault, Fault::CannotSend) {
                    self.network.repair(other, member);
                }
            }),
        }
    }

    /// Runs a subcommand of `leasehold node` on the host of `member`, with its settings.
    fn node(&self, member: usize, subcommand: &str, other: Option<usize>) -> Outcome {
        let mut command = leasehold(["node", subcommand, &format!("{member}.toml")]);
        command.args(other.map(|other| other.to_string()));
        command.current_dir(self.commands[member].get_current_dir().unwrap());
        run(&mut self.network.on_host(member, &command))
    }

    fn wait_for_voters(&self) {
        let voters = || self.node(0, "status", None).stdout.matches("voter").count();
        wait_for("three members vote", || (voters() == MEMBERS).then_some(()));
    }

    fn wait_for_end(&mut self, member: usize, reason: &str) {
        let outcome = self.members[member].take().unwrap().wait().expect(4);
        assert!(outcome.stderr.contains(reason), "{outcome:?}");
    }

    /// Opens the store at each member.
    fn open(&self, runtime: &Runtime) -> [Store; MEMBERS] {
        self.urls.each_ref().map(|url| {
            wait_for("the members respond", || {
                let store = runtime.block_on(leasehold::open(url)).ok()?;
                runtime.block_on(store.put("ready", "").into_future()).ok().map(|_| store)
            })
        })
    }

    /// Lets a member fail and return while clients read and write. Checks their history.
    fn test_fault(
        &mut self,
        runtime: &Runtime,
        stores: &[Store; MEMBERS],
        fault: Fault,
        member: usize,
    ) -> CheckResult {
        let recorder = Recorder::new();
        let is_finished = Arc::new(AtomicBool::new(false));
        let calls: [Arc<AtomicU64>; MEMBERS * CLIENTS] = Default::default();
        let mut clients = JoinSet::new();
        for (number, calls) in calls.iter().enumerate() {
            let store = stores[number % MEMBERS].namespace(format!("{fault:?}-{member}")).unwrap();
            let mut client = Client::new(number as u64, store, recorder.clone(), fastrand::u64(..));
            let (is_finished, calls) = (is_finished.clone(), calls.clone());
            let run = async move {
                while !is_finished.load(Ordering::Relaxed) && calls.fetch_add(1, Ordering::Relaxed) < 1_000 {
                    client.call().await.unwrap();
                    tokio::time::sleep(PAUSE).await;
                }
            };
            clients.spawn_on(run, runtime.handle());
        }
        // Waits for further calls of the clients of all members, or of all but one.
        let progress = |except: Option<usize>| {
            let load = |calls: &Arc<AtomicU64>| calls.load(Ordering::Relaxed);
            let before = calls.each_ref().map(load);
            wait_for(&format!("writes continue: {fault:?} {member}"), || {
                let mut numbers = (0..calls.len()).filter(|number| Some(number % MEMBERS) != except);
                numbers.all(|number| load(&calls[number]) >= (before[number] + STEP).min(1_000)).then_some(())
            });
        };
        progress(None);
        self.inject(fault, member);
        progress(Some(member));
        let repaired_at = SystemClock.monotonic();
        self.repair(fault, member);
        for store in stores {
            wait_for("each member writes", || runtime.block_on(store.put("ready", "").into_future()).ok());
        }
        let delay = SystemClock.monotonic().saturating_sub(repaired_at);
        println!("{fault:?} {member}: each member has written {delay:.1?} after the repair");
        progress(None);
        is_finished.store(true, Ordering::Relaxed);
        runtime.block_on(clients.join_all());
        check(&recorder.records())
    }
}

/// Starts a group whose members accept each other's certificate.
fn start_group(directory: &TempDir) -> Option<Cluster> {
    let network = Network::new()?;
    let names: [String; MEMBERS] = array::from_fn(|member| network.address(member));
    let certificate = generate_simple_self_signed(names.clone()).unwrap();
    fs::write(directory.path().join("group.crt"), certificate.cert.pem()).unwrap();
    fs::write(directory.path().join("group.key"), certificate.signing_key.serialize_pem()).unwrap();
    let disks: Vec<_> = (0..MEMBERS).map(|_| Mounted::new("tmpfs", "size=32m")).collect::<Option<_>>()?;
    for (member, name) in names.iter().enumerate() {
        let settings = format!(
            "name = '{member}'\ndirectory = {:?}\nlisten = '{name}:7400'\npeers = ['{}:7400']\n\
             heartbeat = '100ms'\n[tls]\ncertificate = 'group.crt'\nkey = 'group.key'\nca = 'group.crt'\n",
            disks[member].path().join("member"),
            names[if member == 0 { 1 } else { 0 }]
        );
        fs::write(directory.path().join(format!("{member}.toml")), settings).unwrap();
    }
    let node = |arguments: [&str; 2]| {
        let mut command = leasehold(["node"].into_iter().chain(arguments));
        command.current_dir(directory.path());
        command
    };
    run(&mut node(["init", "0.toml"])).expect(0);
    let path = |name| directory.path().join(name).display().to_string();
    let (certificate, key) = (path("group.crt"), path("group.key"));
    let urls = names.map(|name| format!("leasehold://{name}?ca={certificate}&cert={certificate}&key={key}"));
    let commands = array::from_fn(|member| node(["run", &format!("{member}.toml")]));
    let cluster = Cluster { disks, ..Cluster::start(network, commands, urls) };
    cluster.wait_for_voters();
    Some(cluster)
}

#[test]
fn history_of_a_group_with_network_faults_is_linearizable() {
    let directory = tempfile::tempdir().unwrap();
    let Some(mut cluster) = start_group(&directory) else { return };
    let runtime = Runtime::new().unwrap();
    let stores = cluster.open(&runtime);
    let faults = FAULTS.into_iter().chain([Fault::DiskFull, Fault::Removed]);
    let mut faults: Vec<_> =
        faults.flat_map(|fault| (0..MEMBERS).map(move |member| (fault, member))).collect();
    fastrand::shuffle(&mut faults);
    faults.truncate(Effort::from_environment().rounds(faults.len()));
    for (fault, member) in faults {
        let result = cluster.test_fault(&runtime, &stores, fault, member);
        assert!(result == CheckResult::Linearizable, "{fault:?} {member}: {result}");
    }
}

/// Shows what the same test finds in etcd. Set `LEASEHOLD_TEST_ETCD` to its path.
#[test]
#[ignore = "it tests another program"]
fn history_of_etcd_with_network_faults_is_linearizable() {
    let program = std::env::var("LEASEHOLD_TEST_ETCD").unwrap_or_else(|_| "etcd".to_owned());
    let directory = tempfile::tempdir().unwrap();
    let Some(network) = Network::new() else { return };
    let names: [String; MEMBERS] = array::from_fn(|member| network.address(member));
    let all: Vec<_> = names.iter().enumerate().map(|(n, name)| format!("{n}=http://{name}:2380")).collect();
    let commands = array::from_fn(|member| {
        let name = &names[member];
        let mut command = Command::new(&program);
        command.current_dir(directory.path()).args(["--name", &member.to_string(), "--log-level", "error"]);
        command.args(["--heartbeat-interval", "100", "--election-timeout", "500"]);
        for (kind, port) in [("client", 2379), ("peer", 2380)] {
            let url = format!("http://{name}:{port}");
            let advertised =
                if kind == "client" { "--advertise-client-urls" } else { "--initial-advertise-peer-urls" };
            command.args([&format!("--listen-{kind}-urls"), &url, advertised, &url]);
        }
        command.args(["--initial-cluster", &all.join(",")]);
        command
    });
    let urls = names.map(|name| format!("etcd://{name}:2379"));
    let mut cluster = Cluster::start(network, commands, urls);
    let runtime = Runtime::new().unwrap();
    let stores = cluster.open(&runtime);
    let mut violations = Vec::new();
    for (fault, member) in
        FAULTS.into_iter().flat_map(|fault| (0..MEMBERS).map(move |member| (fault, member)))
    {
        let result = cluster.test_fault(&runtime, &stores, fault, member);
        if result != CheckResult::Linearizable {
            violations.push(format!("{fault:?} {member}: {result}"));
        }
    }
    assert!(violations.is_empty(), "{}", violations.join("\n"));
}
