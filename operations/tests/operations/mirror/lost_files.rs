//! A primary that has lost files, of which its replica has the last intact copy.

use leasehold_snapshots::KeepRule;

use crate::fixture::*;

/// Writes the messages 1 and 2 to segments, and 3 and 4 to slots.
fn fill_log(app: &Place) -> &Place {
    app.append(1..=1).compact().append(2..=2).compact().append(3..=3).append(4..=4)
}

fn mirrored_log(layers: &[&str]) -> (Site, Place) {
    let (site, app) = setup(MIRROR, layers);
    fill_log(&app).sync().succeeds();
    (site, app)
}

/// Returns a repository whose only snapshot uses data of a pruned one.
fn mirrored_repository(mirror: &str, layers: &[&str]) -> (Site, Place) {
    let (site, app) = setup(mirror, layers);
    app.init();
    for key in ["a", "b"] {
        site.at("source").put(key, &format!("value of {key}")).save("app.toml").succeeds();
    }
    app.keep_last(1).succeeds();
    app.sync().succeeds();
    (site, app)
}

#[test]
fn lost_messages_stay_in_the_replica_and_return() {
    for layers in [&[][..], &[NAMESPACE, ENCRYPT]] {
        for (folder, damage) in [
            ("/segments%/", Damage::Remove),
            ("/slots%/", Damage::Remove),
            ("/jobs%/", Damage::Remove),
            ("/jobs%/", Damage::Truncate(5)),
            ("/jobs%/", Damage::Zero),
        ] {
            let (site, app) = mirrored_log(layers);
            damage.apply(&site.files("data", folder));
            app.heal().dry_run().fails();
            app.sync_without_grace().fails().mentions("--heal");
            app.heal().succeeds();
            app.maintain().succeeds();
            assert_eq!(app.messages(), [1, 2, 3, 4], "{damage:?} in {folder}");
        }
    }
}

#[test]
fn lost_snapshot_data_stays_in_the_replica_and_returns() {
    let both = ["/data%/", "/index%/"];
    for layers in [&[][..], &[NAMESPACE, ENCRYPT]] {
        for (folders, damage) in
            [(&both[..1], Damage::Remove), (&both, Damage::Remove), (&both, Damage::Truncate(5))]
        {
            let (site, app) = mirrored_repository(MIRROR, layers);
            folders.iter().for_each(|folder| damage.apply(&site.files("data", folder)));
            app.sync_without_grace().fails().mentions("--heal");
            app.heal().succeeds();
            site.at("new").restore("app.toml").succeeds();
            assert_eq!(site.at("new").get("a"), "value of a");
        }
    }
}

#[test]
fn removals_that_a_replica_has_missed_are_synced() {
    let assert_synced = |(site, app): (Site, Place), remove: fn(&Site, &Place)| {
        site.without("replica", || remove(&site, &app));
        assert_ne!(app.sync().report().deleted, 0);
    };
    assert_synced(mirrored_log(&[]), |_, app| _ = app.compact());
    assert_synced(mirrored_log(&[]), |_, app| _ = app.delete_log().succeeds());
    assert_synced(mirrored_log(&[]), |site, app| {
        Damage::Remove.apply(&site.files("data", "/slots%/")[..1]);
        app.cut_log().fails();
    });
    assert_synced(mirrored_repository(MIRROR, &[]), |site, app| {
        Save { full: true, ..site.at("source").save("app.toml") }.succeeds();
        app.keep_last(1).succeeds();
    });
}

#[test]
fn messages_after_a_replaced_one_do_not_return() {
    for compacts in [false, true] {
        let (site, app) = mirrored_log(&[]);
        Damage::Remove.apply(&site.files("data", "/slots%/"));
        app.append(10..=10);
        if compacts {
            app.compact();
        }
        assert_eq!(app.heal().report().deleted, 1);
        assert_eq!(app.append(11..=11).messages(), [1, 2, 10, 11]);
    }
}

#[test]
fn lost_log_returns_from_the_newest_replica() {
    for old in ["one", "two"] {
        let (site, app) = setup(TWO_REPLICAS, &[]);
        app.append(0..=0).sync().succeeds();
        site.without(old, || fill_log(&app));
        Damage::Remove.apply(&site.files("data", "/jobs%/"));
        app.heal().succeeds();
        assert_eq!(app.messages(), [0, 1, 2, 3, 4]);
        app.compare().succeeds();
    }
}

#[test]
fn damaged_snapshot_that_a_rule_would_keep_is_not_pruned() {
    let (site, app) = setup(MIRROR, &[]);
    app.init();
    let first = site.at("source").put("a", "1").save("app.toml").report();
    app.sync().succeeds();
    Damage::Remove.apply(&site.files("data", "/data%/"));
    assert_eq!(app.verify_newest().fails().report().damaged.count(), 1);
    site.at("source").save("app.toml").succeeds();
    PruneSnapshots { rules: vec![(KeepRule::Yearly, 5)], ..app.keep_last(1) }.succeeds();
    app.heal().succeeds();
    app.verify_snapshot(&first.id).succeeds();
}

#[test]
fn lost_sequence_fails_the_sync_until_ids_are_raised() {
    let (site, app) = setup(MIRROR, &[]);
    app.init().allocate();
    app.sync().succeeds();
    Damage::Remove.apply(&site.files("data", "/ids%/"));
    app.sync().fails().mentions("ids can repeat");
    app.heal().fails();
    SyncMirrors { skip_ids: SkipIds { margin: Some(5) }, ..app.sync_older() }.succeeds();
    assert!(app.allocate() >= 15);
}

#[test]
fn lost_counter_with_a_slash_fails_the_sync() {
    let (site, app) = setup(MIRROR, &[]);
    app.put("_cluster/counters/a/b", "7").sync().succeeds();
    Damage::Remove.apply(&site.files("data", "/counters%/"));
    app.sync().fails().mentions("ids can repeat");
}

#[test]
fn lost_catalog_is_rebuilt_after_the_loss_is_accepted() {
    let (site, app) = mirrored_repository(MIRROR, &[]);
    site.remove("data/_snapshots%/catalog");
    app.sync().is_refused("has lost");
    app.sync_older().succeeds();
    app.repair_catalog().succeeds();
    app.maintain().succeeds();
    site.at("new").restore("replica").succeeds();
    assert_eq!(site.at("new").get("a"), "value of a");
}

#[test]
fn sync_removes_no_repository_that_its_primary_has_lost() {
    let (site, app) = mirrored_repository(MIRROR, &[]);
    site.remove("data/_snapshots%");
    app.sync().is_refused("has lost");
    site.at("replica").verify_newest().succeeds();
    app.sync_older().succeeds();
    app.maintain().succeeds();
}

#[test]
fn loss_can_be_accepted() {
    let (site, app) = mirrored_log(&[]);
    Damage::Remove.apply(&site.files("data", "/jobs%/"));
    app.sync_without_grace().fails().mentions("--heal");
    app.sync_older().succeeds();
    app.maintain().succeeds();
    assert!(app.trash().iter().any(|value| value.key.as_str() == LOG_SETTINGS));
}

#[test]
fn failed_replica_hides_no_outdated_primary() {
    let (site, app) = mirrored_repository(TWO_REPLICAS, &[]);
    site.copy("data", "image");
    app.maintain().succeeds();
    site.rename("image", "data");
    Damage::Overwrite(0).apply(&site.files("one", "_leasehold%/copy-of-"));
    app.keep_last(1).is_refused_as(Refusal::OldCopy);
}
