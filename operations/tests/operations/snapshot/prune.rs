//! Which snapshots a prune keeps and a restore uses after a store was cloned or restored.

use crate::fixture::*;

/// Returns the number of values in each snapshot.
fn sizes(site: &Site) -> Vec<u64> {
    site.at("backup").snapshots().iter().map(|snapshot| snapshot.values).collect()
}

/// Returns the value of `a` in each snapshot.
fn saved_values(site: &Site) -> Vec<String> {
    let read = |id: String| {
        let new = site.at(&id);
        RestoreSnapshot { snapshot: Some(id), ..new.restore("backup") }.succeeds();
        new.get("a")
    };
    site.at("backup").snapshots().into_iter().map(|snapshot| read(snapshot.id)).collect()
}

#[track_caller]
fn save_and_prune(store: &Place, keep: usize) {
    store.save("backup").succeeds();
    store.prune("backup", keep).succeeds();
}

/// Saves `directory` under the name `app`, without write access. Returns the stack of that job.
#[track_caller]
fn save_read_only(site: &Site, directory: &str) -> Place {
    let job = site.stack(&format!("{directory}-job.toml"), &format!("<{directory}>"), &[READ_ONLY]);
    Save { name: Some("app".into()), ..job.save("backup") }.succeeds();
    job
}

#[test]
fn staging_prunes_no_snapshot_of_production() {
    let stagings: [fn(&Site); 3] = [
        |site| _ = site.app_in("new").restore("backup").succeeds(),
        |site| {
            site.clone_app().detach().succeeds();
            site.stack("new.toml", &MIRROR.replace("data", "clone"), &[ENCRYPT]).init();
        },
        |site| {
            site.clone_app().detach().succeeds();
            site.at("clone").migrate("new").succeeds();
            site.app_in("new");
        },
    ];
    for create in stagings {
        let (site, app) = saved(SINGLE, &[ENCRYPT]);
        app.save("backup").succeeds();
        create(&site);
        let staging = site.at("new.toml");
        let own = [(); 2].map(|()| staging.save("backup").report().id);
        let report = staging.prune("backup", 1).report().report;
        assert_eq!((&report.deleted[..], report.remaining), (&own[..1], 3));
    }
}

#[test]
fn derived_store_replaces_no_snapshot_of_the_original() {
    let assert_kept = |store, derived, derive: fn(&Site)| {
        let (site, app) = saved(store, &[]);
        app.maintain().succeeds();
        let derived = site.copy("data", "clone").stack("derived.toml", derived, &[]);
        derive(&site);
        derived.init().save("backup").succeeds();
        site.at("backup").keep_last(1).succeeds();
        app.check_with("backup").passes();
    };
    assert_kept(EAGER_TIERS, "<new>", |site| _ = site.at("new").recover_from_cold("cold").succeeds());
    assert_kept(MIRROR, "<new>", |site| _ = site.at("new").restore_from_replica("replica").succeeds());
    assert_kept(MIRROR, "<new>", |site| {
        site.at("new").restore_from_replica("replica").succeeds();
        site.at("new").detach().succeeds();
    });
    assert_kept(MIRROR, "<new>", |site| {
        site.at("new").restore_from_replica("replica").succeeds();
        site.at("new").adopt().succeeds();
    });
    assert_kept(SINGLE, "<new>", |site| _ = site.at("clone").migrate("new").succeeds());
    assert_kept(SINGLE, "{ hot = <clone>, cold = <new> }", |site| _ = site.at("clone").detach().succeeds());
}

#[test]
fn series_from_before_a_move_stays_until_it_is_deleted() {
    let (site, app) = saved(SINGLE, &[]);
    let old = site.at("backup").snapshots().remove(0).id;
    site.copy("data", "clone").rename("clone", "data");
    save_and_prune(app.put("a", "2"), 1);
    Adopt { skip_ids: KEEP_IDS, ..app.adopt() }.succeeds();
    app.put("a", "3").save("backup").succeeds();
    app.prune("backup", 1).succeeds().mentions(&format!("{old} --with-older"));
    assert_eq!(saved_values(&site), ["1", "3"]);
    site.at("new").restore("backup").succeeds();
    assert_eq!(site.at("new").get("a"), "3");
    PruneSnapshots { with_older: true, ..site.at("backup").delete_snapshot(&old) }.succeeds();
    app.prune("backup", 1).succeeds().never_mentions("series");
}

#[test]
fn staging_from_the_same_disk_prunes_nothing_of_production() {
    let (site, _) = saved(SINGLE, &[]);
    let [production, staging] = ["production", "staging"].map(|name| site.copy("data", name).at(name));
    for store in [&production, &production, &staging, &staging] {
        store.save("backup").succeeds();
    }
    assert_eq!(staging.prune("backup", 1).report().report.remaining, 4);
}

#[test]
fn restore_into_the_old_disk_passes_over_no_snapshot() {
    let (site, old) = saved(SINGLE, &[]);
    let moved = site.clone_app();
    moved.adopt().succeeds();
    let newest = moved.put("a", "2").save("backup").report().id;
    site.remove("clone");
    RestoreSnapshot { replace: true, ..old.restore("backup") }.is_refused(&newest);
}

#[test]
fn copies_for_each_run_are_pruned_by_name() {
    let (site, app) = saved(SINGLE, &[]);
    let production = site.copy("data", "production").at("production");
    for run in 0..4 {
        production.save("backup").succeeds();
        // The old directory stays, so that no inode is reused.
        site.rename("data", &format!("run-{run}")).copy(&format!("run-{run}"), "data");
        let pruned = app.prune("backup", 1).succeeds();
        assert!(
            (if run > 0 { pruned.mentions("--by-name --name") } else { pruned })
                .report()
                .report
                .deleted
                .is_empty()
        );
        PruneSnapshots { by_name: true, ..app.prune("backup", 1) }.succeeds();
        app.put("a", &format!("run {run}")).save("backup").succeeds();
    }
    assert_eq!(saved_values(&site), ["1", "1", "1", "run 2", "1", "run 3"]);
}

#[test]
fn name_limits_each_command_to_its_series() {
    let (site, app) = setup(SINGLE, &[]);
    site.at("backup").init();
    let name = |name: &str| Some(name.to_owned());
    for (store, own) in
        [(&app, "app"), (&site.at("other"), "other"), (&app, "app"), (&site.at("other"), "other")]
    {
        Save { name: name(own), ..store.put("a", own).save("backup") }.succeeds();
    }
    PruneSnapshots { name: name("app"), ..site.at("backup").keep_last(1) }.succeeds();
    assert_eq!(saved_values(&site), ["other", "app", "other"]);
    RestoreSnapshot { name: name("app"), ..site.at("new").restore("backup") }.succeeds();
    assert_eq!(site.at("new").get("a"), "app");
    RestoreSnapshot { name: name("other"), replace: true, ..app.restore("backup") }
        .is_refused("of this store");
    assert_eq!(
        VerifySnapshots { name: name("app"), ..site.at("backup").verify_newest() }.succeeds().reports.len(),
        1
    );
    app.check_with("backup").source_name("app").passes();
    app.check_with("backup").source_name("other").finds("snapshots", "no snapshot of this store");
}

#[test]
fn store_and_clone_in_use_are_pruned_separately() {
    let (site, app) = saved(SINGLE, &[]);
    let clone = site.clone_app();
    for value in ["clone1", "data1", "data2", "clone2", "clone3", "clone4"] {
        let store = if value.starts_with("clone") { &clone } else { &app };
        save_and_prune(store.put("a", value), 2);
    }
    assert_eq!(saved_values(&site), ["data1", "data2", "clone3", "clone4"]);
    let verify = VerifySnapshots { url: Some(site.url("lost")), ..site.at("backup").verify_newest() };
    assert_eq!(verify.succeeds().reports.len(), 2);
    site.at("new").restore("backup").is_refused("several stores");
    app.put("a", "data3").save("backup").succeeds();
    clone.save("backup").succeeds();
    site.remove("data");
    app.restore("backup").is_refused("several stores");
}

#[test]
fn moved_store_restores_its_own_after_a_late_old_timer() {
    let (site, old) = saved(SINGLE, &[]);
    let moved = site.clone_app();
    save_and_prune(moved.put("a", "2"), 2);
    let stale = old.save("backup").report();
    site.remove("data");
    for value in ["3", "4"] {
        save_and_prune(moved.put("a", value), 2);
    }
    moved.check_with("backup").passes();
    RestoreSnapshot { replace: true, ..moved.put("a", "mistake").restore("backup") }.succeeds();
    assert_eq!(moved.get("a"), "4");
    site.at("new").restore("backup").is_refused(&format!("{} of {} from ", stale.id, stale.source));
    moved.adopt().succeeds();
    moved.save("backup").succeeds();
    site.at("new").restore("backup").succeeds();
    assert_eq!(site.at("new").get("a"), "4");
}

#[test]
fn moved_store_and_its_staging_have_their_own_series() {
    let (site, app) = saved(SINGLE, &[]);
    site.copy("data", "moved").rename("moved", "data");
    for value in ["data1", "data2"] {
        save_and_prune(app.put("a", value), 2);
    }
    let staging = site.clone_app();
    save_and_prune(staging.put("a", "clone1"), 1);
    save_and_prune(app.put("a", "data3"), 3);
    for value in ["clone2", "clone3"] {
        save_and_prune(staging.put("a", value), 1);
    }
    assert_eq!(saved_values(&site), ["1", "data1", "data2", "data3", "clone3"]);
    let own = site.at("backup").snapshots().remove(3).id;
    assert!(format!("{:?}", app.check_with("backup").passes()).contains(&own));
    app.restore("backup").is_refused(&own);
    site.at("new").restore("backup").is_refused("several stores");
}

#[test]
fn restore_that_skips_no_ids_prunes_only_its_own() {
    let (site, app) = saved(SINGLE, &[]);
    app.save("backup").succeeds();
    RestoreSnapshot { skip_ids: KEEP_IDS, ..site.at("staging").restore("backup") }.succeeds();
    save_and_prune(site.at("staging").put("b", "1"), 1);
    assert_eq!(sizes(&site), [1, 1, 2]);
}

#[test]
fn recovered_primary_has_new_snapshots_also_by_its_url() {
    let (site, app) = setup(MIRROR, &[]);
    app.put("a", "1").put("b", "1");
    site.at("data").save("backup").succeeds();
    app.maintain().succeeds();
    site.remove("data").remove("replica/b");
    RestoreMirror { allow_incomplete: true, ..app.restore_mirror() }.succeeds();
    save_and_prune(&site.at("data"), 1);
    assert_eq!(sizes(&site), [2, 1]);
}

#[test]
fn read_only_job_takes_no_write_or_delete_for_a_rollback() {
    let (site, app) = maintained(SINGLE, &[]);
    let job = |app: &Place| {
        save_read_only(&site, "data");
        app.prune("backup", 1).succeeds();
    };
    job(app.put("b", "1"));
    job(app.put("a", "2").put("c", "1"));
    job(app.put("a", "1").delete("c"));
    assert_eq!(sizes(&site), [2]);
}

#[test]
fn clone_with_the_same_name_prunes_no_read_only_original() {
    let (site, app) = setup(SINGLE, &[]);
    site.at("first").init();
    app.put("a", "1").save("first").succeeds();
    site.copy("data", "clone");
    let original = save_read_only(&site, "data");
    save_read_only(&site, "clone").prune("backup", 1).succeeds();
    original.check_with("backup").source_name("app").passes();
}

#[test]
fn read_only_job_keeps_a_descendant_with_its_name_apart() {
    let descendants: [fn(&Site); 3] = [
        |site| _ = site.clone_app(),
        |site| _ = site.clone_app().detach().succeeds(),
        |site| _ = site.at("clone").restore("backup").succeeds(),
    ];
    for descend in descendants {
        let (site, _) = maintained(SINGLE, &[]);
        let job = save_read_only(&site, "data");
        descend(&site);
        save_read_only(&site, "clone");
        assert_eq!(job.prune("backup", 1).report().report.remaining, 2);
        site.at("new").restore("backup").is_refused("several stores");
    }
}

#[test]
fn check_counts_no_snapshot_of_a_detached_clone() {
    let (site, app) = maintained(SINGLE, &[]);
    site.clone_app().detach().succeeds();
    save_read_only(&site, "clone").check_with("backup").source_name("app").passes();
    app.check_with("backup").source_name("app").finds("snapshots", "no snapshot of this store");
}

#[test]
fn clone_of_an_unsaved_store_keeps_its_newest_snapshot() {
    let (site, _) = maintained(SINGLE, &[]);
    let clone = site.clone_app();
    for value in ["2", "3", "4"] {
        clone.put("a", value).save("backup").succeeds();
    }
    clone.prune("backup", 1).succeeds();
    site.at("new").restore("backup").succeeds();
    assert_eq!(site.at("new").get("a"), "4");
}

#[test]
fn restore_asks_after_a_snapshot_of_staging() {
    let (site, app) = saved(SINGLE, &[]);
    let (own, staging) = (site.at("backup").snapshots().remove(0).id, site.clone_app());
    staging.check_with("backup").finds("snapshots", "no snapshot of this store");
    let newer = staging.put("a", "staging").save("backup").report().id;
    for id in [&own, &newer] {
        site.at("new").restore("backup").is_refused(id);
        RestoreSnapshot { replace: true, ..app.restore("backup") }.is_refused(id);
    }
    assert!(format!("{:?}", app.check_with("backup").passes()).contains(&format!(") of {own}")));
    app.put("a", "2").save("backup").succeeds();
    RestoreSnapshot { replace: true, ..app.put("a", "mistake").restore("backup") }.succeeds();
    assert_eq!(app.get("a"), "2");
}

#[test]
fn third_store_lists_the_moved_production() {
    let (site, app) = saved(SINGLE, &[]);
    site.copy("data", "moved").rename("moved", "data");
    app.save("backup").succeeds();
    site.clone_app().save("backup").succeeds();
    let production = app.save("backup").report().id;
    site.remove("clone").clone_app().save("backup").succeeds();
    site.at("new").restore("backup").is_refused(&production);
}

#[test]
fn prune_through_an_unmounted_store_keeps_all() {
    let (site, app) = saved(SINGLE, &[]);
    app.save("backup").succeeds();
    site.without("data", || app.prune("backup", 1).run().mentions("no snapshot was deleted"));
    assert_eq!(sizes(&site).len(), 2);
}

#[cfg(target_os = "linux")]
#[test]
fn prune_frees_a_full_repository() {
    use std::io::Write;

    let Some(disk) = leasehold_testkit::Mounted::ext4(4096) else { return };
    let (site, app) = setup(SINGLE, &[]);
    std::os::unix::fs::symlink(disk.path().join("repository"), site.path("small")).unwrap();
    std::fs::create_dir(disk.path().join("repository")).unwrap();
    site.at("small").init();
    for value in [large(), large() + "!"] {
        app.put("a", &value).save("small").succeeds();
    }
    let mut filler = std::fs::File::create(disk.path().join("filler")).unwrap();
    while filler.write_all(&[0; 4096]).and_then(|()| filler.sync_data()).is_ok() {}
    app.save("small").fails();
    let pruned = app.prune("small", 1).report();
    assert_eq!((pruned.report.deleted.len(), pruned.unfinished.len()), (1, 0));
}

#[test]
fn snapshots_of_read_only_copies_are_one_series() {
    let (site, _) = saved(SINGLE, &[]);
    site.at("nightly").init();
    for _ in 0..2 {
        let job = site.copy("data", "copy").stack("job.toml", "<copy>", &[READ_ONLY]);
        Save { name: Some("app".into()), ..job.save("nightly") }.succeeds();
        let prune = PruneSnapshots { name: Some("app".into()), ..job.prune("nightly", 1) };
        assert_eq!(prune.report().report.remaining, 1);
        site.remove("copy");
    }
}

#[test]
fn restore_combines_empty_stores_that_exist() {
    let (site, _) = saved(SINGLE, &[]);
    site.at("hot").init();
    site.at("cold").init();
    let new = site.stack("new.toml", "{ hot = <hot>, cold = <cold> }", &[]);
    new.restore("backup").succeeds();
    assert_eq!(new.get("a"), "1");
}
