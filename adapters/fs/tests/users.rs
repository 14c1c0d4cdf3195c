//! Stores that several users share. The tests are skipped with a notice if they do not run as root,
//! because only root can start processes of other users.

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::{
    env, fs,
    os::unix::fs::{MetadataExt, PermissionsExt, chown},
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use leasehold_core::{Clock, ErrorKind, ProcessStatus, Store, SystemClock};
use leasehold_fs::Fs;
use rustix::{
    fs::Mode,
    process::{geteuid, umask},
};
use tempfile::TempDir;

/// Two users, each with a group of its own, and a group to which both belong.
const ADA: u32 = 21_001;
const BOB: u32 = 21_002;
const TEAM: u32 = 21_100;

/// A directory that all users can read, with a copy of this test program.
struct Machine(TempDir);

impl Machine {
    fn new() -> Option<Self> {
        let change_user = Command::new("setpriv")
            .args([&format!("--reuid={ADA}"), &format!("--regid={ADA}"), "--clear-groups", "true"])
            .output();
        if !geteuid().is_root() || !change_user.is_ok_and(|output| output.status.success()) {
            leasehold_testkit::skip("root", "install setpriv, and run it as root");
            return None;
        }
        let directory = tempfile::tempdir().unwrap();
        fs::set_permissions(directory.path(), fs::Permissions::from_mode(0o755)).unwrap();
        // If this process wrote the file, a child of another test could inherit the open file, and
        // the kernel would refuse to run the program.
        let program = directory.path().join("program");
        let copied = Command::new("cp").arg(env::current_exe().unwrap()).arg(program).status();
        assert!(copied.unwrap().success());
        Some(Self(directory))
    }

    /// Creates the directory `name` with this owner, group and mode.
    fn directory(&self, name: &str, owner: u32, group: u32, mode: u32) -> PathBuf {
        let path = self.0.path().join(name);
        fs::create_dir(&path).unwrap();
        chown(&path, Some(owner), Some(group)).unwrap();
        fs::set_permissions(&path, fs::Permissions::from_mode(mode)).unwrap();
        path
    }

    /// Runs [`child_entry`] as `user`, and returns what it printed if it failed.
    fn run(&self, user: u32, mask: u32, role: &str, store: &Path) -> Result<(), String> {
        let output = Command::new("setpriv")
            .args([format!("--reuid={user}"), format!("--regid={user}"), format!("--groups={TEAM}")])
            .arg(self.0.path().join("program"))
            .args(["--exact", "child_entry", "--ignored", "--nocapture"])
            .current_dir("/")
            .env("LEASEHOLD_TEST_ROLE", role)
            .env("LEASEHOLD_TEST_UMASK", mask.to_string())
            .env("LEASEHOLD_TEST_STORE", store)
            .output()
            .unwrap();
        let printed = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        if output.status.success() { Ok(()) } else { Err(printed) }
    }
}

/// The entry point of the processes of other users.
#[tokio::test]
#[ignore = "other tests start it"]
async fn child_entry() {
    let role = env::var("LEASEHOLD_TEST_ROLE").unwrap();
    umask(Mode::from_raw_mode(env::var("LEASEHOLD_TEST_UMASK").unwrap().parse().unwrap()));
    let path = PathBuf::from(env::var("LEASEHOLD_TEST_STORE").unwrap());
    match role.as_str() {
        "write" => write_everything(&path).await,
        "read" => read_without_locking(&path).await,
        role => panic!("there is no role {role:?}"),
    }
}

async fn open(path: &Path) -> Store {
    Store::new(Fs::open(path).create(true).durable(false).await.unwrap())
}

/// Replaces, changes and deletes values that other users wrote.
async fn write_everything(path: &Path) {
    let store = open(path).await;
    for key in ["value", "a/b/value", "a/c/value"] {
        let version = store.put(key, "1").await.unwrap();
        store.put(key, "2").if_match(version).await.unwrap();
        // The next value must get a later version than the deleted one, although only the owner of
        // the lock file can set the file's time.
        let tomorrow = SystemClock.wall() + Duration::from_secs(86_400);
        let file = path.join(key.replace('/', "%/"));
        fs::File::options().write(true).open(file).unwrap().set_modified(tomorrow).unwrap();
        store.delete(key).await.unwrap();
        store.put(key, "3").if_absent().await.unwrap();
        let modified = store.head(key).await.unwrap().unwrap().modified.unwrap();
        assert!(modified > tomorrow, "{key}");
        assert_eq!(store.increment(key, 1).await.unwrap(), 4);
    }
    let processes = store.adapter().process_registry().unwrap();
    if let Some(previous) = store.get("process").await.unwrap() {
        let previous = previous.text().await.unwrap();
        assert_eq!(processes.status(&previous).await, ProcessStatus::Ended);
    }
    store.put("process", processes.register().await.unwrap().id()).await.unwrap();
    assert_eq!(store.list("").await.unwrap().len(), 4);
}

/// Reads all values, and fails to open any internal file that could be locked.
async fn read_without_locking(path: &Path) {
    let store = open(path).await;
    assert_eq!(store.get("a/b/value").await.unwrap().unwrap().text().await.unwrap(), "4");
    assert_eq!(store.list("").await.unwrap().len(), 4);
    let error = store.put("value", "5").await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::PermissionDenied, "{error}");
    assert!(error.to_string().contains("may not write"), "{error}");
    for name in ["locks", "processes", "stage"] {
        fs::read_dir(path.join(".leasehold").join(name)).unwrap_err();
        fs::File::open(path.join(".leasehold").join(name).join("00")).unwrap_err();
    }
}

#[test]
fn users_with_write_permission_share_a_store() {
    let Some(machine) = Machine::new() else { return };
    for (number, (mode, mask)) in
        [(0o2770, 0o002), (0o2775, 0o022), (0o770, 0o077), (0o777, 0), (0o777, 0o077)].into_iter().enumerate()
    {
        let path = machine.directory(&number.to_string(), ADA, TEAM, mode);
        for user in [ADA, BOB, 0, ADA, BOB] {
            if let Err(printed) = machine.run(user, mask, "write", &path) {
                panic!("user {user}, directory {mode:o}, umask {mask:o}: {printed}");
            }
        }
    }
}

#[test]
fn user_without_write_permission_reads_but_cannot_lock() {
    let Some(machine) = Machine::new() else { return };
    let path = machine.directory("store", ADA, ADA, 0o755);
    // An empty directory would become private.
    fs::write(path.join(".keep"), "").unwrap();
    machine.run(ADA, 0o022, "write", &path).unwrap();
    machine.run(BOB, 0o022, "read", &path).unwrap();
    // Older releases created the internal files with the usual permissions.
    for name in ["locks", "processes", "stage"] {
        let directory = path.join(".leasehold").join(name);
        fs::set_permissions(&directory, fs::Permissions::from_mode(0o755)).unwrap();
    }
    machine.run(BOB, 0o022, "read", &path).unwrap_err();
    machine.run(ADA, 0o022, "write", &path).unwrap();
    machine.run(BOB, 0o022, "read", &path).unwrap();
}

#[test]
fn private_store_becomes_shared_by_chmod() {
    let Some(machine) = Machine::new() else { return };
    let path = machine.directory("store", ADA, TEAM, 0o700);
    machine.run(ADA, 0o022, "write", &path).unwrap();
    machine.run(BOB, 0o022, "write", &path).unwrap_err();
    // Values keep their mode, so they are deleted here instead of changing each one.
    fs::remove_dir_all(path.join("a%")).unwrap();
    fs::remove_file(path.join("value")).unwrap();
    fs::remove_file(path.join("process")).unwrap();
    fs::set_permissions(&path, fs::Permissions::from_mode(0o2770)).unwrap();
    machine.run(ADA, 0o022, "write", &path).unwrap();
    machine.run(BOB, 0o022, "write", &path).unwrap();
}

#[test]
fn new_store_is_private_unless_group_shares_its_parent() {
    let Some(machine) = Machine::new() else { return };
    for (parent, mask, expected) in [
        (0o755, 0o022, 0o700),
        (0o777, 0, 0o700),
        (0o2775, 0o002, 0o770),
        (0o2775, 0o022, 0o750),
        (0o2775, 0o077, 0o700),
    ] {
        let path = machine.directory(&format!("{parent:o}-{mask:o}"), ADA, TEAM, parent).join("store");
        machine.run(ADA, mask, "write", &path).unwrap();
        let mode = |path: &Path| fs::metadata(path).unwrap().mode() & 0o777;
        assert_eq!(mode(&path), expected, "parent {parent:o}, umask {mask:o}");
        assert_eq!(mode(&path.join("a%")), expected);
        assert_eq!(mode(&path.join("value")), expected & 0o666);
    }
}

#[tokio::test]
async fn directory_of_another_user_in_sticky_directory_is_refused() {
    let Some(machine) = Machine::new() else { return };
    let shared = machine.directory("tmp", 0, 0, 0o1777);
    for path in [shared.join("store"), shared.join("parent/store")] {
        fs::create_dir_all(&path).unwrap();
        open(&path).await;
        let prepared = path.ancestors().find(|path| path.parent() == Some(&shared)).unwrap();
        chown(prepared, Some(BOB), None).unwrap();
        let error = Fs::open(&path).create(true).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::PermissionDenied, "{error}");
        assert!(error.to_string().contains("belongs to another user (id 21002)"), "{error}");
    }
}
