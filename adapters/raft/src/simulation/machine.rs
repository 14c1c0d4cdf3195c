//! [`Machine`]: runs a member, ends its process at any moment, and starts it again.

use std::{
    collections::BTreeMap,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use leasehold_conformance::history::{Client, Recorder};
use leasehold_core::{Random, Store};
use leasehold_grpc::Calls;
use leasehold_memory::Memory;
use openraft::{async_runtime::WatchReceiver, storage::RaftLogStorage};
use parking_lot::Mutex;
use tokio::task::JoinSet;

use super::{
    disk::{Disk, SimulatedLog},
    link::Link,
    world::World,
};
use crate::{
    Node, NodeBuilder, ReadConsistency,
    adapter::GroupStore,
    admission::Admission,
    compaction::LogLimit,
    engine::{Machine as StateMachine, Network, Raft, SharedReplica, SnapshotFiles},
    group::Group,
    incarnations::Incarnations,
    messages::{Change, ChangeRequest, Member},
    peers::{MAX_MESSAGE_BYTES, Peers},
    read_barrier::ReadBarrier,
};

const GROUP: u64 = 1;
pub(super) const MAX_STATE_BYTES: u64 = 1 << 20;
/// The largest number of clients whose calls a history can have.
const MAX_CLIENTS: u64 = 30;

/// A machine with a disk, on which a member can run.
#[derive(Debug)]
pub(super) struct Machine {
    world: World,
    recorder: Recorder,
    number: usize,
    /// The id of the member. It changes with the disk.
    id: u64,
    has_joined: bool,
    pub(super) is_leaving: bool,
    pub(super) log: Disk,
    snapshots: Store,
    process: Option<Process>,
}

#[derive(Debug)]
struct Process {
    group: Arc<Group>,
    is_running: Arc<AtomicBool>,
    client: JoinSet<()>,
    _tasks: JoinSet<()>,
}

impl Machine {
    pub(super) fn new(world: &World, recorder: &Recorder, number: usize) -> Self {
        Self {
            world: world.clone(),
            recorder: recorder.clone(),
            number,
            id: world.next_u64(),
            has_joined: false,
            is_leaving: false,
            log: Disk::default(),
            snapshots: empty_store(world),
            process: None,
        }
    }

    fn member(&self) -> Member {
        let name = format!("{}-{:x}", self.number, self.id);
        Member { name, address: self.number.to_string(), is_observer: false }
    }

    fn settings(&self) -> NodeBuilder {
        Node::builder(self.member().name, "").heartbeat(Duration::from_millis(100)).snapshot_interval(60)
    }

    pub(super) fn is_running(&self) -> bool {
        self.process.is_some()
    }

    /// Returns the store at this machine.
    pub(super) fn store(&self) -> Store {
        let group = self.process.as_ref().expect("the process runs").group.clone();
        Store::new(GroupStore::new(group, ReadConsistency::Latest)).with_environment(self.world.environment())
    }

    /// Makes the machines the first members of the cluster.
    pub(super) async fn create_group(machines: &mut [Self]) {
        let members: BTreeMap<_, _> = machines.iter().map(|machine| (machine.id, machine.member())).collect();
        for machine in &mut *machines {
            machine.has_joined = true;
            machine.start().await;
        }
        let first = machines[0].process.as_ref().expect("it was started");
        first.group.raft.create_group(members).await.expect("the cluster is new");
    }

    /// Adds a new member to the cluster, if that is possible now.
    pub(super) async fn join(&mut self) {
        if !self.has_joined {
            let join = Group::join_request(self.id, self.member());
            self.has_joined = self.change_members(join).await;
        }
    }

    /// Starts the member, with a client. A new member first joins the cluster, if that is possible
    /// now.
    pub(super) async fn start(&mut self) {
        self.join().await;
        if !self.has_joined {
            return;
        }
        let is_running = Arc::new(AtomicBool::new(true));
        let link =
            Link { world: self.world.clone(), from: self.number, to: 0, is_running: is_running.clone() };
        let peers = Peers::new(GROUP, move |address| {
            let to = address.parse().expect("addresses are the numbers of machines");
            Ok(Calls::new(Link { to, ..link.clone() }, MAX_MESSAGE_BYTES))
        });
        let replica = Arc::new(SharedReplica::default());
        let mut log = SimulatedLog::open(&self.world, &self.log, is_running.clone());
        let purged = log.get_log_state().await.expect("the disk works").last_purged_log_id;
        let snapshots = SnapshotFiles::open(self.snapshots.clone(), purged).await.expect("the disk works");
        let machine = StateMachine::new(replica.clone(), snapshots.clone());
        let raft = Raft::start(self.id, &self.settings(), Network(peers.clone()), log.clone(), machine).await;
        let raft = raft.expect("the disk works");
        raft.enable_elections();
        let group = Arc::new(Group {
            id: GROUP,
            member: self.id,
            name: self.member().name,
            raft,
            replica,
            log: Arc::new(log),
            log_limit: LogLimit::new(self.settings().snapshot_interval),
            admission: Admission::default(),
            access: Default::default(),
            state: self.snapshots.clone(),
            snapshots,
            peers,
            incarnations: Incarnations::default(),
            max_value_bytes: 1 << 20,
            max_state_bytes: MAX_STATE_BYTES,
            retry_time: Duration::from_secs(2),
            environment: self.world.environment(),
            session: Mutex::default(),
            reads: ReadBarrier::default(),
            change: tokio::sync::Mutex::default(),
            has_leader_contact: false.into(),
            unreached: Default::default(),
            stop_reason: OnceLock::new(),
            rival: Default::default(),
        });
        self.world.set_process(self.number, Some(group.clone()));
        let mut tasks = JoinSet::new();
        self.world.spawn(&mut tasks, group.clone().update_members(self.member()));
        self.world.spawn(&mut tasks, group.clone().stop_after_divergence());
        self.world.spawn(&mut tasks, group.clone().compact_log());
        self.process = Some(Process { group, is_running, client: JoinSet::new(), _tasks: tasks });
        self.start_client();
    }

    fn start_client(&mut self) {
        let number = self.world.next_client();
        if number >= MAX_CLIENTS {
            return;
        }
        let mut client = Client::new(number, self.store(), self.recorder.clone(), self.world.next_u64());
        let world = self.world.clone();
        let calls = async move {
            for _ in 0..1_000 {
                client.call().await.expect("a fault does not explain this error");
                world.sleep_millis(1..50).await;
            }
        };
        let process = self.process.as_mut().expect("the process runs");
        self.world.spawn(&mut process.client, calls);
    }

    /// Stops the client. The outcome of its last call remains unknown.
    pub(super) async fn stop_client(&mut self) {
        let Some(process) = &mut self.process else { return };
        while let Some(result) = process.client.try_join_next() {
            result.expect("the client does not panic");
        }
        process.client.shutdown().await;
    }

    /// Ends the process without notice, as a power failure does.
    pub(super) async fn stop(&mut self) {
        self.stop_client().await;
        let Some(process) = self.process.take() else { return };
        let state = process.group.raft.inner().metrics().borrow_watched().running_state.clone();
        assert!(state.is_ok(), "member {} has failed: {state:?}", self.number);
        process.is_running.store(false, Ordering::Relaxed);
        self.world.set_process(self.number, None);
        self.log.lose_unsynced(&self.world);
        // The old process can still write to its store for a moment.
        self.snapshots = copy(&self.snapshots, &self.world).await;
    }

    /// Removes the member from the cluster, and gives the machine a new disk.
    pub(super) async fn replace(&mut self) {
        // If no response arrives, the member may have been removed, so `repair` tries it again.
        self.is_leaving = true;
        let remove = Change::Remove(self.member().name);
        if self.change_members(ChangeRequest { change: Some(remove), is_forwarded: false }).await {
            self.stop().await;
            *self = Self::new(&self.world, &self.recorder, self.number);
        }
    }

    /// Asks the other machines to change the members. Returns whether one of them has done it.
    async fn change_members(&self, request: ChangeRequest) -> bool {
        for machine in 0..super::MACHINES {
            let Some(process) = self.world.process(machine).filter(|_| machine != self.number) else {
                continue;
            };
            let change = process.change_members(request.clone());
            let result = tokio::time::timeout(Duration::from_secs(1), change).await;
            match result {
                Ok(Ok(_)) => return true,
                // The member was removed by an earlier request.
                Ok(Err(error)) if error.to_string().contains("there is no member") => return true,
                _ => {}
            }
        }
        false
    }
}

fn empty_store(world: &World) -> Store {
    Store::new(Memory::new()).with_environment(world.environment())
}

async fn copy(store: &Store, world: &World) -> Store {
    let copy = empty_store(world);
    for entry in store.list("").all().await.expect("the store is in memory") {
        if let Some(object) = store.get(&entry.key).await.expect("the store is in memory") {
            let bytes = object.bytes().await.expect("the store is in memory");
            copy.put(&entry.key, bytes).await.expect("the store is in memory");
        }
    }
    copy
}
