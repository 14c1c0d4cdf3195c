//! Opens the sample of tiered stores, mirrors and repositories in the formats after preview 2.

use std::{path::Path, process::Command};

use tempfile::TempDir;

use crate::support::{Outcome, leasehold, run};

/// The unpacked sample.
struct Sample(TempDir);

impl Sample {
    fn unpack() -> Self {
        let archive = Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/samples/b5f4063/format-2.tar.gz");
        let directory = tempfile::tempdir().unwrap();
        let mut tar = Command::new("tar");
        tar.args(["-x", "-z", "-p", "--xattrs", "--no-same-owner", "-f"]).arg(archive);
        run(tar.current_dir(&directory)).expect(0);
        Self(directory)
    }

    #[track_caller]
    fn run(&self, arguments: &str) -> Outcome {
        run(leasehold(arguments.split(' ')).current_dir(&self.0)).expect(0)
    }
}

#[test]
fn tiered_store_is_read_and_continued() {
    let sample = Sample::unpack();
    let value = sample.run("--store tier.toml get a --json").json();
    assert_eq!(value["value"], "a\n".repeat(500));
    assert_eq!(value["attributes"]["owner"], "ada");
    assert_eq!(sample.run("tier status tier.toml --json").json()["last_pass"]["kept"], 1);

    sample.run(&format!("--store tier.toml put c {}", "c".repeat(1000)));
    let pass = sample.run("tier run tier.toml --json").json();
    assert_eq!(pass["moved"], 1);
    // The date decides whether the grace period of the old value of `b` has ended.
    assert_eq!(pass["kept"].as_u64().unwrap() + pass["deleted"].as_u64().unwrap(), 1);
    assert_eq!(sample.run("--store tier.toml get b").stdout, "small");
}

#[test]
fn kept_value_of_a_mirror_is_recovered() {
    let sample = Sample::unpack();
    assert_eq!(sample.run("mirror status mirror.toml --json").json()["complete"], true);
    let kept = sample.run("mirror kept mirror.toml --json").json();
    sample.run(&format!("mirror recover mirror.toml --id {}", kept["id"].as_str().unwrap()));
    sample.run("mirror run mirror.toml");
    assert_eq!(sample.run("--store fs:copy get a").stdout, "first");
    assert_eq!(sample.run("--store fs:copy get b").stdout, "second");
}

#[test]
fn complete_snapshot_is_restored_and_ids_continue() {
    let sample = Sample::unpack();
    let snapshots = sample.run("snapshot list fs:repository --json").json_lines();
    assert_eq!((&snapshots[0]["complete"], &snapshots[1]["complete"]), (&true.into(), &false.into()));
    assert_eq!(snapshots[1]["missing"]["foreign"], 1);
    assert_eq!(snapshots[0]["store_id"], "55507f26f3b0cd1a9e4eb2f0b603e479");
    sample.run("--store fs:new snapshot restore fs:repository --skip-ids 0");
    assert_eq!(sample.run("--store fs:new get a").stdout, "saved");
    assert_eq!(sample.run("--store fs:new ids allocate orders 1 --json").json()["start"], 100);

    for sequence in ["orders", "unknown"] {
        let range = sample.run(&format!("--store fs:restored ids allocate {sequence} 1 --json")).json();
        assert!(range["start"].as_u64().unwrap() > 1_000_000_000, "{range}");
    }
}
