//! Stores and records that the command of a release has written.

use std::{fs, path::Path, process::Command};

use serde_json::Value;

use crate::support::{TestStore, run, site::Site};

#[test]
fn last_run_of_once_per_still_counts() {
    let store = TestStore::missing();
    let archive = concat!(env!("CARGO_MANIFEST_DIR"), "/../tests/samples/bc13b7e/once-per.tar.gz");
    // With `-m`, the record looks as if it was just written.
    let mut tar = Command::new("tar");
    tar.args(["-x", "-z", "-m", "--no-same-owner", "-f", archive]);
    assert!(tar.current_dir(store.path().parent().unwrap()).status().unwrap().success());

    let run = |period| store.run(["lock", "--once-per", period, "nightly", "--", "sh", "-c", "exit 7"]);
    run("100years").expect(0);
    run("1ms").expect(7);
}

#[test]
fn everyday_stores_continue() {
    for site in samples("stores") {
        site.run("--store fs:restored snapshot restore fs:repository").expect(0);
        assert_eq!(site.run("--store fs:restored get counter").expect(0).stdout, "42");
        assert_eq!(site.run("--store atomic.toml get to").expect(0).stdout, "2");
        site.run("--store fs:atomic get app/to").expect_error(2, "layer Atomic");
        site.run("--store atomic.toml transact --if-equal from 1 --put from 0 --put to 3").expect(0);
        for stack in ["plain", "layers", "atomic", "tier", "mirror", "routes", "partitions"] {
            continue_store(&site, stack);
        }
    }
}

#[test]
fn adopted_clone_continues() {
    for site in samples("changed-stores") {
        // Unpacking has made a clone again.
        site.run("adopt adopted.toml --skip-ids 0").expect(0);
        continue_changed_store(&site, "adopted.toml", "fs:adopted-repository");
        site.run("check adopted.toml --repository fs:adopted-repository --read").expect(0);
        assert_eq!(site.run("--store fs:copy get before").expect(0).stdout, large_value());
    }
}

#[test]
fn store_with_rotated_key_continues() {
    for site in samples("changed-stores") {
        assert_eq!(site.run("--store rotated.toml get small").expect(0).stdout, "rotated");
        // This snapshot was saved with the old key, whose file was deleted.
        let oldest = &snapshot_ids(&site, "rotated-repository.toml")[0];
        site.run(&format!("snapshot verify rotated-repository.toml {oldest} --read")).expect(0);
        continue_changed_store(&site, "rotated.toml", "rotated-repository.toml");
    }
}

#[test]
fn repository_of_two_stores_continues() {
    for site in samples("changed-stores") {
        let ids = snapshot_ids(&site, "fs:shared-repository");
        assert_eq!(ids.len(), 4);
        for (id, name) in ids.iter().zip(["first", "first", "second", "second"]) {
            site.run(&format!("--store fs:{id} snapshot restore fs:shared-repository {id}")).expect(0);
            assert_eq!(site.run(&format!("--store fs:{id} get name")).expect(0).stdout, name);
            assert_eq!(site.run(&format!("--store fs:{id} get before")).expect(0).stdout, large_value());
        }
        for store in ["fs:first", "fs:second"] {
            continue_changed_store(&site, store, "fs:shared-repository");
        }
    }
}

#[test]
fn scaling_of_a_log_is_kept() {
    for site in samples("settings") {
        let run = |arguments: &str| site.run(&format!("--store fs:scaled {arguments}"));
        let status = run("log show jobs --json").expect(0).json();
        assert_eq!(status["scaling"]["max_partitions"], 4);
        assert_eq!(status["partitions"].as_array().unwrap().len(), 3);
        assert_eq!(run("log read jobs").expect(0).stdout, large_value() + "1001\n");
        assert_eq!(run("log consume jobs --group workers --count 2 -- cat").expect(0).stdout, "23");
        run("maintain").expect(0);
    }
}

#[test]
fn write_that_waited_for_one_replica_is_kept() {
    for site in samples("settings") {
        site.run("init fs:new").expect(0);
        site.run("mirror restore fs:new fs:b fs:c").expect(0);
        assert_eq!(site.run("--store fs:new get small").expect(0).stdout, "text");
        site.run("--store fs:new get deleted").expect(1);
        site.run("adopt quorum.toml --skip-ids 0").expect(0);
        site.run("--store quorum.toml put later text").expect(0);
    }
}

#[test]
fn each_snapshot_of_a_store_and_its_clone_is_kept() {
    for site in samples("settings") {
        let ids = snapshot_ids(&site, "fs:repository");
        assert_eq!(ids.len(), 5);
        for (id, name) in ids[1..].iter().zip(["clone", "original", "clone", "original"]) {
            site.run(&format!("--store fs:{id} snapshot restore fs:repository {id}")).expect(0);
            assert_eq!(site.run(&format!("--store fs:{id} get name")).expect(0).stdout, name);
            assert_eq!(site.run(&format!("--store fs:{id} get before")).expect(0).stdout, large_value());
        }
        site.run("--store fs:clone snapshot create fs:repository").expect(0);
    }
}

/// Unpacks the sample `name` of each release for which `scripts/record-release` has written one.
fn samples(name: &str) -> Vec<Site> {
    let folders = fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/samples")).unwrap();
    let archives = folders.map(|folder| folder.unwrap().path().join(format!("{name}.tar.gz")));
    let unpack = |archive| {
        let site = Site::new();
        let mut tar = Command::new("tar");
        tar.args(["-x", "-z", "-p", "--xattrs", "--no-same-owner", "-f"]).arg(archive);
        run(tar.current_dir(site.path(""))).expect(0);
        site
    };
    let sites: Vec<_> = archives.filter(|archive| archive.exists()).map(unpack).collect();
    assert!(!sites.is_empty());
    sites
}

fn large_value() -> String {
    (1..=1000).map(|number| format!("{number}\n")).collect()
}

/// Returns the ids of all snapshots, the oldest first.
fn snapshot_ids(site: &Site, repository: &str) -> Vec<String> {
    let list = site.run(&format!("snapshot list {repository} --json")).expect(0).stdout;
    let id = |line| serde_json::from_str::<Value>(line).unwrap()["id"].as_str().unwrap().to_owned();
    list.lines().map(id).collect()
}

fn continue_changed_store(site: &Site, store: &str, repository: &str) {
    let run = |arguments: &str| site.run(&format!("--store {store} {arguments}"));
    for key in ["before", "after"] {
        assert_eq!(run(&format!("get {key}")).expect(0).stdout, large_value(), "{store}");
    }
    assert_eq!(run("incr counter").expect(0).stdout, "43\n", "{store}");
    assert_eq!(run("ids allocate orders 1 --json").expect(0).json()["start"], 100, "{store}");
    run("lock -n job -- true").expect(0);
    run("maintain").expect(0);
    run(&format!("snapshot create {repository}")).expect(0);
}

fn continue_store(site: &Site, stack: &str) {
    let run = |arguments: &str| site.run(&format!("--store {stack}.toml {arguments}"));
    assert_eq!(run("get large").expect(0).stdout, large_value(), "{stack}");
    run("get deleted").expect(1);
    if stack != "atomic" {
        assert_eq!(run("stat owned --json").expect(0).json()["attributes"]["owner"], "ada", "{stack}");
    }
    assert_eq!(run("incr counter").expect(0).stdout, "43\n", "{stack}");
    assert_eq!(run("ids allocate orders 1 --json").expect(0).json()["start"], 100, "{stack}");
    run("lock -n job -- true").expect(0);
    let jobs = run("log consume jobs --group workers --count 3 -- cat").expect(0).stdout;
    assert_eq!(jobs.replace('\n', ""), "345", "{stack}");
}
