//! Damage in one store of a mirror never replaces an intact value unnoticed.

use leasehold_operations::mirror::trash::TrashReport;

use crate::fixture::*;

/// The orders of layers above a mirror that detect damage.
const LAYERS: [[&str; 2]; 3] = [[VERIFY, NAMESPACE], [ENCRYPT, NAMESPACE], [NAMESPACE, ENCRYPT]];

/// Returns a mirror in which the large value `value` has `damage` in each of `stores`.
fn damaged(mirror: &str, layers: &[&str], damage: Damage, stores: &[&str]) -> (Site, Place) {
    let (site, app) = setup(mirror, layers);
    app.put("value", &large()).maintain().succeeds();
    for store in stores {
        damage.apply(&site.files(store, "/value"));
    }
    (site, app)
}

#[track_caller]
fn assert_intact(site: &Site, layers: &[&str], stores: &[&str]) {
    for store in stores {
        assert!(site.stack("alone.toml", &format!("<{store}>"), layers).get("value") == large(), "{store}");
    }
}

#[test]
fn restore_and_heal_follow_checksums_or_the_majority() {
    for (mirror, layer) in
        [(TWO_REPLICAS, COMPRESS), ("{ home = <data>, copies = [<one>, <two>, <three>] }", "")]
    {
        let (site, app) = damaged(mirror, &[layer], Damage::Rot(200), &["one"]);
        site.remove("data");
        app.restore_mirror().succeeds();
        assert_eq!(app.get("value"), large());
        app.compare_contents().succeeds();
    }
    for (mirror, layer, store) in
        [(MIRROR, COMPRESS, "data"), (TWO_REPLICAS, "", "data"), (TWO_REPLICAS, "", "one")]
    {
        let (_, app) = damaged(mirror, &[layer], Damage::Rot(200), &[store]);
        app.heal().succeeds();
        assert_eq!(app.get("value"), large());
        app.compare_contents().succeeds();
    }
}

#[test]
fn restore_without_a_majority_needs_a_choice() {
    let (site, app) = damaged(TWO_REPLICAS, &[], Damage::Rot(200), &["one"]);
    site.remove("data");
    app.restore_mirror().is_refused("intact one first");
    site.stack("app.toml", "{ home = <data>, copies = [<two>, <one>] }", &[]);
    RestoreMirror { allow_incomplete: true, ..app.restore_mirror() }.succeeds();
    assert_eq!(app.get("value"), large());
}

#[test]
fn emptied_file_is_not_replicated() {
    let (site, app) = damaged(MIRROR, &[VERIFY], Damage::Truncate(0), &["data"]);
    assert_eq!(app.sync().fails().report().failed, 1);
    assert_intact(&site, &[VERIFY], &["replica"]);
    app.put("value", "").sync().succeeds();
}

#[test]
fn damaged_value_in_the_trash_replaces_no_intact_one() {
    let (_, app) = damaged(MIRROR, &[VERIFY], Damage::Rot(200), &["replica"]);
    assert_eq!(app.heal().report().healed, 1);
    let reports = app.recover_trash().fails().reports;
    assert!(matches!(reports[..], [TrashReport::Damaged(_), TrashReport::Ended { recovered: 0, .. }]));
    assert_eq!(app.get("value"), large());
}

#[test]
fn heal_follows_the_checksums_of_logs_and_snapshots() {
    for store in ["data", "replica"] {
        let damage_and_heal = |site: &Site, app: &Place, folder: &str| {
            app.sync().succeeds();
            let mut files = site.files(store, folder);
            files.retain(|file| file.metadata().unwrap().len() > 512);
            Damage::Rot(-20).apply(&files[..1]);
            assert_eq!(app.compare_contents().fails().report().different, 1);
            app.heal().succeeds();
            app.compare_contents().succeeds();
        };
        for folder in ["/slots%/", "/segments%/"] {
            let (site, app) = maintained(MIRROR, &[NAMESPACE]);
            app.append(1..=1000).append(1001..=2000);
            if folder == "/segments%/" {
                app.compact();
            }
            damage_and_heal(&site, &app, folder);
            assert_eq!(app.messages(), Vec::from_iter(1..=2000));
        }
        for (folder, value) in [("/data%/", large()), ("/index%/", large()), ("/data%/", "\0".repeat(5000))] {
            let (site, app) = maintained(MIRROR, &[NAMESPACE]);
            site.at("source").put("a", &value).put("b", &value).put("c", &value).save("app.toml").succeeds();
            damage_and_heal(&site, &app, folder);
            assert_eq!(app.verify_newest().report().snapshot.values, 3);
        }
    }
}

#[test]
fn heal_of_a_record_can_be_undone() {
    let (site, app) = maintained(MIRROR, &[]);
    app.append(1..=3).maintain().succeeds();
    Damage::Rot(0).apply(&site.files("data", "/root"));
    app.heal().succeeds();
    app.recover_trash().succeeds();
    assert_eq!(app.messages(), [1, 2, 3]);
}

#[test]
fn heal_restores_a_damaged_primary() {
    for layers in &LAYERS {
        let (site, app) = damaged(TWO_REPLICAS, layers, Damage::Rot(200), &["data"]);
        app.heal().succeeds();
        assert_intact(&site, layers, &["data", "one", "two"]);
    }
}

#[test]
fn sync_of_a_truncated_value_keeps_the_replicas() {
    for layers in &LAYERS {
        let (site, app) = damaged(TWO_REPLICAS, layers, Damage::Truncate(200), &["data"]);
        app.maintain().fails().mentions("damaged in the primary");
        assert_intact(&site, layers, &["one", "two"]);
        app.put("value", &large()).maintain().succeeds();
        app.check().read().passes();
    }
}

#[test]
fn restore_prefers_the_intact_replica() {
    for layers in &LAYERS {
        let (site, app) = damaged(TWO_REPLICAS, layers, Damage::Rot(200), &["one"]);
        site.remove("data");
        app.restore_mirror().succeeds();
        assert_intact(&site, layers, &["data", "one", "two"]);
    }
}

#[test]
fn restore_without_an_intact_replica_fails() {
    for layers in &LAYERS {
        let (site, app) = damaged(TWO_REPLICAS, layers, Damage::Rot(200), &["one", "two"]);
        site.remove("data");
        assert_eq!(app.restore_mirror().fails().report().stats.unreadable, 1);
    }
}

#[test]
fn heal_without_the_layer_keeps_the_intact_value() {
    for layers in &LAYERS {
        let (site, app) = damaged(TWO_REPLICAS, layers, Damage::Rot(200), &["data"]);
        site.stack("plain.toml", TWO_REPLICAS, &[]).heal().succeeds();
        app.recover_trash().succeeds();
        assert_intact(&site, layers, &["data", "one", "two"]);
    }
}

#[test]
fn timer_without_the_layer_copies_no_damage() {
    for (layer, damage) in [
        (ENCRYPT, Damage::Shorten),
        (ENCRYPT, Damage::Truncate(0)),
        (ENCRYPT, Damage::Overwrite(90)),
        (VERIFY, Damage::Overwrite(90)),
        (VERIFY, Damage::Zero),
        (COMPRESS, Damage::Shorten),
    ] {
        let (site, app) = damaged(MIRROR, &[layer], damage, &["data"]);
        let timer = site.stack("plain.toml", MIRROR, &[]);
        assert_eq!(timer.sync().fails().report().failed, 1);
        assert_intact(&site, &[layer], &["replica"]);
        app.put("value", &large());
        timer.sync().succeeds();
    }
}

#[test]
fn truncated_replica_is_synced() {
    for size in [2, 0] {
        let (site, app) = damaged(MIRROR, &[], Damage::Truncate(size), &["replica"]);
        assert_eq!(app.sync().report().copied, 1);
        assert_intact(&site, &[], &["replica"]);
    }
}
