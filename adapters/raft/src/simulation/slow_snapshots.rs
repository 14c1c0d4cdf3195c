//! Leaders that write several snapshots while they send one.

use std::time::Duration;

use leasehold_conformance::history::Recorder;

use super::{FIRST_MEMBERS, MACHINES, machine::Machine, simulate, wait_for_leader, world::World};
use crate::engine::Progress;

/// A cluster with a member that has missed so many writes that it receives a snapshot.
struct Cluster {
    world: World,
    machines: Vec<Machine>,
    leader: usize,
    receiver: usize,
}

impl Cluster {
    async fn start(snapshot_time: Duration) -> Self {
        let (world, recorder) = (World::new(0, MACHINES), Recorder::new());
        let mut machines: Vec<_> =
            (0..FIRST_MEMBERS).map(|number| Machine::new(&world, &recorder, number)).collect();
        Machine::create_group(&mut machines).await;
        for machine in &mut machines {
            machine.stop_client().await;
        }
        let leader = wait_for_leader(&world).await;
        let receiver = (leader + 1) % FIRST_MEMBERS;
        machines[receiver].stop().await;
        let mut cluster = Self { world, machines, leader, receiver };
        cluster.write_until("an absent member keeps no entries", |leader| leader.purged > 100).await;
        cluster.world.network().snapshot_time = snapshot_time;
        cluster.machines[receiver].start().await;
        cluster.machines[receiver].stop_client().await;
        cluster
    }

    fn progress(&self, machine: usize) -> Progress {
        self.world.process(machine).expect("it runs").raft.progress()
    }

    /// Writes until the progress of the leader satisfies `is_true`.
    async fn write_until(&self, condition: &str, is_true: impl Fn(Progress) -> bool) {
        for _ in 0..1_000 {
            if is_true(self.progress(self.leader)) {
                return;
            }
            self.machines[self.leader].store().put("key", "value").await.expect("the cluster works");
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        panic!("not true after 1,000 writes: {condition}");
    }
}

#[test]
fn member_catches_up_after_a_slow_snapshot() {
    simulate(0, async {
        let mut cluster = Cluster::start(Duration::from_secs(5)).await;
        let has_caught_up = |leader: Progress| leader.last < cluster.progress(cluster.receiver).last + 5;
        cluster.write_until("the member has caught up", has_caught_up).await;
        let last = cluster.progress(cluster.leader).last;
        cluster.write_until("the kept entries are deleted", |leader| leader.purged > last).await;
        cluster.machines[cluster.receiver].stop().await;
        let last = cluster.progress(cluster.leader).last;
        cluster.write_until("the member keeps no entries any more", |leader| leader.purged > last).await;
    });
}

#[test]
fn endless_snapshot_does_not_fill_the_log() {
    simulate(0, async {
        let cluster = Cluster::start(Duration::from_secs(3_600)).await;
        // 200 entries reach the limit of the log.
        cluster.machines[cluster.leader].log.set_entry_bytes((32 << 20) / 200);
        let length = |leader: Progress| leader.last - leader.purged;
        cluster.write_until("the log exceeds its limit", |leader| length(leader) > 280).await;
        let is_compacted = |leader| {
            let length = length(leader);
            assert!(length < 350, "the log has {length} entries");
            length < 200
        };
        cluster.write_until("the log is compacted", is_compacted).await;
    });
}
