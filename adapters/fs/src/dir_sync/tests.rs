use std::{
    fs::{self, File},
    os::fd::AsFd,
    path::Path,
};

use super::*;

#[test]
fn failed_sync_fails_all_waiting_writers() {
    let directory = tempfile::tempdir().unwrap();
    let directory = File::open(directory.path()).unwrap();
    let shared = SharedSync::default();
    *shared.state.lock() = SyncState { started: 1, running: true, ..SyncState::default() };
    std::thread::scope(|scope| {
        let waiting = scope.spawn(|| shared.sync(directory.as_fd()));
        // Returns `true` once the other thread waits for the running sync.
        while !shared.finished.notify_one() {
            std::thread::yield_now();
        }
        shared.state.lock().finish(Err(Errno::IO));
        shared.finished.notify_all();
        assert_eq!(waiting.join().unwrap(), Err(Errno::IO));
    });
    assert_eq!(shared.sync(directory.as_fd()), Ok(()));
}

#[test]
fn sync_of_a_directory_covers_the_entries_above_it_only() {
    let store = tempfile::tempdir().unwrap();
    let open = |path: &str| File::open(store.path().join(path)).unwrap();
    fs::create_dir_all(store.path().join("a/b/c")).unwrap();
    let syncer = DirSyncer::new(Arc::new(Root::open(store.path(), false).unwrap()), true);
    syncer.sync_dir(open("a/b").as_fd(), "a/b").unwrap();
    let ids = ["", "a", "a/b"].map(|path| dir_id(open(path).as_fd()).unwrap());
    assert_eq!(*syncer.durable_parents.lock(), HashSet::from(ids));
}

#[test]
#[cfg(all(target_os = "linux", not(leasehold_portable)))]
fn later_process_trusts_only_the_mark_of_the_same_place() {
    use crate::xattr;

    let disk = tempfile::tempdir().unwrap();
    let has_birth_time = fs::metadata(disk.path()).unwrap().created().is_ok();
    if !has_birth_time || !Root::open(disk.path(), false).unwrap().supports_attributes {
        return leasehold_testkit::skip("attributes", "set TMPDIR to a directory on ext4");
    }
    let open = |path: &str| File::open(disk.path().join(path)).unwrap();
    let process =
        |store: &str| DirSyncer::new(Arc::new(Root::open(&disk.path().join(store), false).unwrap()), true);
    let is_trusted = |store: &str, path: &str| {
        let directory = open(&format!("{store}/{path}"));
        process(store).has_durable_parents(directory.as_fd(), dir_id(directory.as_fd()).unwrap())
    };
    fs::create_dir_all(disk.path().join("store/a")).unwrap();
    fs::create_dir_all(disk.path().join("other")).unwrap();
    assert!(!is_trusted("store", "a"), "it only exists");
    process("store").sync_dir(open("store/a").as_fd(), "a").unwrap();
    assert!(is_trusted("store", "a"));

    let mark = xattr::get(open("store/a").as_fd(), "user.leasehold.synced", 64).unwrap();
    fs::create_dir(disk.path().join("store/copy")).unwrap();
    xattr::set(open("store/copy").as_fd(), "user.leasehold.synced", &mark).unwrap();
    assert!(!is_trusted("store", "copy"));

    fs::rename(disk.path().join("store"), disk.path().join("other/moved")).unwrap();
    assert!(!is_trusted("other/moved", "a"));
}

#[test]
#[cfg(target_os = "linux")]
fn sync_after_error_of_another_process_fails() {
    // This disk has less space than it reports. If the space is used up, writing the journal fails.
    let Some(memory) = leasehold_testkit::Mounted::new("tmpfs", "size=4m") else { return };
    let Some(disk) = leasehold_testkit::Mounted::ext4_in(memory.path(), true) else { return };
    let open = || {
        let root = Arc::new(Root::open(disk.path(), false).unwrap());
        DirSyncer::new(root, true)
    };
    let change = |name: &str| {
        fs::write(disk.path().join(name).join("new"), "").unwrap();
        let directory = ParentDir::Below(File::open(disk.path().join(name)).unwrap().into());
        PendingDirSync { directory, path: name.to_owned(), may_be_empty: false, obsolete: None }
    };
    let (one, other) = (open(), open());
    for (syncer, name) in [(&one, "a"), (&other, "b")] {
        fs::create_dir(disk.path().join(name)).unwrap();
        assert_eq!(syncer.sync(&change(name)), Ok(()));
    }
    use_free_space(memory.path());
    let changes = [change("a"), change("b")];
    for number in 0..1500 {
        File::create(disk.path().join(format!("b/{number:0200}"))).unwrap();
    }
    assert!(one.sync(&changes[0]).is_err());
    // The kernel has reported the error to the first process.
    assert!(other.sync(&changes[1]).is_err());
}

#[cfg(target_os = "linux")]
fn use_free_space(directory: &Path) {
    use std::io::Write;
    let mut file = File::create(directory.join("filler")).unwrap();
    while file.write_all(&[7; 4096]).is_ok() {}
}
