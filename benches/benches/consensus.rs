//! Compares a group of three members with three members of etcd.
//!
//! ```console
//! cargo bench --manifest-path benches/Cargo.toml --bench consensus
//! ```
//!
//! Arguments select parts: `put`, `get`, `local`, `swap` and `lock`. Needs etcd. The variable
//! `DISK_DIR` selects the directory in which all members store their data, by default the current
//! directory.
//!
//! Each member is a process, so the CPU time is only that of the clients. The clients of Leasehold
//! know all members. Those of etcd use its leader, which saves forwarding their calls. For local
//! reads, each client of both systems uses one member, and the clients are spread over all members.

#![expect(clippy::unwrap_used, reason = "a benchmark fails by panicking")]

use std::{path::Path, time::Duration};

use futures_util::future::{join_all, try_join_all};
use leasehold::{
    Bytes, Change, Store,
    coordination::{Locks, Node},
    layers::{Metrics, OperationKind},
    raft,
};
use leasehold_benches::{
    Comparison, Metric, ServerProcess, directory_from_env,
    etcd::{EtcdClient, EtcdServer},
    is_selected, on_tasks, print_summary, runtime,
};
use tokio::runtime::Runtime;

const MEMBERS: usize = 3;
/// The number of clients with their own connections. More tasks than this share them.
const CLIENTS: usize = 8;
const VALUE: &[u8] = &[b'x'; 256];

fn main() {
    let runtime = runtime().unwrap();
    if let Some(settings) = ServerProcess::settings() {
        let member = runtime.block_on(start_member(&settings));
        return ServerProcess::serve(&member.address().to_string());
    }
    let parent = directory_from_env("DISK_DIR", ".");
    let directory = tempfile::Builder::new().prefix("leasehold-bench-").tempdir_in(parent).unwrap();
    let Some(etcd) = EtcdServer::start_cluster(&directory.path().join("etcd"), MEMBERS).unwrap() else {
        println!("etcd is not installed; nothing is measured");
        return;
    };
    let members = start_group(directory.path());
    let addresses: Vec<&str> = members.iter().map(|member| member.address.as_str()).collect();
    let url = format!("leasehold://{}", addresses.join(","));
    let clients = Clients {
        stores: runtime.block_on(try_join_all((0..CLIENTS).map(|_| leasehold::open(&url)))).unwrap(),
        etcd: runtime.block_on(connect_to_leader(&etcd)),
        runtime,
    };
    let mut all_goals_met = true;
    if is_selected("put") {
        all_goals_met &= clients.put(1, 0.5) & clients.put(16, 1.0) & clients.put(256, 2.0);
    }
    if is_selected("get") {
        all_goals_met &= clients.get(1) & clients.get(64);
    }
    if is_selected("local") {
        all_goals_met &= clients.get_local(&addresses, &etcd, 1) & clients.get_local(&addresses, &etcd, 64);
    }
    if is_selected("swap") {
        all_goals_met &= clients.swap();
    }
    if is_selected("lock") {
        all_goals_met &= clients.lock(&etcd) & clients.lock_of_one_process(&etcd);
    }
    print_summary(all_goals_met);
}

struct Clients {
    stores: Vec<Store>,
    etcd: Vec<EtcdClient>,
    runtime: Runtime,
}

impl Clients {
    fn put(&self, tasks: usize, goal: f64) -> bool {
        let leasehold =
            async |store: Store, task| drop(store.put(format!("key-{task}"), VALUE).await.unwrap());
        let etcd = async |mut etcd: EtcdClient, task| etcd.put(&format!("key-{task}"), VALUE).await.unwrap();
        Comparison::new("put 256 bytes", 512.max(16 * tasks), tasks)
            .contender("leasehold", on_tasks(&self.runtime, &self.stores, leasehold))
            .contender("etcd", on_tasks(&self.runtime, &self.etcd, etcd))
            .goal("etcd", Metric::Rate, goal)
            .run()
    }

    fn get(&self, tasks: usize) -> bool {
        self.runtime.block_on(async {
            self.stores[0].put("key", VALUE).await.unwrap();
            self.etcd[0].clone().put("key", VALUE).await.unwrap();
        });
        let leasehold = async |store: Store, _| drop(store.get("key").await.unwrap().unwrap());
        let etcd = async |mut etcd: EtcdClient, _| drop(etcd.get("key").await.unwrap().unwrap());
        Comparison::new("get 256 bytes", 2_048, tasks)
            .contender("leasehold", on_tasks(&self.runtime, &self.stores, leasehold))
            .contender("etcd", on_tasks(&self.runtime, &self.etcd, etcd))
            .goal("etcd", Metric::Rate, 1.0)
            .run()
    }

    fn get_local(&self, addresses: &[&str], members: &[EtcdServer], tasks: usize) -> bool {
        let (mut local, mut own_writes, mut serializable) = (Vec::new(), Vec::new(), Vec::new());
        self.runtime.block_on(async {
            for (address, member) in addresses.iter().zip(members).cycle().take(CLIENTS) {
                let url = |consistency| format!("leasehold://{address}?consistency={consistency}");
                let store = leasehold::open(&url("read-your-writes")).await.unwrap();
                let mut etcd = member.connect().await.unwrap();
                store.put("key", VALUE).await.unwrap();
                etcd.put("key", VALUE).await.unwrap();
                // These reads wait until the member has the value.
                store.get("key").await.unwrap().unwrap();
                etcd.get("key").await.unwrap().unwrap();
                local.push(leasehold::open(&url("local")).await.unwrap());
                own_writes.push(store);
                serializable.push(etcd);
            }
        });
        let leasehold = async |store: Store, _| drop(store.get("key").await.unwrap().unwrap());
        let etcd = async |mut etcd: EtcdClient, _| drop(etcd.get_serializable("key").await.unwrap().unwrap());
        Comparison::new("get 256 bytes from one member", 8_192, tasks)
            .contender("leasehold", on_tasks(&self.runtime, &local, leasehold))
            .contender("leasehold, own writes", on_tasks(&self.runtime, &own_writes, leasehold))
            .contender("etcd, serializable", on_tasks(&self.runtime, &serializable, etcd))
            .goal("etcd, serializable", Metric::Rate, 1.5)
            .run()
    }

    fn swap(&self) -> bool {
        let add_one = |value: Option<Bytes>| {
            let number = value.map_or(0, |value| str::from_utf8(&value).unwrap().parse::<u64>().unwrap());
            Change::Put((number + 1).to_string().into())
        };
        let leasehold = move |store: Store, _| async move { drop(store.update("n", add_one).await.unwrap()) };
        let etcd = async |mut etcd: EtcdClient, _| etcd.increment("n").await.unwrap();
        Comparison::new("change one value with compare-and-swap", 240, CLIENTS)
            .contender("leasehold", on_tasks(&self.runtime, &self.stores, leasehold))
            .contender("etcd", on_tasks(&self.runtime, &self.etcd, etcd))
            .goal("etcd", Metric::Rate, 1.5)
            .run()
    }

    fn lock(&self, members: &[EtcdServer]) -> bool {
        let at_all_members = members.iter().cycle().take(CLIENTS).map(EtcdServer::connect);
        let at_all_members = self.runtime.block_on(try_join_all(at_all_members)).unwrap();
        let metrics = Metrics::new();
        let locks = self.stores.iter().enumerate().map(|(number, store)| {
            Locks::connect(store.clone().layer(metrics.clone()), Node::new(format!("node-{number}")).unwrap())
                .into_future()
        });
        let locks = self.runtime.block_on(try_join_all(locks)).unwrap();
        let leasehold =
            async |locks: Locks, _| locks.exclusive("lock").fair().await.unwrap().release().await.unwrap();
        let etcd = async |mut etcd: EtcdClient, _| {
            let key = etcd.lock("lock").await.unwrap();
            etcd.unlock(key).await.unwrap();
        };
        let is_met = Comparison::new("acquire and release a contended lock", 400, CLIENTS)
            .contender("leasehold", on_tasks(&self.runtime, &locks, leasehold))
            .contender("etcd", on_tasks(&self.runtime, &self.etcd, etcd))
            .contender("etcd, at all members", on_tasks(&self.runtime, &at_all_members, etcd))
            .goal("etcd", Metric::Rate, 2.0)
            .goal("etcd, at all members", Metric::Rate, 2.0)
            .run();
        let [gets, puts] =
            [OperationKind::Get, OperationKind::Put].map(|kind| metrics.snapshot().requests(kind));
        println!("  requests of leasehold in all rounds: {gets} gets, {puts} puts");
        is_met
    }

    /// With etcd, each task needs its own session.
    fn lock_of_one_process(&self, members: &[EtcdServer]) -> bool {
        const TASKS: usize = 32;
        let sessions =
            self.runtime.block_on(join_all((0..TASKS / CLIENTS).map(|_| connect_to_leader(members))));
        let locks = Locks::connect(self.stores[0].clone(), Node::new("service").unwrap());
        let locks = [self.runtime.block_on(locks.into_future()).unwrap()];
        let leasehold =
            async |locks: Locks, _| locks.exclusive("own").await.unwrap().release().await.unwrap();
        let etcd = async |mut etcd: EtcdClient, _| {
            let key = etcd.lock("own").await.unwrap();
            etcd.unlock(key).await.unwrap();
        };
        Comparison::new("acquire and release a lock in one process", 384, TASKS)
            .contender("leasehold", on_tasks(&self.runtime, &locks, leasehold))
            .contender("etcd", on_tasks(&self.runtime, &sessions.concat(), etcd))
            .goal("etcd", Metric::Rate, 2.0)
            .run()
    }
}

/// Starts the members, and waits until all of them vote.
fn start_group(directory: &Path) -> Vec<ServerProcess> {
    let mut members: Vec<ServerProcess> = Vec::new();
    for number in 1..=MEMBERS {
        let peer = members.first().map_or("", |first| &first.address);
        members.push(ServerProcess::start(&format!("{number} {peer} {}", directory.display())).unwrap());
    }
    members
}

/// Starts a member in this process, with the settings of [`start_group`].
async fn start_member(settings: &str) -> raft::Node {
    let [number, peer, directory] = settings.splitn(3, ' ').collect::<Vec<_>>().try_into().unwrap();
    let mut builder =
        raft::Node::builder(number, Path::new(directory).join(number)).listen("127.0.0.1:0").anonymous();
    match peer {
        "" => builder.create_group().await.unwrap(),
        peer => builder = builder.peer(peer),
    }
    let member = builder.start().await.unwrap();
    let voters = || member.status().members.iter().filter(|member| member.is_voter).count();
    while number.parse() == Ok(MEMBERS) && voters() < MEMBERS {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    member
}

async fn connect_to_leader(members: &[EtcdServer]) -> Vec<EtcdClient> {
    for member in members {
        if member.connect().await.unwrap().is_leader().await.unwrap() {
            return try_join_all((0..CLIENTS).map(|_| member.connect())).await.unwrap();
        }
    }
    panic!("etcd has no leader");
}
