//! Snapshots of stores with transactions, beside a writer that does not stop.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

use futures_util::future::{BoxFuture, FutureExt, Shared};
use leasehold::{
    BatchOptions, GetOptions, GetResult, Key, Middleware, Operation, PutOptions, Result, StorageAdapter,
    Store, async_trait,
    memory::Memory,
    snapshots::{Snapshot, SnapshotRepository},
};
use leasehold_conformance::Effort;
use leasehold_operations::logs::addresses::opener;
use leasehold_testkit::{
    etcd::{Cluster, call_json},
    postgres::Server,
    text,
};

use crate::support::workspace::{Workspace, workspace};

/// Writes keys between `a` and `z`, so that a snapshot reads these two at different times.
async fn fill(store: &Store) {
    for number in 0..100 {
        store.put(format!("m/{number}"), "filler").await.unwrap();
    }
    write_both(store, 0).await;
}

async fn write_both(store: &Store, number: u64) {
    let put = |key| Operation::Put(Key::new(key).unwrap(), number.to_string().into(), PutOptions::default());
    for result in store.batch(vec![put("a"), put("z")], BatchOptions::atomic()).await {
        result.unwrap();
    }
}

/// Returns the number that `a` and `z` must both have in `snapshot`.
async fn saved_number(repository: &SnapshotRepository, snapshot: &Snapshot) -> String {
    let restored = Store::new(Memory::new());
    repository.restore(snapshot, &restored).await.unwrap();
    let (a, z) = (text(&restored, "a").await, text(&restored, "z").await);
    assert_eq!(a, z, "{} has half a transaction", snapshot.id);
    a.unwrap()
}

/// Creates snapshots of `stack.toml` while a writer runs: with the full effort, `count` of them.
async fn check_snapshots(workspace: Workspace, count: usize) {
    let count = Effort::from_environment().rounds(count);
    let open = async |name: &str| leasehold::create(workspace.path(name).to_str().unwrap()).await.unwrap();
    let (store, is_done) = (open("stack.toml").await, Arc::new(AtomicBool::new(false)));
    fill(&store).await;
    let writer = tokio::spawn({
        let is_done = is_done.clone();
        async move {
            for number in (1..).take_while(|_| !is_done.load(Ordering::Relaxed)) {
                write_both(&store, number).await;
            }
        }
    });
    let created =
        workspace.run(&format!("for i in $(seq {count}); do $LH snapshot create backup.toml --full; done"));
    is_done.store(true, Ordering::Relaxed);
    writer.await.unwrap();
    let created = created.expect(0);
    let repository = SnapshotRepository::new(open("backup").await).unwrap();
    let (snapshots, mut numbers) = (repository.finished().await.unwrap(), Vec::new());
    for snapshot in &snapshots {
        numbers.push(saved_number(&repository, snapshot).await);
    }
    assert!(numbers.len() == count && numbers[0] != numbers[count - 1], "{numbers:?}");
    assert!(snapshots.iter().all(|it| it.is_point_in_time) && !created.stderr.contains("transactions"));
    assert_eq!(workspace.run("$LH snapshot list backup").stdout.matches(" yes ").count(), count);
}

fn with_store(store: &str, layers: &str) -> Workspace {
    workspace(&format!(r#"stack stack.toml "{store}" "{layers}""#))
}

#[tokio::test(flavor = "multi_thread")]
async fn sqlite_has_no_half_transaction() {
    check_snapshots(with_store("'sqlite:app.db?durable=false'", ""), 50).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn postgres_has_no_half_transaction() {
    let Some(server) = Server::shared() else { return };
    server.wait_until_ready().await;
    check_snapshots(with_store(&format!("'{}'", server.url("moments")), ""), 50).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn etcd_has_no_half_transaction() {
    let Some(cluster) = Cluster::start(1).await else { return };
    // This waits until the cluster is ready.
    cluster.store().await;
    check_snapshots(with_store(&format!("'etcd://{}/moments'", cluster.address(0)), ""), 50).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn layers_and_mirrors_have_no_half_transaction() {
    let sqlite = "'sqlite:app.db?durable=false'";
    let cache = "{ cache = { mode = 'revalidate', capacity = '1MiB' } }";
    for (store, layers) in [
        (sqlite, &*format!("$app, $secret, $lz4, {cache}")),
        (sqlite, "{ atomic = {} }"),
        (&format!("{{ home = {sqlite}, copies = ['sqlite:copy.db?durable=false'] }}"), "$secret"),
    ] {
        check_snapshots(with_store(store, layers), 10).await;
    }
}

#[test]
fn other_store_with_transactions_gets_a_warning() {
    let workspace = with_store("'data'", "");
    let created = workspace.run("$LH --store mem: snapshot create backup --json").expect(0);
    assert!(created.stderr.contains("cannot promise whole transactions"), "{created:?}");
    assert_eq!(created.json()["point_in_time"], false);
    assert!(
        !workspace
            .run("$LH init; $LH put a 1; $LH snapshot create backup")
            .expect(0)
            .stderr
            .contains("transactions")
    );
}

/// Runs a future once, before the first read of a filler.
#[derive(Clone)]
struct BeforeFiller(Shared<BoxFuture<'static, ()>>);

#[async_trait]
impl Middleware for BeforeFiller {
    async fn get(&self, inner: &dyn StorageAdapter, key: &Key, options: GetOptions) -> Result<GetResult> {
        if key.starts_with("m/") {
            self.0.clone().await;
        }
        inner.get(key, options).await
    }
}

/// Lets `end_moment` run in the middle of a snapshot, after another transaction.
async fn check_lost_moment(url: &str, end_moment: impl FnOnce(Store) -> BoxFuture<'static, ()>) {
    let store = leasehold::create(url).await.unwrap();
    fill(&store).await;
    let (writer, end_moment) = (store.clone(), end_moment(store.clone()));
    let interrupt = async move {
        write_both(&writer, 1).await;
        end_moment.await;
    };
    let interrupt = BeforeFiller(interrupt.boxed().shared());
    let source = store.wrap(move |store| store.layer(interrupt.clone().into_layer()));
    let repository = SnapshotRepository::new(Store::new(Memory::new())).unwrap();
    let snapshot = repository.create(&source).log_opener(&opener()).await.unwrap();
    assert_eq!(saved_number(&repository, &snapshot).await, "1");
}

#[tokio::test]
async fn compaction_of_etcd_leads_to_a_new_moment() {
    let Some(cluster) = Cluster::start(1).await else { return };
    // This waits until the cluster is ready.
    cluster.store().await;
    let address = cluster.address(0);
    let compact = move |store: Store| async move {
        let revision = store.put("m/0", "changed").await.unwrap();
        call_json(address, "kv/compaction", &format!(r#"{{"revision": "{revision}", "physical": true}}"#));
    };
    check_lost_moment(&format!("etcd://{address}/compacted"), |store| compact(store).boxed()).await;
}

#[tokio::test]
async fn ended_transaction_of_postgres_leads_to_a_new_moment() {
    let Some(server) = Server::shared() else { return };
    server.wait_until_ready().await;
    let end =
        "SELECT pg_terminate_backend(pid, 60000) FROM pg_stat_activity WHERE application_name = 'ended'";
    let url = server.url("ended") + "&application_name=ended";
    check_lost_moment(&url, |_| server.execute(end).map(drop).boxed()).await;
}

#[tokio::test]
async fn deleted_blocks_of_a_log_lead_to_a_new_moment() {
    let workspace = with_store("'sqlite:app.db'", "");
    let append = "seq 5 | $LH log append audit; $LH log compact audit";
    workspace
        .run(&format!("$LH init; $LH log create audit --block-store $PWD/blocks; {append}; {append}"))
        .expect(0);
    let mut trim = workspace.shell("$LH log trim audit --before end --force; $LH log compact audit");
    let trim = async move { assert!(trim.output().unwrap().status.success()) };
    check_lost_moment(workspace.path("stack.toml").to_str().unwrap(), |_| trim.boxed()).await;
}
