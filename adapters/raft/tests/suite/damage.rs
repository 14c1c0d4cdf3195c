//! Members whose files were damaged: they refuse to start, or the group has all values.

use std::{
    fs,
    path::{Path, PathBuf},
    time::Duration,
};

use leasehold_core::Store;
use leasehold_testkit::raft::{Cluster, wait_until};

const KEYS: usize = 25;

/// A change of one file.
#[derive(Clone, Copy, Debug)]
enum Damage {
    Flip { bit: usize },
    Truncate { length: usize },
    Zero { from: usize },
    Delete,
}

impl Damage {
    /// Returns the damages of a file, at about `count` offsets each.
    fn all(length: usize, count: usize) -> Vec<Self> {
        let offsets = (0..length).step_by((length / count) | 1).chain(length.checked_sub(1));
        let at = |at| {
            [Self::Flip { bit: 8 * at + at % 7 }, Self::Truncate { length: at }, Self::Zero { from: at }]
        };
        offsets.flat_map(at).chain([Self::Delete]).collect()
    }

    fn apply(self, path: &Path) {
        let mut content = fs::read(path).unwrap();
        match self {
            Self::Flip { bit } => content[bit / 8] ^= 1 << (bit % 8),
            Self::Truncate { length } => content.truncate(length),
            Self::Zero { from } => content[from..].fill(0),
            Self::Delete => return fs::remove_file(path).unwrap(),
        }
        fs::write(path, content).unwrap();
    }
}

/// Returns the paths of all files below a directory, relative to it.
fn files(directory: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(directory).unwrap().map(|entry| entry.unwrap());
    let below = |entry: fs::DirEntry| match entry.path().is_dir() {
        true => files(&entry.path()).iter().map(|file| Path::new(&entry.file_name()).join(file)).collect(),
        false => vec![entry.file_name().into()],
    };
    entries.flat_map(below).collect()
}

/// Replaces the directory `to` with a copy of `from`.
pub(crate) fn copy_directory(from: &Path, to: &Path) {
    _ = fs::remove_dir_all(to);
    fs::create_dir(to).unwrap();
    for entry in fs::read_dir(from).unwrap().map(|entry| entry.unwrap()) {
        match entry.path().is_dir() {
            true => copy_directory(&entry.path(), &to.join(entry.file_name())),
            false => _ = fs::copy(entry.path(), to.join(entry.file_name())).unwrap(),
        }
    }
}

/// Writes the values, and waits until the member has some in a snapshot and the last in its log.
async fn write_values(cluster: &Cluster, member: usize) {
    for number in 0..KEYS {
        while number == KEYS - 1 && cluster.node(member).status().snapshot == 0 {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        cluster.store(member).put(format!("key-{number}"), number.to_string()).await.unwrap();
    }
}

async fn assert_values(store: Store, case: &str) {
    for number in 0..KEYS {
        let value =
            store.get(format!("key-{number}")).await.unwrap_or_else(|error| panic!("{case}: {error}"));
        let value = value.unwrap_or_else(|| panic!("{case}: key-{number} is lost"));
        assert_eq!(value.text().await.unwrap(), number.to_string(), "{case}");
    }
}

/// Damages each file of the stopped first member in turn, and starts it with the `others`.
async fn damage_each_file(cluster: &mut Cluster, others: &[usize], offsets: impl Fn(&Path) -> usize) {
    let members = || [&0].into_iter().chain(others).copied();
    let saved = cluster.directory.path().join("saved");
    fs::create_dir(&saved).unwrap();
    members().for_each(|member| copy_directory(&cluster.path(member), &saved.join(member.to_string())));
    let mut has_empty_file = false;
    for file in files(&saved.join("0")) {
        let (path, content) = (cluster.path(0).join(&file), fs::read(saved.join("0").join(&file)).unwrap());
        // There are more than 100 empty lock files.
        if content.is_empty() && file.starts_with("state") && std::mem::replace(&mut has_empty_file, true) {
            continue;
        }
        for damage in Damage::all(content.len(), offsets(&file)) {
            let case = format!("{damage:?} in {file:?}");
            damage.apply(&path);
            if let Err(error) = cluster.try_restart(0).await {
                assert!(error.message().contains("node remove FILE node-0"), "{case}: {error}");
                // Only this file is restored, so later cases fail if the member has changed others.
                fs::write(&path, &content).unwrap();
                continue;
            }
            for other in others {
                cluster.restart(*other).await;
            }
            assert_values(cluster.store(0), &case).await;
            members().for_each(|member| cluster.kill(member));
            members()
                .for_each(|member| copy_directory(&saved.join(member.to_string()), &cluster.path(member)));
        }
    }
    for member in members() {
        cluster.restart(member).await;
    }
    assert_values(cluster.store(0), "no damage").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn only_member_refuses_to_start_or_has_all_values() {
    let heartbeat = Duration::from_millis(10);
    let mut cluster =
        Cluster::start_with(1, 0, |builder| builder.snapshot_interval(20).heartbeat(heartbeat)).await;
    write_values(&cluster, 0).await;
    cluster.stop(0).await;
    let offsets = |file: &Path| match file.to_str().unwrap() {
        "state/identity" => 30,
        name if name.ends_with(".wal") => 100,
        _ => 5,
    };
    damage_each_file(&mut cluster, &[], offsets).await;
}

/// The file has random numbers of varying length, so a sample of offsets misses some fields.
#[tokio::test(flavor = "multi_thread")]
async fn each_flipped_bit_of_the_identity_is_damage_or_harmless() {
    let mut cluster = Cluster::start(1).await;
    cluster.store(0).put("key", "value").await.unwrap();
    cluster.stop(0).await;
    let path = cluster.path(0).join("state/identity");
    let content = fs::read(&path).unwrap();
    for bit in 0..8 * content.len() {
        Damage::Flip { bit }.apply(&path);
        match cluster.try_restart(0).await {
            Ok(()) => {
                assert!(cluster.store(0).get("key").await.unwrap().is_some(), "bit {bit}");
                cluster.stop(0).await;
            }
            Err(error) => assert!(error.message().contains("is damaged"), "bit {bit}: {error}"),
        }
        fs::write(&path, &content).unwrap();
    }
}

/// Returns a stopped group whose last member lacks all values.
async fn group_with_a_member_behind() -> Cluster {
    let mut cluster = Cluster::start_with(3, 0, |builder| builder.snapshot_interval(25)).await;
    cluster.stop(2).await;
    write_values(&cluster, 0).await;
    cluster.stop(0).await;
    cluster.stop(1).await;
    cluster
}

/// The damaged member and the one that is behind are a majority.
#[tokio::test(flavor = "multi_thread")]
async fn damaged_member_does_not_elect_one_that_is_behind() {
    let mut cluster = group_with_a_member_behind().await;
    damage_each_file(&mut cluster, &[2], |file| if file.starts_with("log") { 30 } else { 1 }).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn advice_for_a_damaged_member_keeps_all_values() {
    let mut cluster = group_with_a_member_behind().await;
    let log =
        files(&cluster.path(0)).into_iter().find(|file| file.extension().is_some_and(|end| end == "wal"));
    Damage::Truncate { length: 18 }.apply(&cluster.path(0).join(log.unwrap()));
    let error = cluster.try_restart(0).await.unwrap_err();
    assert!(error.message().contains("leasehold node remove FILE node-0"), "{error}");

    cluster.restart(2).await;
    cluster.restart(1).await;
    fs::rename(cluster.path(0), cluster.directory.path().join("damaged")).unwrap();
    cluster.builders[0] = cluster.builders[0].clone().peer(cluster.address(1));
    let too_early = cluster.try_restart(0).await.unwrap_err();
    assert!(too_early.message().contains("first run `leasehold node remove"), "{too_early}");
    cluster.builders[2].client().unwrap().remove("node-0").await.unwrap();
    cluster.restart(0).await;
    assert_values(cluster.store(0), "the new member").await;
    cluster.wait_for_voters(3).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn killed_member_notices_that_its_log_is_shorter() {
    let mut cluster = Cluster::start(1).await;
    cluster.store(0).put("first", "value").await.unwrap();
    let log = cluster.path(0).join("log/r-00_000_000_000_000_000_000.wal");
    let length = fs::read(&log).unwrap().len();
    cluster.store(0).put("second", "value").await.unwrap();
    let (written, end) = (fs::metadata(&log).unwrap().len(), cluster.path(0).join("state/log-end"));
    let read_end =
        || serde_json::from_slice::<serde_json::Value>(&fs::read(&end).unwrap()).unwrap()["end"].as_u64();
    while read_end() < Some(written) {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    cluster.kill(0);
    Damage::Truncate { length }.apply(&log);
    let error = cluster.try_restart(0).await.unwrap_err();
    assert!(error.message().contains("is damaged"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn leader_replaces_its_damaged_snapshot() {
    // The second part is damaged, the first one, or all.
    for damage in [Damage::Flip { bit: 8 * (6 << 20) }, Damage::Flip { bit: 100 }, Damage::Delete] {
        let mut cluster = Cluster::start_with(1, 1, |builder| builder.snapshot_interval(25)).await;
        cluster.kill(1);
        for key in ["a", "b"] {
            cluster.store(0).put(key, vec![7; 5 << 20]).await.unwrap();
        }
        write_values(&cluster, 0).await;
        // Until the first file of the log is deleted, the observer needs no snapshot.
        while cluster.node(0).status().log_bytes > 1 << 20 {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        let snapshots = cluster.path(0).join("state/snapshots%");
        damage.apply(&snapshots.join(fs::read_to_string(snapshots.join("current")).unwrap()));
        cluster.restart(1).await;
        assert_values(cluster.store(1), "the observer").await;
        cluster.restart(0).await;
        assert_values(cluster.store(0), "the leader").await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn running_member_replaces_its_deleted_snapshot() {
    let cluster = Cluster::start_with(1, 0, |builder| builder.snapshot_interval(25)).await;
    write_values(&cluster, 0).await;
    let snapshots = cluster.path(0).join("state/snapshots%");
    fs::remove_dir_all(&snapshots).unwrap();
    wait_until("there is a new snapshot", || snapshots.join("current").exists()).await;
    let name = fs::read_to_string(snapshots.join("current")).unwrap();
    assert!(snapshots.join(name).exists());
}

#[tokio::test(flavor = "multi_thread")]
async fn failed_snapshot_is_reported_without_rust_structures() {
    let cluster = Cluster::start_with(1, 0, |builder| builder.snapshot_interval(20)).await;
    // No snapshot can be written below a file.
    let snapshots = cluster.path(0).join("state/snapshots%");
    _ = fs::remove_dir_all(&snapshots);
    fs::write(snapshots, "").unwrap();
    let writes = async {
        while cluster.store(0).put("key", "value").await.is_ok() {}
        std::future::pending().await
    };
    let error = tokio::select! { error = cluster.node(0).failure() => error, never = writes => never };
    let message = error.message();
    assert!(message.contains("snapshots") && message.contains("check its disk"), "{message}");
    assert!(!message.contains("Some(") && !message.contains("::"), "{message}");
}
