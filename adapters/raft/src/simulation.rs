//! Simulates clusters whose network, disks and machines fail.
//!
//! Everything runs in one thread with a simulated clock, so a run of 15 seconds takes about four.
//! The network loses, delays and repeats messages. Members join and leave, and clients check that
//! the store remains linearizable. At the end, all members must have the same values.
//!
//! Only the log is not the real one. When its process ends, it loses a random part of what was not
//! synced. `tests/suite/power_loss.rs` tests the real log.
//!
//! A failure prints its seed, and `LEASEHOLD_SEED=17 cargo test -p leasehold-raft simulation` uses
//! only this one. It decides which faults happen, what the clients do, how long each message and
//! each sync takes, and when openraft starts elections. It does not decide in which order tokio
//! runs tasks that become ready together, so the runs of a seed differ. Some of them repeat the
//! failure. For the same reason, a test that needs a call to succeed uses a network without faults.
//!
//! `LEASEHOLD_EFFORT=full` runs 15 seeds. `LEASEHOLD_SEEDS=1000` runs that many, which
//! takes about half an hour.

mod disk;
mod link;
mod machine;
mod slow_snapshots;
mod world;

use std::{
    collections::BTreeSet,
    future::poll_fn,
    panic::{AssertUnwindSafe, catch_unwind, resume_unwind},
    pin::pin,
    sync::atomic::{AtomicU32, Ordering},
    task::Poll,
    time::Duration,
};

use futures_util::future::join_all;
use leasehold_conformance::history::{CheckResult, Recorder, check};
use leasehold_core::{ErrorKind, Key, Store};
use leasehold_testkit::effort;
use tokio::sync::Notify;

use self::{
    machine::{MAX_STATE_BYTES, Machine},
    world::{Network, World},
};
use crate::{
    engine::{MemberChange, Runtime},
    group::Group,
    messages::{Change, ChangeRequest, Member},
};

const MACHINES: usize = 4;
/// The number of machines whose members create the cluster.
const FIRST_MEMBERS: usize = 3;
/// The number of faults in a run.
const FAULTS: usize = 12;
/// The time in which a cluster must work again when there are no more faults.
const MAX_RECOVERY: Duration = Duration::from_secs(60);

/// Injects a random fault.
async fn inject_fault(world: &World, machines: &mut [Machine]) {
    let (first, second) = (world.below(MACHINES), world.below(MACHINES));
    match world.below(10) {
        0..3 => machines[first].stop().await,
        3 => {
            for machine in machines {
                machine.stop().await;
            }
        }
        4 | 5 => machines[first].replace().await,
        6 => world.network().loss = 0.2,
        7 => {
            let others = (0..MACHINES).flat_map(|other| [(first, other), (other, first)]);
            world.network().cuts.extend(others.filter(|(from, to)| from != to));
        }
        _ => _ = world.network().cuts.insert((first, second)),
    }
}

/// Ends the injected faults.
async fn repair(world: &World, machines: &mut [Machine]) {
    *world.network() = Network::unsteady();
    for machine in machines {
        if machine.is_leaving {
            machine.replace().await;
        }
        if !machine.is_running() {
            machine.start().await;
        }
    }
}

async fn run(seed: u64) {
    let (world, recorder) = (World::new(seed, MACHINES), Recorder::new());
    let mut machines: Vec<_> = (0..MACHINES).map(|number| Machine::new(&world, &recorder, number)).collect();
    *world.network() = Network::unsteady();
    Machine::create_group(&mut machines[..FIRST_MEMBERS]).await;
    for _ in 0..FAULTS {
        world.sleep_millis(1..1_000).await;
        inject_fault(&world, &mut machines).await;
        if world.chance(0.6) {
            world.sleep_millis(1..1_000).await;
            repair(&world, &mut machines).await;
        }
    }
    let lists = tokio::time::timeout(MAX_RECOVERY, read_everywhere(&world, &mut machines)).await;
    let lists = lists.expect("the cluster works again");
    assert!(lists.windows(2).all(|pair| pair[0] == pair[1]), "the members have different values: {lists:#?}");
    let result = check(&recorder.records());
    assert!(result == CheckResult::Linearizable, "{result}");
}

/// Starts all machines, and returns the values that each of them has.
async fn read_everywhere(world: &World, machines: &mut [Machine]) -> Vec<Vec<leasehold_core::Entry>> {
    let mut lists = Vec::new();
    repair(world, machines).await;
    while !machines.iter().all(|machine| machine.is_running() && !machine.is_leaving) {
        repair(world, machines).await;
        world.sleep_millis(1..100).await;
    }
    for machine in &mut *machines {
        machine.stop_client().await;
    }
    *world.network() = Network::default();
    // The last writes can still be on the network.
    tokio::time::sleep(Duration::from_secs(5)).await;
    for machine in 0..MACHINES {
        assert_eq!(voters(world, machine).len(), 1, "a change of the voters is not complete");
    }
    for machine in &*machines {
        lists.push(machine.store().list("").all().await.expect("the cluster works again"));
    }
    lists
}

/// Runs a simulation with a clock of its own.
fn simulate(seed: u64, simulation: impl Future<Output = ()>) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build();
    let runtime = runtime.expect("a runtime without threads starts");
    runtime.block_on(Runtime::scope(seed, simulation));
}

#[test]
fn group_with_faults_is_linearizable() {
    for seed in effort::seeds(0, 3, 15) {
        let result = catch_unwind(AssertUnwindSafe(|| simulate(seed, run(seed))));
        if let Err(panic) = result {
            eprintln!("LEASEHOLD_SEED={seed} repeats the faults of this run");
            resume_unwind(panic);
        }
    }
}

/// Returns how many members vote, as one of them knows it. During a change, there are two numbers.
fn voters(world: &World, machine: usize) -> Vec<usize> {
    let group = world.process(machine).expect("the machine runs");
    group.raft.view().membership.get_joint_config().iter().map(BTreeSet::len).collect()
}

async fn wait_for_voters(world: &World, machine: usize, expected: &[usize]) {
    let reached = async {
        while voters(world, machine) != expected {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    };
    let result = tokio::time::timeout(MAX_RECOVERY, reached).await;
    assert!(result.is_ok(), "there are {:?} voters instead of {expected:?}", voters(world, machine));
}

async fn wait_for_leader(world: &World) -> usize {
    loop {
        let is_leader = |machine: &usize| world.process(*machine).is_some_and(|group| group.is_leader());
        match (0..MACHINES).find(is_leader) {
            Some(leader) => return leader,
            None => tokio::time::sleep(Duration::from_millis(1)).await,
        }
    }
}

/// It may have lost entries that the others have. In the same term, it would reuse their ids.
#[test]
fn restarted_leader_needs_a_new_election() {
    simulate(0, async {
        let (world, recorder) = (World::new(0, MACHINES), Recorder::new());
        let mut machines: Vec<_> =
            (0..FIRST_MEMBERS).map(|number| Machine::new(&world, &recorder, number)).collect();
        Machine::create_group(&mut machines).await;
        let term = |machine| world.process(machine).expect("it runs").status().term;
        let leader = wait_for_leader(&world).await;
        machines[leader].store().put("key", "value").await.expect("the cluster works");
        let old_term = term(leader);
        machines[leader].stop().await;
        machines[leader].start().await;
        while machines[leader].store().put("key", "value").await.is_err() {}
        assert!(term(leader) > old_term);
    });
}

#[test]
fn next_leader_completes_a_change_of_the_voters() {
    simulate(0, async {
        let (world, recorder) = (World::new(0, 5), Recorder::new());
        let mut machines: Vec<_> = (0..5).map(|number| Machine::new(&world, &recorder, number)).collect();
        Machine::create_group(&mut machines).await;
        let leader = wait_for_leader(&world).await;
        let other = (leader + 1) % 5;
        let group = world.process(leader).expect("it leads");
        // The voters can change when the leader has committed an entry.
        machines[leader].store().put("key", "value").await.expect("the cluster works");
        // The removal of only one voter needs only one step.
        let removed = [2, 3].map(|step| world.process((leader + step) % 5).expect("it runs").member).into();
        {
            // The first call sends the first step. Without another one, there is no second step.
            let mut change = pin!(group.raft.change_members(MemberChange::RemoveVoters(removed)));
            assert!(poll_fn(|context| Poll::Ready(change.as_mut().poll(context).is_pending())).await);
            wait_for_voters(&world, other, &[5, 3]).await;
        }
        machines[leader].stop().await;
        wait_for_voters(&world, other, &[3]).await;
    });
}

/// The response of the leader is lost, and the leader refuses the format of the retried command.
#[test]
fn transaction_whose_repetition_is_refused_is_applied_once() {
    for seed in 0..4 {
        let is_applied = seed % 2 == 0;
        simulate(seed, async {
            let (world, recorder) = (World::new(seed, MACHINES), Recorder::new());
            let mut machines: Vec<_> =
                (0..FIRST_MEMBERS).map(|number| Machine::new(&world, &recorder, number)).collect();
            Machine::create_group(&mut machines).await;
            machines[0].store().put("config", "1").await.expect("the cluster works");
            let leader = wait_for_leader(&world).await;
            let [sender, third] = [1, 2].map(|distance| (leader + distance) % FIRST_MEMBERS);
            let group = |machine| world.process(machine).expect("it runs");
            for other in [leader, third] {
                group(sender).peers.formats().set(group(other).member, crate::format::SUPPORTED);
            }
            let store = machines[sender].store();
            store.put("count", "0").await.expect("the cluster works");
            let (runs, has_read) = (AtomicU32::new(0), Notify::new());
            let count = store.transaction(async |tx| {
                tx.get("config").await?;
                let count: u32 = tx.get_json("count").await?.unwrap_or(0);
                if runs.fetch_add(1, Ordering::Relaxed) == 0 {
                    world.network().cuts.insert(if is_applied { (leader, sender) } else { (sender, leader) });
                    has_read.notify_one();
                }
                tx.put_json("count", &(count + 1))
            });
            let refuse = async {
                has_read.notified().await;
                tokio::time::sleep(Duration::from_millis(100)).await;
                world.network().cuts = [(leader, third)].into();
                loop {
                    // A late response of the member would report its format again.
                    group(leader).peers.formats().set(group(third).member, crate::format::FIRST);
                    tokio::time::sleep(Duration::from_millis(1)).await;
                }
            };
            let result = tokio::select! { result = count => result, never = refuse => never };
            world.network().cuts.clear();
            match result {
                Ok(()) => assert_eq!(store.get_json("count").await.expect("the cluster works"), Some(1)),
                // The member can wait for the lost response until its time is over.
                Err(error) => assert_eq!(error.kind(), ErrorKind::Unavailable, "{error}"),
            }
            assert_eq!(runs.into_inner(), 1, "seed {seed}");
        });
    }
}

/// The write is in the log of the leader, although its caller does not wait any more.
#[test]
fn cancelled_write_counts_towards_the_capacity() {
    simulate(0, async {
        let (world, recorder) = (World::new(0, MACHINES), Recorder::new());
        let mut machines: Vec<_> =
            (0..FIRST_MEMBERS).map(|number| Machine::new(&world, &recorder, number)).collect();
        Machine::create_group(&mut machines).await;
        for machine in &mut machines {
            machine.stop_client().await;
        }
        let store = machines[wait_for_leader(&world).await].store();
        store.put("key", "value").await.expect("the cluster works");
        let large = || vec![7; MAX_STATE_BYTES as usize * 2 / 3];
        // A message to another member and its response need at least 2 ms.
        tokio::time::timeout(Duration::from_millis(1), store.put("a", large())).await.unwrap_err();
        assert_eq!(store.put("b", large()).await.unwrap_err().kind(), ErrorKind::StorageFull);
    });
}

/// The member does not know that it was removed, and starts again with another address.
#[test]
fn removed_member_does_not_return() {
    simulate(0, async {
        let (world, recorder) = (World::new(0, MACHINES), Recorder::new());
        let mut machines: Vec<_> =
            (0..FIRST_MEMBERS).map(|number| Machine::new(&world, &recorder, number)).collect();
        Machine::create_group(&mut machines).await;
        machines[0].store().put("key", "value").await.expect("the cluster works");
        let (first, last) = (world.process(0).expect("it runs"), world.process(2).expect("it runs"));
        machines[2].stop().await;
        let remove = Change::Remove(last.name.clone());
        let remove = ChangeRequest { change: Some(remove), is_forwarded: false };
        first.change_members(remove).await.expect("the others are a majority");
        let member = Member { address: "3".into(), name: last.name.clone(), ..Member::default() };
        let result = first.change_members(Group::address_request(last.member, member.clone())).await;
        assert_eq!(result.unwrap_err().kind(), ErrorKind::InvalidInput);
        first.change_members(Group::join_request(77, member)).await.expect("a new member can have the name");
    });
}

/// Each member differs in turn, so one of them is the leader. Another one starts from a snapshot.
#[test]
fn member_with_different_values_stops_alone() {
    for damaged in 0..FIRST_MEMBERS {
        simulate(0, async {
            let (world, recorder) = (World::new(0, MACHINES), Recorder::new());
            let mut machines: Vec<_> =
                (0..FIRST_MEMBERS).map(|number| Machine::new(&world, &recorder, number)).collect();
            Machine::create_group(&mut machines).await;
            let write = async |store: Store, count| {
                // A damaged leader stops during the writes, and the election can outlast a call.
                let put = async |number| {
                    while store.put(format!("n/{number}"), "1").await.is_err() {
                        tokio::time::sleep(Duration::from_millis(100)).await;
                    }
                };
                // A member that lags receives a snapshot, and skips the entry that is compared.
                for first in (0..count).step_by(10) {
                    let puts = join_all((first..first + 10).map(put));
                    tokio::time::timeout(MAX_RECOVERY, puts).await.expect("the cluster works");
                    tokio::time::sleep(Duration::from_millis(30)).await;
                }
            };
            write(machines[damaged].store(), 100).await;
            let restarted = (damaged + 1) % FIRST_MEMBERS;
            tokio::time::sleep(Duration::from_secs(1)).await;
            machines[restarted].stop().await;
            machines[restarted].start().await;
            for machine in &mut machines {
                machine.stop_client().await;
            }
            tokio::time::sleep(Duration::from_secs(3)).await;

            let group = world.process(damaged).expect("it runs");
            let key = Key::new("only-here").unwrap();
            group.replica.current.write().values.increment(&key, 1, std::time::UNIX_EPOCH).unwrap();
            write(machines[restarted].store(), crate::checksums::INTERVAL).await;
            tokio::time::sleep(Duration::from_secs(5)).await;
            for (number, machine) in machines.iter().enumerate() {
                match machine.store().get(&key).await {
                    Ok(value) => assert!(number != damaged && value.is_none()),
                    Err(error) => assert!(number == damaged && error.message().contains("differ"), "{error}"),
                }
            }
        });
    }
}

#[test]
fn new_members_that_do_not_run_do_not_vote() {
    simulate(0, async {
        let (world, recorder) = (World::new(0, MACHINES), Recorder::new());
        let mut machines: Vec<_> =
            (0..FIRST_MEMBERS).map(|number| Machine::new(&world, &recorder, number)).collect();
        Machine::create_group(&mut machines[..1]).await;
        for machine in &mut machines[1..] {
            machine.join().await;
        }
        // The cluster checks regularly whether its members can vote.
        tokio::time::sleep(Duration::from_secs(5)).await;
        assert_eq!(voters(&world, 0), [1]);
        machines[0].store().put("key", "value").await.expect("the only voter runs");
        for machine in &mut machines[1..] {
            machine.start().await;
        }
        wait_for_voters(&world, 0, &[FIRST_MEMBERS]).await;
    });
}

#[test]
fn sixth_and_seventh_member_vote() {
    simulate(0, async {
        let (world, recorder) = (World::new(0, 7), Recorder::new());
        let mut machines: Vec<_> = (0..7).map(|number| Machine::new(&world, &recorder, number)).collect();
        Machine::create_group(&mut machines[..5]).await;
        for machine in &mut machines[5..] {
            while !machine.is_running() {
                machine.start().await;
            }
        }
        wait_for_voters(&world, 0, &[7]).await;
    });
}

/// The log was restored from a copy that is too recent to be refused. The leader must not fail.
#[test]
fn member_with_an_older_log_receives_the_rest() {
    simulate(0, async {
        let (world, recorder) = (World::new(0, MACHINES), Recorder::new());
        let mut machines: Vec<_> =
            (0..FIRST_MEMBERS).map(|number| Machine::new(&world, &recorder, number)).collect();
        Machine::create_group(&mut machines).await;
        for machine in &mut machines {
            machine.stop_client().await;
        }
        let leader = wait_for_leader(&world).await;
        let other = (leader + 1) % FIRST_MEMBERS;
        while machines[other].store().get("key").await.is_err() {}
        let copy = machines[other].log.copy();
        while machines[leader].store().put("key", "value").await.is_err() {}
        tokio::time::sleep(Duration::from_secs(1)).await;
        machines[other].stop().await;
        machines[other].log = copy;
        machines[other].start().await;
        tokio::time::sleep(Duration::from_secs(5)).await;
        let group = world.process(other).expect("it runs");
        assert!(group.replica.current.read().values.head(&Key::new("key").unwrap()).is_some());
        // This checks that it has not failed.
        machines[leader].stop().await;
    });
}

/// With real time, a busy machine could cause an election just before the others stop.
#[test]
fn leader_without_a_majority_reports_an_unknown_outcome() {
    simulate(0, async {
        let (world, recorder) = (World::new(0, MACHINES), Recorder::new());
        let mut machines: Vec<_> =
            (0..FIRST_MEMBERS).map(|number| Machine::new(&world, &recorder, number)).collect();
        Machine::create_group(&mut machines).await;
        machines[0].store().put("a", "1").await.expect("the cluster works");
        let leader = wait_for_leader(&world).await;
        let (store, others) = (machines[leader].store(), [1, 2].map(|step| (leader + step) % FIRST_MEMBERS));
        for other in others {
            machines[other].stop().await;
        }
        // The entry is in the log of the leader, and can be committed when the others return.
        let error = store.put("b", "2").await.unwrap_err();
        assert!(error.is_indeterminate() && error.kind() == ErrorKind::Unavailable, "{error}");
        assert!(!store.get("a").await.unwrap_err().is_indeterminate());
        let status = world.process(leader).expect("it runs").status();
        assert_eq!(status.leader, None);
        assert_eq!(status.members.iter().filter(|member| member.lag.is_some()).count(), 1, "{status:?}");
        machines[others[0]].start().await;
        tokio::time::sleep(Duration::from_secs(5)).await;
        assert!(store.get("b").await.expect("the cluster works").is_some());
    });
}
