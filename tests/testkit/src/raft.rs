//! [`Cluster`]: the members of a Raft cluster in this process.

use std::{path::PathBuf, thread, time::Duration};

use leasehold_core::{Result, Store};
use leasehold_fault_proxy::ReservedPort;
use leasehold_raft::{Node, NodeBuilder};
use tempfile::TempDir;
use tokio::runtime::Runtime;

/// The time after which a call fails. A busy machine can need many elections to find a leader.
const RETRY_TIME: Duration = Duration::from_secs(120);

/// The members of a cluster. Each has its own directory.
///
/// A busy machine can cause an election at any time. A test that needs the same leader throughout
/// uses learners, or belongs to the simulation.
pub struct Cluster {
    /// The members. A member that is not running is `None`.
    pub nodes: Vec<Option<Node>>,
    /// The settings with which each member starts again.
    pub builders: Vec<NodeBuilder>,
    /// The runtime of each running member. When it has ended, the member sends nothing any more.
    runtimes: Vec<Option<Runtime>>,
    ports: Vec<ReservedPort>,
    /// The parent of the directories of all members.
    pub directory: TempDir,
}

impl Cluster {
    /// Starts a cluster, and waits until all members vote.
    pub async fn start(count: usize) -> Self {
        Self::start_with(count, 0, |builder| builder).await
    }

    /// Starts a cluster with other settings. The voters are the first members.
    pub async fn start_with(
        voters: usize,
        learners: usize,
        configure: impl Fn(NodeBuilder) -> NodeBuilder,
    ) -> Self {
        let directory = TempDir::new().unwrap();
        let mut cluster =
            Self { nodes: vec![], builders: vec![], runtimes: vec![], ports: vec![], directory };
        for index in 0..voters + learners {
            // A member keeps its address when it starts again.
            cluster.ports.push(ReservedPort::new().unwrap());
            let builder = Node::builder(format!("node-{index}"), cluster.path(index))
                .listen(cluster.address(index))
                .anonymous()
                .heartbeat(Duration::from_millis(100))
                .snapshot_interval(500)
                .max_value_bytes(16 << 20)
                .retry_time(RETRY_TIME);
            let mut builder = configure(if index < voters { builder } else { builder.observer() });
            match index {
                0 => builder.create_group().await.unwrap(),
                _ => builder = builder.peer(cluster.address(0)),
            }
            cluster.builders.push(builder);
            cluster.nodes.push(None);
            cluster.runtimes.push(None);
            cluster.restart(index).await;
        }
        cluster.wait_for_voters(voters).await;
        cluster
    }

    /// Returns a running member.
    pub fn node(&self, index: usize) -> &Node {
        self.nodes[index].as_ref().unwrap()
    }

    /// Returns the store at a member.
    pub fn store(&self, index: usize) -> Store {
        self.node(index).store()
    }

    /// Returns the first address of a member.
    pub fn address(&self, index: usize) -> String {
        self.ports[index].address().to_string()
    }

    /// Returns the directory of a member.
    pub fn path(&self, index: usize) -> PathBuf {
        self.directory.path().join(index.to_string())
    }

    /// Stops a member without a message to the others.
    pub fn kill(&mut self, index: usize) {
        drop(self.nodes[index].take());
        let runtime = self.runtimes[index].take();
        // A runtime cannot be dropped inside another one.
        thread::spawn(move || drop(runtime)).join().unwrap();
    }

    /// Stops a member as an operator does.
    pub async fn stop(&mut self, index: usize) {
        self.nodes[index].take().unwrap().stop().await;
        self.kill(index);
    }

    /// Starts a member again, with its directory.
    pub async fn restart(&mut self, index: usize) {
        self.try_restart(index).await.unwrap();
    }

    /// Starts a member again, or returns its error.
    pub async fn try_restart(&mut self, index: usize) -> Result<()> {
        self.kill(index);
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build();
        let runtime = self.runtimes[index].insert(runtime.unwrap());
        loop {
            match runtime.spawn(self.builders[index].clone().start()).await.unwrap() {
                // `create_group` releases the directory a moment after it has returned.
                Err(error) if error.message().contains("locked") => {
                    tokio::time::sleep(Duration::from_millis(20)).await;
                }
                result => return result.map(|node| self.nodes[index] = Some(node)),
            }
        }
    }

    /// Leaves only the first member running. Its calls fail after `retry_time`.
    pub async fn cut_off_first(&mut self, retry_time: Duration) {
        (0..self.nodes.len()).for_each(|index| self.kill(index));
        self.builders[0] = self.builders[0].clone().retry_time(retry_time);
        self.restart(0).await;
    }

    /// Returns the index of the leader.
    pub async fn leader(&self) -> usize {
        loop {
            let leader = self.nodes.iter().position(|node| {
                let status = node.as_ref().map(Node::status);
                status.is_some_and(|status| status.leader == Some(status.name))
            });
            match leader {
                Some(leader) => return leader,
                None => tokio::time::sleep(Duration::from_millis(20)).await,
            }
        }
    }

    /// Waits until all running members know this number of voters.
    pub async fn wait_for_voters(&self, count: usize) {
        while self
            .nodes
            .iter()
            .flatten()
            .any(|node| node.status().members.iter().filter(|member| member.is_voter).count() != count)
        {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }
}

/// Waits until `is_true` returns `true`.
pub async fn wait_until(condition: &str, mut is_true: impl FnMut() -> bool) {
    let wait = async {
        while !is_true() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(RETRY_TIME, wait).await.expect(condition);
}

impl Drop for Cluster {
    fn drop(&mut self) {
        (0..self.nodes.len()).for_each(|index| self.kill(index));
    }
}
