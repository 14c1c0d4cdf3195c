//! Stores and records that the command of a release has written.

use std::{fs, path::Path, process::Command};

use crate::{
    site::Site,
    support::{TestStore, run},
};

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

/// Opens the stores that `scripts/record-release` has written for each release.
#[test]
fn everyday_stores_continue() {
    let samples = fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/samples")).unwrap();
    let archives = samples.map(|folder| folder.unwrap().path().join("stores.tar.gz"));
    let archives: Vec<_> = archives.filter(|archive| archive.exists()).collect();
    assert!(!archives.is_empty());
    for archive in archives {
        let site = Site::new();
        let mut tar = Command::new("tar");
        tar.args(["-x", "-z", "-p", "--xattrs", "--no-same-owner", "-f"]).arg(archive);
        run(tar.current_dir(site.path(""))).expect(0);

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

fn continue_store(site: &Site, stack: &str) {
    let run = |arguments: &str| site.run(&format!("--store {stack}.toml {arguments}"));
    let large: String = (1..=1000).map(|number| format!("{number}\n")).collect();
    assert_eq!(run("get large").expect(0).stdout, large, "{stack}");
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
