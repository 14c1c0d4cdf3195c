//! Adoptions of clones and of older stores.

mod clones;
mod ids;

use crate::fixture::*;

/// Returns tiers in which `a` is cold and `recent` is hot.
fn used_tiers() -> (Site, Place) {
    let (site, app) = maintained(EAGER_TIERS, &[]);
    app.put("recent", "7");
    (site, app)
}

#[track_caller]
fn assert_works(tiers: &Place) {
    tiers.run_tiers().succeeds();
    assert_eq!([tiers.get("a"), tiers.get("recent")], ["1", "7"]);
}

#[test]
fn copied_store_is_a_clone_and_a_renamed_one_is_not() {
    let (site, app) = used_tiers();
    let renamed = site.rename("data", "renamed").app_in("renamed");
    assert_works(&renamed);
    site.copy("renamed", "data");
    assert_eq!(app.adopt().dry_run().succeeds().report().clones.len(), 1);
    app.adopt().succeeds();
    renamed.run_tiers().is_refused_as(Refusal::OldCopy);
    assert_works(&app);
}

#[test]
fn adopted_primary_locks_the_timer_of_the_old_disk_out() {
    let (site, app) = maintained(MIRROR, &[]);
    let moved = site.clone_app();
    moved.adopt().succeeds();
    moved.put("b", "2");
    app.maintain().fails();
    app.adopt().is_refused_as(Refusal::OldCopy);
    assert_eq!(site.at("replica").get("b"), "2");
    moved.maintain().succeeds();
}

#[test]
fn adopt_without_the_stack_file_is_refused() {
    let (site, _) = used_tiers();
    site.copy("data", "clone").at("clone").adopt().is_refused("name the stack file");
}

#[test]
fn old_store_of_a_migration_is_not_adopted() {
    let (_, app) = setup(SINGLE, &[]);
    app.put("a", "1").migrate("new").succeeds();
    app.adopt().is_refused("the old store");
}

#[test]
fn older_store_that_lacks_cold_values_is_recovered() {
    let (site, app) = used_tiers();
    let older = site.clone_app();
    app.put("a", "2");
    for _ in 0..3 {
        app.run_tiers().succeeds();
    }
    older.adopt_older().succeeds();
    older.check().finds("tiers", "1 cold value is missing");
    older.recover_tier().succeeds();
    assert_eq!(older.get("a"), "2");
}

#[test]
fn snapshots_from_before_a_move_are_deleted_on_request() {
    let (site, app) = saved(SINGLE, &[]);
    let last = app.save("backup").report();
    let moved = site.clone_app();
    moved.adopt().succeeds();
    moved.check_with("backup").finds("snapshots", "no snapshot of this store");
    let newest = moved.save("backup").report();
    moved.check_with("backup").passes();
    PruneSnapshots { with_older: true, ..site.at("backup").delete_snapshot(&last.id) }.succeeds();
    assert_eq!(Vec::from_iter(site.at("backup").snapshots().into_iter().map(|it| it.id)), [newest.id]);
}

#[test]
fn backup_from_before_an_adoption_is_accepted_on_request() {
    for store in [EAGER_TIERS, MIRROR] {
        let (site, app) = maintained(store, &[]);
        site.copy("data", "image");
        app.adopt().succeeds();
        site.rename("image", "data");
        app.maintain().fails().mentions("old copy");
        app.adopt_older().succeeds();
        app.maintain().succeeds();
        app.check().read().passes();
        assert_eq!(app.get("a"), "1");
    }
}

#[test]
fn store_without_keys_is_neither_adopted_nor_detached() {
    let (site, _) = maintained(MIRROR, &[]);
    let empty = site.at("empty");
    empty.init().adopt().is_refused("has no keys");
    empty.detach().is_refused("has no keys");
    site.app_in("empty").detach().is_refused("has no keys");
    assert!(empty.list("").is_empty());
}

#[test]
fn moved_mirror_over_a_route_is_adopted_with_its_replica() {
    // A replica has an origin if it was saved, or was a primary.
    for was_saved in [false, true] {
        let site = Site::new();
        site.stack("old/route.toml", ROUTE, &[]);
        if was_saved {
            let replica = site.at("old/replica");
            replica.put("a", "1").save("backup").succeeds();
            replica.delete("a").delete("_snapshots/source");
        }
        site.stack("old/app.toml", &MIRROR.replace("data", "route.toml"), &[])
            .put("a", "1")
            .maintain()
            .succeeds();
        let moved = site.copy("old", "new").remove("old").at("new/app.toml");
        moved.adopt().succeeds();
        moved.maintain().succeeds();
        moved.save("backup").succeeds();
        moved.check().passes();
    }
}

#[test]
fn whole_clone_with_a_namespace_over_partitions_is_adopted() {
    let site = Site::new();
    site.stack("live/cold.toml", PARTITIONS, &[NAMESPACE]);
    let live = site.stack("live/app.toml", "{ hot = <hot>, cold = <cold.toml> }", &[]);
    live.put("a", "1").maintain().succeeds();
    site.copy("live", "staging").at("staging/app.toml").adopt().succeeds();
    live.maintain().succeeds();
}

#[test]
fn commands_that_remove_need_adopt_first() {
    const ADVICE: &str = "leasehold adopt --skip-ids 0";
    let cloned = |store| {
        let (site, app) = maintained(store, &[]);
        app.save("backup").succeeds();
        (site.clone_app(), site)
    };
    let adopt = |clone: &Place| Adopt { skip_ids: KEEP_IDS, ..clone.adopt() }.succeeds();

    let (clone, _) = cloned(PARTITIONS);
    clone.move_partitions().dry_run().is_refused(ADVICE);
    adopt(&clone);
    clone.move_partitions().dry_run().succeeds();

    let (clone, site) = cloned(SINGLE);
    site.stack("route.toml", &ROUTE.replace("data", "clone"), &[]);
    clone.change_route("route.toml").is_refused(ADVICE);
    adopt(&clone);
    clone.change_route("route.toml").succeeds();

    let (clone, site) = cloned(IDLE_TIERS);
    site.app_in("new").move_tier_from("clone").is_refused(ADVICE);
    adopt(&clone);
    site.app_in("new").move_tier_from("clone").succeeds();
}

#[test]
fn refusal_after_a_late_old_timer_names_the_way_out() {
    let (site, old) = maintained(MIRROR, &[]);
    let moved = site.clone_app();
    old.maintain().succeeds();
    let error = Adopt { skip_ids: KEEP_IDS, ..moved.adopt() }.run().is_refused("adopt --accept-older");
    assert!(!error.message().contains("mirror run"), "{error}");
    moved.adopt_older().succeeds();
    moved.maintain().succeeds();
}
