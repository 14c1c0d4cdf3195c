//! Jobs remove no more if one file or folder of their stores cannot be read.

use std::{fs, os::unix::fs::PermissionsExt, path::PathBuf};

use leasehold_conformance::Effort;
use leasehold_testkit::effort;
use rustix::thread::{CapabilitySet, capabilities, set_capabilities};
use walkdir::WalkDir;

use crate::fixture::*;

/// The stores that the original has used, too.
const SHARED: [&str; 3] = ["backup", "cold", "replica"];

/// Returns a mirror of tiers with snapshots, and with values that its jobs would remove.
fn original() -> (Site, Place) {
    let (site, app) = setup("{ home = <tiers.toml>, copies = [<replica>] }", &[]);
    site.stack("tiers.toml", EAGER_TIERS, &[]);
    app.put("a", "1").put("b", "1").maintain().succeeds();
    for _ in 0..3 {
        app.save("backup").succeeds();
    }
    (site, app)
}

fn with_garbage((site, app): (Site, Place)) -> (Site, Place) {
    app.save("backup").succeeds();
    app.delete("a").save("backup").succeeds();
    (site, app)
}

fn clone() -> (Site, Place) {
    let (site, _) = original();
    site.copy("data", "clone").stack("clone-tiers.toml", &EAGER_TIERS.replace("data", "clone"), &[]);
    let clone = site.stack("clone.toml", "{ home = <clone-tiers.toml>, copies = [<replica>] }", &[]);
    (site, clone)
}

fn restored() -> (Site, Place) {
    let (site, _) = original();
    let new = site.at("new");
    new.restore("backup").succeeds();
    (site, new)
}

/// Runs `work` while `path` cannot be read. The threads that it starts inherit that limit.
fn while_unreadable(path: &PathBuf, work: impl FnOnce()) {
    let (all, mode) = (capabilities(None).unwrap(), fs::metadata(path).unwrap().permissions());
    let mut limited = all;
    limited.effective -= CapabilitySet::DAC_OVERRIDE | CapabilitySet::DAC_READ_SEARCH;
    // A folder can still be searched, so that only its list fails.
    fs::set_permissions(path, fs::Permissions::from_mode(mode.mode() & !0o444)).unwrap();
    set_capabilities(None, limited).unwrap();
    work();
    set_capabilities(None, all).unwrap();
    // The job may have deleted the file.
    let _ = fs::set_permissions(path, mode);
}

/// Returns the files and folders of the stores, in an order that is the same for each site.
fn paths(site: &Site) -> Vec<PathBuf> {
    let stores = ["data", "clone", "new"].iter().chain(&SHARED).map(|name| site.path(name));
    let entries = stores.flat_map(|store| WalkDir::new(store).sort_by_file_name()).flatten();
    let is_internal = |path: &PathBuf| path.components().any(|part| part.as_os_str() == ".leasehold");
    entries.map(|entry| entry.into_path()).filter(|path| !is_internal(path)).collect()
}

/// Returns the number of snapshots, of cold values, and of the values in the replica or its trash.
fn remaining(site: &Site) -> [usize; 3] {
    let values = |name| {
        let files = WalkDir::new(site.path(name)).into_iter().flatten().filter(|it| it.path().is_file());
        let is_value = |content: Vec<u8>| content == b"1";
        files.filter(|file| fs::read(file.path()).is_ok_and(is_value)).count()
    };
    [site.at("backup").snapshots().len(), values("cold"), values("replica")]
}

fn run_jobs(store: &Place) {
    store.prune("backup", 1).run();
    store.run_tiers().run();
    store.sync_without_grace().run();
    store.maintain().without_grace().run();
}

fn assert_no_more_removed(create: fn() -> (Site, Place), has_removals: bool) {
    let (site, store) = with_garbage(create());
    let (before, count) = (remaining(&site), paths(&site).len());
    run_jobs(&store);
    let healthy = remaining(&site);
    assert!(
        healthy[0] < before[0] && (healthy[1] < before[1]) == has_removals,
        "{before:?}, then {healthy:?}"
    );
    let step = count / Effort::Light.rounds(count);
    for index in effort::cells(0..count, |index, _| index % step == 0) {
        let (site, store) = with_garbage(create());
        let Some(path) = paths(&site).into_iter().nth(index) else { continue };
        while_unreadable(&path, || run_jobs(&store));
        let left = remaining(&site);
        assert!(
            left.iter().zip(healthy).all(|(left, least)| *left >= least),
            "{path:?}: {left:?}, not {healthy:?}"
        );
    }
}

#[test]
fn original_removes_no_more_if_a_read_fails() {
    assert_no_more_removed(original, true);
}

#[test]
fn clone_removes_no_more_if_a_read_fails() {
    assert_no_more_removed(clone, false);
}

#[test]
fn restored_store_removes_no_more_if_a_read_fails() {
    assert_no_more_removed(restored, false);
}
