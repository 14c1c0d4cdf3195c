//! Tests of the command `node`. The members are processes that share nothing.

#[cfg(target_os = "linux")]
mod network_faults;

use std::{
    collections::HashSet,
    fs,
    future::ready,
    path::PathBuf,
    sync::{
        atomic::{AtomicUsize, Ordering},
        mpsc::{self, TryRecvError},
    },
    thread,
};

use leasehold::{Store, remote::Remote};
use leasehold_conformance::{Effort, Fixture, Options, Subject};
use leasehold_fault_proxy::ReservedPort;
use serde_json::Value;
use tempfile::TempDir;

use crate::support::{Outcome, Running, SHARED_TOKEN, leasehold, run, wait_for};

const NAMES: [&str; 3] = ["a", "b", "c"];

/// Opens the store of a group with the access token of its members.
async fn connect(url: &str) -> leasehold::Result<Store> {
    let addresses = url.trim_start_matches("leasehold://").split(',');
    Ok(Store::new(Remote::connect(addresses).token(SHARED_TOKEN).await?))
}

/// A group of three members.
struct Group {
    directory: TempDir,
    members: Vec<Option<Running>>,
    addresses: Vec<String>,
    /// Keeps the addresses of members that are not running.
    _ports: [ReservedPort; 3],
}

impl Group {
    /// Starts the members, and waits until all of them vote.
    fn start() -> Self {
        Self::start_in(tempfile::tempdir().unwrap())
    }

    /// The same with this directory, in which each member has one of its own.
    fn start_in(directory: TempDir) -> Self {
        let ports = [(); 3].map(|()| ReservedPort::new().unwrap());
        let listen = ports.each_ref().map(|port| port.address().to_string());
        let mut group = Self { directory, members: Vec::new(), addresses: Vec::new(), _ports: ports };
        for (index, name) in NAMES.iter().enumerate() {
            group.write_settings(index, &listen[index]);
            if index == 0 {
                group.node(["init", "a.toml"]).expect(0);
            }
            let member = group.start_member(name);
            let address = serde_json::from_str::<Value>(&member.next_line()).unwrap()["address"].clone();
            let address = address.as_str().unwrap().to_owned();
            group.members.push(Some(member));
            group.addresses.push(address);
        }
        group.wait_for_status(0, "three members vote", |status| {
            status["members"].as_array().unwrap().iter().filter(|member| member["is_voter"] == true).count()
                == 3
        });
        group
    }

    fn write_settings(&self, index: usize, listen: &str) {
        let name = NAMES[index];
        let peers = self.addresses.first().map(|first| format!("{first:?}")).unwrap_or_default();
        let text = format!(
            "name = {name:?}\ndirectory = {name:?}\nlisten = {listen:?}\npeers = [{peers}]\nheartbeat = '100ms'\n"
        );
        fs::write(self.file(name), text).unwrap();
    }

    fn file(&self, name: &str) -> PathBuf {
        self.directory.path().join(format!("{name}.toml"))
    }

    fn node<const N: usize>(&self, arguments: [&str; N]) -> Outcome {
        run(leasehold(["node"].into_iter().chain(arguments)).current_dir(self.directory.path()))
    }

    fn start_member(&self, name: &str) -> Running {
        let mut command = leasehold(["node", "run", &format!("{name}.toml"), "--json"]);
        command.current_dir(self.directory.path());
        Running::start(command)
    }

    /// Sends SIGKILL to a member.
    fn kill(&mut self, index: usize) {
        drop(self.members[index].take());
    }

    /// Starts a member again.
    fn restart(&mut self, index: usize) {
        self.kill(index);
        let member = self.start_member(NAMES[index]);
        member.next_line();
        self.members[index] = Some(member);
    }

    fn url(&self) -> String {
        format!("leasehold://{}", self.addresses.join(","))
    }

    fn status(&self, index: usize) -> Option<Value> {
        let outcome = self.node(["status", &format!("{}.toml", NAMES[index]), "--json"]);
        // The test prints this if it fails.
        print!("{}{}", outcome.stdout, outcome.stderr);
        (outcome.code == 0).then(|| outcome.json())
    }

    /// Waits until the status of a member has a property.
    #[track_caller]
    fn wait_for_status(&self, index: usize, what: &str, matches: impl Fn(&Value) -> bool) {
        wait_for(what, || self.status(index).filter(|status| matches(status)));
    }

    /// Returns the index of the leader, as the member `index` knows it.
    #[track_caller]
    fn leader(&self, index: usize) -> usize {
        wait_for("there is a leader", || {
            let status = self.status(index)?;
            NAMES.iter().position(|name| status["leader"] == *name)
        })
    }

    /// Kills or stops the leader, waits for the next one, and lets the first return.
    #[track_caller]
    fn replace_leader(&mut self, kill: bool) {
        let leader = self.leader(0);
        let other = (leader + 1) % 3;
        match kill {
            true => self.kill(leader),
            false => self.members[leader].as_ref().unwrap().signal("STOP"),
        }
        self.wait_for_status(other, "there is another leader", |status| {
            status["leader"] != NAMES[leader] && !status["leader"].is_null()
        });
        match kill {
            true => self.restart(leader),
            false => self.members[leader].as_ref().unwrap().signal("CONT"),
        }
        self.wait_for_status(other, "the member has caught up", |status| {
            let members = status["members"].as_array().unwrap();
            members.iter().all(|member| {
                member["lag"].as_u64().is_some_and(|lag| lag < 100) && member["lag_ms"].is_u64()
            })
        });
    }
}

#[test]
fn history_is_linearizable_while_leaders_fail() {
    let mut group = Group::start();
    let url = group.url();
    thread::scope(|scope| {
        // A panic drops the sender, too. Otherwise the scope would never end.
        let (running, finished) = mpsc::channel::<()>();
        let clients = scope.spawn(move || {
            let runtime = tokio::runtime::Runtime::new().unwrap();
            let next_round = AtomicUsize::new(0);
            let subject = Subject::new("group with failing leaders", move || {
                // A write with an unknown outcome can still be applied during the next round.
                let namespace = next_round.fetch_add(1, Ordering::Relaxed).to_string();
                let url = url.clone();
                let open = move || {
                    let (url, namespace) = (url.clone(), namespace.clone());
                    async move { connect(&url).await?.namespace(namespace) }
                };
                ready(Ok(Fixture::new(open)))
            });
            let options = Options::default().filter("concurrent_history_is_linearizable");
            let mut rounds = 0;
            while finished.try_recv() == Err(TryRecvError::Empty) {
                let report = runtime.block_on(leasehold_conformance::run(&subject, &options));
                let failures: Vec<_> = report.failures().collect();
                assert!(failures.is_empty(), "{failures:#?}");
                rounds += 1;
            }
            rounds
        });
        for round in 0..Effort::from_environment().rounds(6) {
            group.replace_leader(round % 2 == 0);
        }
        drop(running);
        assert!(clients.join().unwrap() > 0);
    });
}

#[test]
fn acknowledged_writes_survive_if_all_members_are_killed() {
    let mut group = Group::start();
    let url = group.url();
    let written = thread::scope(|scope| {
        let (running, finished) = mpsc::channel::<()>();
        let writer = scope.spawn(move || {
            // On a busy machine, a write can also fail before the members are killed.
            let put = |key: &String| run(&mut leasehold(["put", "--store", &url, key, "value"])).code == 0;
            let numbers = (0..).take_while(|_| finished.try_recv() == Err(TryRecvError::Empty));
            numbers.map(|number| format!("key-{number}")).filter(put).collect::<Vec<_>>()
        });
        wait_for("some values exist", || (group.status(0)?["values"].as_u64()? > 10).then_some(()));
        for index in 0..3 {
            group.kill(index);
        }
        for index in 0..3 {
            group.restart(index);
        }
        drop(running);
        writer.join().unwrap()
    });
    let keys = run(&mut leasehold(["ls", "--store", &group.url()])).expect(0).stdout;
    assert!(!written.is_empty());
    for key in written {
        assert!(keys.lines().any(|line| line == key), "{key} is lost");
    }
}

/// Each member has a filesystem of its own, which loses everything that was not synced.
#[cfg(target_os = "linux")]
#[test]
fn acknowledged_writes_survive_power_failures_of_all_members() {
    use leasehold_testkit::Mounted;

    let disks: Option<Vec<_>> = NAMES.iter().map(|_| Mounted::ext4(4096)).collect();
    let Some(disks) = disks else { return };
    let directory = tempfile::tempdir().unwrap();
    for (name, disk) in NAMES.iter().zip(&disks) {
        std::os::unix::fs::symlink(disk.path(), directory.path().join(name)).unwrap();
    }
    let mut group = Group::start_in(directory);
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let store = runtime.block_on(connect(&group.url())).unwrap();
    let (sender, acknowledged) = mpsc::channel();
    for writer in 0..8 {
        let (store, sender) = (store.clone(), sender.clone());
        runtime.spawn(async move {
            for number in 0.. {
                let key = format!("{writer}-{number}");
                if store.put(&key, "value").await.is_ok() {
                    sender.send(key).unwrap();
                }
            }
        });
    }
    let mut written = Vec::new();
    for _ in 0..Effort::from_environment().rounds(4) {
        written.extend(acknowledged.iter().take(300));
        // Linux can report that a file was synced although its disk failed during the call. A real
        // power failure would end the program, too. So no call may be running.
        group.members.iter().flatten().for_each(Running::pause);
        disks.iter().for_each(Mounted::cut_power);
        (0..3).for_each(|index| group.kill(index));
        disks.iter().for_each(Mounted::restore_power);
        (0..3).for_each(|index| group.restart(index));
    }
    written.extend(acknowledged.iter().take(300));
    let entries = runtime.block_on(store.list("").all().into_future()).unwrap();
    let stored: HashSet<_> = entries.iter().map(|entry| entry.key.as_str()).collect();
    for key in written {
        assert!(stored.contains(key.as_str()), "{key} is lost");
    }
}

/// The client sends the write again to the next leader, and the paused one receives it later.
#[test]
fn write_to_a_paused_leader_is_applied_once() {
    let group = Group::start();
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let store = runtime.block_on(connect(&group.url())).unwrap();
    let increment = || runtime.block_on(store.increment("n", 1)).unwrap();
    // These writes show the client which member is the leader.
    (1..=20).for_each(|sum| assert_eq!(increment(), sum));
    let index = group.leader(0);
    let leader = group.members[index].as_ref().unwrap();
    leader.pause();
    assert_eq!(increment(), 21);
    leader.signal("CONT");
    let url = format!("leasehold://{}", group.addresses[index]);
    assert_eq!(run(&mut leasehold(["incr", "--store", &url, "n"])).expect(0).stdout, "22\n");
}

#[test]
fn members_are_removed_and_replaced() {
    let mut group = Group::start();
    group.kill(2);
    group.node(["remove", "a.toml", "c"]).expect(0);
    let names = |group: &Group| {
        let status = group.status(0).unwrap();
        let members = status["members"].as_array().unwrap().iter();
        members.map(|member| member["name"].as_str().unwrap().to_owned()).collect::<Vec<_>>()
    };
    assert_eq!(names(&group), ["a", "b"]);
    group.node(["remove", "a.toml", "c"]).expect_error(2, "there is no member \"c\"; the members are a, b");
    // Without its directory, the member is a new one.
    fs::remove_dir_all(group.directory.path().join("c")).unwrap();
    group.restart(2);
    group.wait_for_status(0, "the new member votes", |status| {
        let members = status["members"].as_array().unwrap();
        members.len() == 3 && members.iter().all(|member| member["is_voter"] == true)
    });
}

#[test]
fn member_without_which_no_majority_remains_is_not_removed() {
    let mut group = Group::start();
    group.kill(1);
    // The member `b` was meant.
    group.node(["remove", "a.toml", "c"]).expect_error(4, "only 1 of the 2 members");
    group.node(["remove", "a.toml", "b"]).expect(0);
    run(&mut leasehold(["put", "--store", &group.url(), "key", "value"])).expect(0);
}

#[test]
fn waiting_member_can_create_the_group() {
    let directory = tempfile::tempdir().unwrap();
    let settings = "name = 'a'\ndirectory = 'a'\nlisten = '127.0.0.1:0'\npeers = ['127.0.0.1:9']";
    fs::write(directory.path().join("a.toml"), settings).unwrap();
    let node = |arguments: &[&str]| {
        let mut command = leasehold(["node"].iter().chain(arguments));
        command.current_dir(directory.path());
        command
    };
    let waiting = Running::start(node(&["run", "a.toml"]));
    wait_for("it explains why it waits", || waiting.stderr().contains("node init").then_some(()));
    drop(waiting);
    run(&mut node(&["init", "a.toml"])).expect(0);
    Running::start(node(&["run", "a.toml"])).next_line();
}

#[test]
fn leader_can_be_removed() {
    let group = Group::start();
    let leader = group.leader(0);
    let other = (leader + 1) % 3;
    group.node(["remove", &format!("{}.toml", NAMES[other]), NAMES[leader]]).expect(0);
    group.wait_for_status(other, "another member leads the two that remain", |status| {
        let is_new = !status["leader"].is_null() && status["leader"] != NAMES[leader];
        is_new && status["members"].as_array().unwrap().len() == 2
    });
    let url = format!("leasehold://{}", group.addresses[other]);
    run(&mut leasehold(["put", "--store", &url, "key", "value"])).expect(0);
}

#[test]
fn member_without_its_log_does_not_start() {
    let mut group = Group::start();
    group.kill(1);
    fs::remove_dir_all(group.directory.path().join("b/log")).unwrap();
    group.node(["run", "b.toml"]).expect_error(2, "is incomplete");
}

#[cfg(target_os = "linux")]
#[test]
fn member_with_a_full_disk_ends_and_the_others_continue() {
    use std::io::Write;

    let Some(disk) = leasehold_testkit::Mounted::new("tmpfs", "size=8m") else { return };
    let mut group = Group::start();
    group.kill(2);
    group.node(["remove", "a.toml", "c"]).expect(0);
    // The member returns with a directory on a small disk.
    let directory = group.directory.path().join("c");
    fs::remove_dir_all(&directory).unwrap();
    std::os::unix::fs::symlink(disk.path(), &directory).unwrap();
    group.restart(2);
    let url = group.url();
    let put = |key: &str| run(&mut leasehold(["put", "--store", &url, key, "value"])).expect(0);
    put("before");

    let mut filler = fs::File::create(disk.path().join("filler")).unwrap();
    for size in [4096, 1] {
        while filler.write_all(&vec![7; size]).is_ok() {}
    }
    let mut number = 0;
    while !group.members[2].as_mut().unwrap().has_ended() {
        put(&format!("key-{number}"));
        number += 1;
    }
    let outcome = group.members[2].take().unwrap().wait().expect(4);
    assert!(outcome.stderr.contains("check its disk"), "{outcome:?}");
    put("after");
}

/// After a failed sync, the kernel may have discarded the data, although the next sync succeeds.
#[test]
fn member_whose_sync_fails_ends() {
    let mut group = Group::start();
    let leader = group.leader(0);
    let member = group.members[leader].take().unwrap();
    let script = "strace -f -o /dev/null -e inject=fsync,fdatasync:error=EIO -p $0 2>&1";
    let mut strace = std::process::Command::new("sh");
    strace.args(["-c", script, &member.id().to_string()]);
    let strace = Running::start(strace);
    if !strace.next_line().contains("attached") {
        return leasehold_testkit::skip("strace", "install it, and allow it to attach to processes");
    }
    run(&mut leasehold(["put", "--store", &group.url(), "key", "value"])).expect(0);
    let outcome = member.wait().expect(4);
    assert!(outcome.stderr.contains("check its disk"), "{outcome:?}");
}

#[test]
fn wrong_settings_are_explained() {
    let directory = tempfile::tempdir().unwrap();
    let node = |command: &str, text: &str| {
        fs::write(directory.path().join("a.toml"), text).unwrap();
        run(leasehold(["node", command, "a.toml"]).current_dir(directory.path()))
    };
    node("run", "name = 'a'\ndirectory = 'a'\nlisten = '127.0.0.1:0'").expect_error(2, "leasehold node init");
    node("run", "name = 'a'\ndirectory = 'a'\nport = 1").expect(2);
    node("init", "name = 'a'\ndirectory = 'x/a'").expect_error(2, "create its parent");
    node("status", "name = 'a'\ndirectory = 'a'\nlisten = '127.0.0.1:9'").expect_error(4, "cannot connect");
    let all = "name = 'a'\ndirectory = 'b'\nlisten = '0.0.0.0:0'";
    node("init", all).expect_error(2, "set `address`");
    let all = format!("{all}\naddress = 'a.example.com:7400'");
    node("init", &all).expect(0);
    node("run", &all).expect_error(2, "without encryption");
}
