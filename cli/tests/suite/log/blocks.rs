//! Logs whose segments are in block stores.

use std::{
    fs,
    os::unix::fs::PermissionsExt,
    path::Path,
    process::{Command, Stdio},
};

use tempfile::TempDir;

use crate::support::{Outcome, Running, leasehold, run};

/// A directory with the stores `home`, `a`, `b` and `c`.
struct Stores(TempDir);

impl Stores {
    fn new() -> Self {
        let stores = Self(tempfile::tempdir().unwrap());
        for name in ["home", "a", "b", "c"] {
            stores.run(&format!("init {name}")).expect(0);
        }
        stores
    }

    /// Creates the log `jobs`, with 1 and 2 in blocks and 3 in a slot.
    fn with_log(options: &str) -> Self {
        let stores = Self::new();
        stores.run(&format!("log create jobs {options}")).expect(0);
        for line in ["1", "2", "3"] {
            stores.run("log compact jobs").expect(0);
            let mut command = leasehold(["--store", "home", "log", "append", "jobs"]);
            command.current_dir(&stores.0).stdin(Stdio::piped());
            let mut append = Running::start(command);
            append.write_stdin(line);
            append.close().expect(0);
        }
        stores
    }

    fn run(&self, line: &str) -> Outcome {
        run(leasehold(line.split(' ')).env("LEASEHOLD_STORE", "home").current_dir(&self.0))
    }

    fn rename(&self, from: &str, to: &str) {
        fs::rename(self.0.path().join(from), self.0.path().join(to)).unwrap();
    }

    #[track_caller]
    fn assert_whole(&self, store: &str) {
        assert_eq!(self.run(&format!("--store {store} log read jobs")).expect(0).stdout, "1\n2\n3\n");
    }
}

#[test]
fn lost_store_is_shown_replaced_and_filled_again() {
    let stores = Stores::with_log("--block-store a --block-store fs:b?durable=false --write-quorum 1");
    // Paths do not depend on the working directory.
    let home = stores.0.path().join("home");
    run(&mut leasehold(["--store", home.to_str().unwrap(), "log", "show", "jobs"])).expect(0);
    stores.rename("a", "lost");
    stores.assert_whole("home");
    stores.run("log compact jobs").expect(4);
    assert_eq!(stores.run("log show jobs --json").expect(4).json()["blocks"]["missing"], 3);
    // These options have no dry run, and must not ignore the request for one.
    for options in ["--replace a c", "--replace a c --accept-loss", "--adopt"] {
        stores.run(&format!("log repair jobs {options} --dry-run")).expect(2);
    }
    stores.run("log repair jobs").expect(4);
    assert!(stores.run("log repair jobs --replace a c").expect(0).stdout.contains("restored 3 copies"));
    assert_eq!(stores.run("log show jobs --json").expect(0).json()["blocks"]["missing"], 0);
    stores.rename("b", "lost-too");
    stores.assert_whole("home");
}

#[test]
fn unmounted_or_foreign_store_fails_each_command_that_needs_it() {
    let stores = Stores::with_log("--block-store a");
    stores.run("log create other --block-store b").expect(0);
    stores.rename("a", "aside");
    for is_foreign in [false, true] {
        if is_foreign {
            stores.rename("b", "a");
        }
        for command in [
            "read jobs",
            "compact jobs",
            "trim jobs --before end --dry-run",
            "trim jobs --before end --force",
            "repair jobs --cut",
            "delete jobs --dry-run",
            "delete jobs --force",
        ] {
            stores.run(&format!("log {command}")).expect_error(4, "cannot be used");
        }
    }
    stores.run("--store home snapshot create c").expect(4);
    stores.run("log repair jobs --replace a a").expect_error(2, "no other store has the block");
    stores.run("log repair jobs --replace a aside").expect(0);
    stores.assert_whole("home");
}

#[test]
fn log_continues_after_the_loss_of_its_only_block_store() {
    let stores = Stores::with_log("--block-store a");
    stores.rename("a", "lost");
    stores.run("log repair jobs --replace a b --accept-loss").expect(4);
    stores.run("log trim jobs --before 2 --force").expect(0);
    stores.run("log compact jobs").expect(0);
    assert_eq!(stores.run("log read jobs").expect(0).stdout, "3\n");
}

#[test]
fn snapshot_needs_no_block_store_for_its_restore() {
    let stores = Stores::with_log("--block-store a");
    stores.run("snapshot create b").expect(0);
    stores.rename("a", "lost");
    stores.run("--store c snapshot restore b").expect(0);
    stores.assert_whole("c");
}

#[test]
fn migrated_or_mirrored_log_deletes_blocks_only_after_adoption() {
    for commands in [&["migrate home b --offline"][..], &["mirror run mirror.toml", "mirror restore b c"]] {
        let stores = Stores::with_log("--block-store a");
        fs::write(stores.0.path().join("mirror.toml"), "store = { home = 'home', copies = ['c'] }").unwrap();
        commands.iter().for_each(|line| drop(stores.run(line).expect(0)));
        stores.assert_whole("b");
        assert!(stores.run("--store b log show jobs").expect(4).stderr.contains("--adopt"));
        for option in ["--dry-run", "--force"] {
            stores.run(&format!("--store b log delete jobs {option}")).expect_error(2, "--adopt");
        }
        stores.rename("home", "lost");
        stores.run("--store b log repair jobs --adopt").expect(0);
        stores.run("--store b log trim jobs --before 1 --force").expect(0);
    }
}

#[test]
fn deletion_in_a_copied_directory_keeps_the_blocks() {
    let stores = Stores::with_log("--block-store a");
    run(Command::new("cp").args(["-a", "home", "copy"]).current_dir(&stores.0)).expect(0);
    stores.assert_whole("copy");
    stores.run("--store copy log trim jobs --before 2 --force").expect(0);
    stores.run("--store copy log delete jobs --force").expect_error(2, "is a clone");
    stores.run("--store home adopt").expect(0);
    stores.assert_whole("home");
    // A directory that was renamed is still the original.
    stores.rename("home", "moved");
    stores.run("--store moved log delete jobs --force").expect(0);
}

#[test]
fn mistyped_secret_or_unencrypted_address_creates_no_log() {
    let stores = Stores::new();
    let create = |address: &str| stores.run(&format!("log create jobs --block-store {address}"));
    create("typo").expect_error(2, "no such directory");
    create("mem:").expect_error(2, "would lose");
    create("a --block-store ./a").expect_error(2, "already");
    create("a --copies 2").expect_error(2, "impossible");
    for url in ["postgres://me:hush@127.0.0.1:1/logs", "s3://logs?endpoint=http://me:hush@127.0.0.1:1"] {
        assert!(!create(url).expect_error(2, "stack file").stderr.contains("hush"));
    }
    fs::write(stores.0.path().join("key"), "a".repeat(64)).unwrap();
    fs::set_permissions(stores.0.path().join("key"), fs::Permissions::from_mode(0o600)).unwrap();
    let layer = "[[layer]]\nencrypt = { keys = [{ id = '1', file = 'key' }] }";
    fs::write(stores.0.path().join("secret.toml"), format!("store = 'home'\n{layer}")).unwrap();
    stores.run("--store secret.toml log create jobs --block-store a").expect_error(2, "encrypts");
    assert_eq!(stores.run("log show").expect(0).stdout, "");
}

#[test]
fn sample_is_read_repaired_and_continued() {
    let stores = Stores(tempfile::tempdir().unwrap());
    let sample = Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/samples/629f0e9/log-blocks.tar.gz");
    let mut tar = Command::new("tar");
    tar.args(["-x", "-z", "-p", "--xattrs", "--no-same-owner", "-f"]).arg(sample);
    run(tar.current_dir(&stores.0)).expect(0);
    stores.assert_whole("home");
    // The hash must choose the same stores as it did for the sample.
    assert_eq!(stores.run("log show jobs --json").expect(4).json()["blocks"]["missing"], 1);
    stores.run("log repair jobs").expect(0);
    assert_eq!(stores.run("log consume jobs --group sum --ttl 10m --count 1 -- cat").expect(0).stdout, "3");
    stores.run("log trim jobs --before 1").expect(0);
    stores.run("log compact jobs").expect(0);
    let offset = stores.run("get --unfenced _cluster/logs/jobs/0/groups/sum/offsets/0").expect(0).stdout;
    assert!(offset.contains(r#""offset":3,"attempts":0,"state":"3""#), "{offset}");
}
