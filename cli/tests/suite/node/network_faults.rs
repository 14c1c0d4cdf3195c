//! Clusters whose members have a network of their own. While clients read and write, members are
//! killed, paused and cut off, receive late messages, run out of disk space, leave and join.
//!
//! The tests are skipped with a notice if the user may not create networks.

use std::{
    array, fs,
    io::Write,
    process::Command,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    thread,
    time::Duration,
};

use leasehold::{Clock, Store, SystemClock};
use leasehold_conformance::history::{CheckResult, Client, Recorder, check};
use leasehold_testkit::{Mounted, effort};
use rcgen::{CertificateParams, DnType, KeyPair};
use tempfile::TempDir;
use tokio::{runtime::Runtime, task::JoinSet};

use crate::support::{
    Outcome, Running, leasehold,
    network::{HOSTS, Network},
    run, wait_for,
};

const MEMBERS: usize = HOSTS;

/// The clients of each member.
const CLIENTS: usize = 2;

/// The tasks that read without pauses when a fault starts.
const READERS: usize = 8;

/// The clients that start at a member just before its repair.
const LATE_CLIENTS: usize = 8;

/// The time between the steps that end [`Fault::Delayed`].
const DELAY: Duration = Duration::from_millis(100);

/// The time for which the clients of the other members wait for a call. A longer wait would extend
/// the fault until connections time out, which discards their late messages.
const CALL_TIMEOUT: Duration = Duration::from_secs(2);

/// The pause of a client between two calls. A history can contain 1,000 calls of each client.
const PAUSE: Duration = Duration::from_millis(5);

/// The number of calls of each client between two events.
const STEP: u64 = 30;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Fault {
    Killed,
    Paused,
    CutOff,
    /// The member receives messages, but the others receive none of it.
    CannotSend,
    CannotReceive,
    /// The member is paused. After it continues, it receives old messages, first those of one
    /// member and then those of the other. They seem to confirm that it is still the leader.
    Delayed,
    DiskFull,
    /// The member is removed from the group, and joins it again with an empty directory.
    Removed,
}

impl Fault {
    /// Returns the senders and receivers between which this fault drops packets.
    fn links(self, member: usize) -> impl Iterator<Item = (usize, usize)> {
        let links = others(member).into_iter().flat_map(move |other| [(member, other), (other, member)]);
        links.filter(move |(from, _)| match self {
            Self::CannotSend => *from == member,
            Self::CannotReceive => *from != member,
            _ => true,
        })
    }
}

const FAULTS: [Fault; 8] = [
    Fault::Killed,
    Fault::Paused,
    Fault::CutOff,
    Fault::CannotSend,
    Fault::CannotReceive,
    Fault::Delayed,
    Fault::DiskFull,
    Fault::Removed,
];

/// The sample of the light effort. Member 0 has created the group, so it is the first leader.
const LIGHT_FAULTS: [(Fault, usize); 3] = [(Fault::CutOff, 0), (Fault::CannotSend, 1), (Fault::Delayed, 2)];

/// Returns the other members.
fn others(member: usize) -> [usize; MEMBERS - 1] {
    array::from_fn(|other| (member + 1 + other) % MEMBERS)
}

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
        let [first, second] = others(member);
        match fault {
            Fault::Killed => drop(self.members[member].take()),
            Fault::Paused => self.members[member].as_ref().unwrap().pause(),
            Fault::Delayed => {
                self.network.start_queue(second, member);
                self.inject(Fault::Paused, member);
                self.network.start_queue(first, member);
                // Later messages would report the new leader.
                self.network.cut(second, member);
                self.network.end_queue(second, member);
            }
            Fault::DiskFull => {
                let mut filler = fs::File::create(self.disks[member].path().join("filler")).unwrap();
                while filler.write_all(&[7; 4096]).is_ok() {}
                self.wait_for_end(member, "check its disk");
            }
            Fault::Removed => {
                self.node(first, "remove", Some(member)).expect(0);
                self.wait_for_end(member, "was removed");
            }
            Fault::CutOff | Fault::CannotSend | Fault::CannotReceive => {
                fault.links(member).for_each(|(from, to)| self.network.cut(from, to));
            }
        }
    }

    #[expect(clippy::disallowed_methods, reason = "the delays are a part of the fault")]
    fn repair(&mut self, fault: Fault, member: usize) {
        let [first, second] = others(member);
        match fault {
            Fault::Killed => self.start_member(member),
            Fault::Paused => self.members[member].as_ref().unwrap().signal("CONT"),
            Fault::Delayed => {
                // Otherwise `first` would report the new leader before the other messages arrive.
                self.inject(Fault::Paused, first);
                self.repair(Fault::Paused, member);
                thread::sleep(DELAY);
                self.network.end_queue(first, member);
                for other in [first, second] {
                    self.network.deliver_queue(other, member);
                    thread::sleep(DELAY);
                }
                self.network.repair(second, member);
                self.repair(Fault::Paused, first);
            }
            Fault::DiskFull => {
                fs::remove_file(self.disks[member].path().join("filler")).unwrap();
                self.start_member(member);
            }
            Fault::Removed => {
                fs::remove_dir_all(self.disks[member].path().join("member")).unwrap();
                self.start_member(member);
                self.wait_for_voters();
            }
            Fault::CutOff | Fault::CannotSend | Fault::CannotReceive => {
                fault.links(member).for_each(|(from, to)| self.network.repair(from, to));
            }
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
        let namespace = fastrand::u64(..).to_string();
        let seed = effort::seed();
        let client = |number: usize, member: usize| {
            let store = stores[member].namespace(&namespace).unwrap();
            Client::new(number as u64, store, recorder.clone(), seed + number as u64)
        };
        let member_of = |number: usize| match fault {
            // The late messages must confirm a read that has started after the election.
            Fault::Delayed => others(member)[0],
            _ => number % MEMBERS,
        };
        let mut clients = JoinSet::new();
        for (number, calls) in calls.iter().enumerate() {
            let mut client = client(number, member_of(number));
            let (is_finished, calls) = (is_finished.clone(), calls.clone());
            let timeout = if member_of(number) == member { Duration::MAX } else { CALL_TIMEOUT };
            let run = async move {
                while !is_finished.load(Ordering::Relaxed) && calls.fetch_add(1, Ordering::Relaxed) < 1_000 {
                    // After the timeout, the outcome of the call is unknown.
                    tokio::time::timeout(timeout, client.call()).await.unwrap_or(Ok(())).unwrap();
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
                let mut numbers = (0..calls.len()).filter(|number| Some(member_of(*number)) != except);
                numbers.all(|number| load(&calls[number]) >= (before[number] + STEP).min(1_000)).then_some(())
            });
        };
        // With these, the fault probably interrupts a read.
        let mut readers = JoinSet::new();
        for store in vec![stores[others(member)[0]].clone(); READERS] {
            readers.spawn_on(async move { while store.get("ready").await.is_ok() {} }, runtime.handle());
        }
        progress(None);
        self.inject(fault, member);
        drop(readers);
        progress(Some(member));
        // Calls that fail or time out count as progress, too.
        let write = |store: &Store| runtime.block_on(store.put("ready", "").into_future()).ok();
        wait_for("the other members write", || write(&stores[others(member)[0]]));
        // The other clients of the member still wait for calls from before the fault, which may
        // return old values. These calls must not.
        for number in calls.len()..calls.len() + LATE_CLIENTS {
            let mut client = client(number, member);
            clients.spawn_on(async move { client.call().await.unwrap() }, runtime.handle());
        }
        let repaired_at = SystemClock.monotonic();
        self.repair(fault, member);
        for store in stores {
            wait_for("each member writes", || write(store));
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
    let (mut subject, key) = (CertificateParams::new(names.clone()).unwrap(), KeyPair::generate().unwrap());
    subject.distinguished_name.push(DnType::OrganizationalUnitName, "leasehold-member");
    fs::write(directory.path().join("group.crt"), subject.self_signed(&key).unwrap().pem()).unwrap();
    fs::write(directory.path().join("group.key"), key.serialize_pem()).unwrap();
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
        command.current_dir(directory.path()).env_remove("LEASEHOLD_ACCESS_TOKEN");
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
    let all = FAULTS.into_iter().flat_map(|fault| (0..MEMBERS).map(move |member| (fault, member)));
    for (fault, member) in effort::cells(all, |_, cell| LIGHT_FAULTS.contains(cell)) {
        let result = cluster.test_fault(&runtime, &stores, fault, member);
        assert!(result == CheckResult::Linearizable, "{fault:?} {member}: {result}");
    }
}

/// Shows that the same test finds a real fault: the stale reads of etcd 3.4.20 to 3.4.41
/// (etcd#20418). Set `LEASEHOLD_TEST_ETCD` to the path of such a version.
#[test]
#[ignore = "it tests another program"]
fn history_of_etcd_with_late_messages_has_a_stale_read() {
    let program = std::env::var("LEASEHOLD_TEST_ETCD").unwrap_or_else(|_| "etcd".to_owned());
    let directory = tempfile::tempdir().unwrap();
    let Some(network) = Network::new() else { return };
    let names: [String; MEMBERS] = array::from_fn(|member| network.address(member));
    let all: Vec<_> = names.iter().enumerate().map(|(n, name)| format!("{n}=http://{name}:2380")).collect();
    let commands = array::from_fn(|member| {
        let name = &names[member];
        let mut command = Command::new(&program);
        command.current_dir(directory.path()).args(["--name", &member.to_string(), "--log-level", "error"]);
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
    for member in (0..MEMBERS).cycle().take(100) {
        let result = cluster.test_fault(&runtime, &stores, Fault::Delayed, member);
        if let CheckResult::Violated { .. } = result {
            return println!("{result}");
        }
    }
    panic!("the histories of etcd were linearizable; check its version");
}
