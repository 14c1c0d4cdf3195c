//! Mirrors that are underlying stores, and mirrors of combined stores.

use leasehold_operations::health::Health;

use crate::fixture::*;

const INNER: &str = "{ home = <primary>, copies = [<replica>] }";
const MIRRORED_COLD: &str = "{ hot = <data>, cold = <inner.toml>, min-idle = '0s', min-bytes = '1KiB' }";
const DIVIDED_PRIMARY: &str = "{ home = <parts.toml>, copies = [<replica>] }";
const ROUTED_PARTS: &str = "[{ keys = 'u/**', url = <data> }, { url = <other> }]";

/// Returns `store` with the large value `a`, and the mirror `inner.toml` that it contains.
fn around_mirror(store: &str) -> (Site, Place, Place) {
    let (site, app) = setup(store, &[]);
    let inner = site.stack("inner.toml", INNER, &[]);
    app.put("a", &large()).maintain().succeeds();
    (site, app, inner)
}

/// Returns a store with a log, and the mirror that has its only block.
fn mirrored_block(block_store: &str, layers: &[&str]) -> (Site, Place, Place) {
    let (site, app) = setup(SINGLE, &[]);
    let inner = site.stack("inner.toml", INNER, layers);
    inner.init();
    app.create_log(&[block_store]).append(1..=3).maintain().succeeds();
    inner.maintain().succeeds();
    (site, app, inner)
}

/// Returns a mirror with 21 keys, after a backup has replaced one part of its primary.
fn with_restored_part(parts: &str, store: &str) -> (Site, Place) {
    let (site, app) = setup(store, &[]);
    site.stack("parts.toml", parts, &[]);
    app.put("u/a", "1").maintain().succeeds();
    site.copy("data", "image");
    app.put_twenty("u/", "").maintain().succeeds();
    site.rename("image", "data");
    (site, app)
}

/// Sets the records of `directory` back by one run, so that it is no clone.
fn set_back(site: &Site, directory: &str, store: &Place) {
    let records = format!("{directory}/_leasehold%/decides%");
    store.maintain().succeeds();
    site.copy(&records, "image");
    store.maintain().succeeds();
    site.copy("image/.", &records);
}

#[test]
fn no_block_moves_into_an_outdated_primary() {
    let (site, app, inner) = mirrored_block("inner.toml", &[]);
    set_back(&site, "primary", &inner);
    app.append(4..=6).maintain().fails().mentions("old copy");
    site.remove("primary");
    inner.restore_mirror().succeeds();
    assert_eq!(app.messages(), [1, 2, 3, 4, 5, 6]);
}

#[test]
fn lost_cold_value_or_block_returns_to_the_primary() {
    for (damage, heals) in
        [(Damage::Remove, false), (Damage::Truncate(9), false), (Damage::Zero, true), (Damage::Remove, true)]
    {
        let assert_returns =
            |(site, app, inner): (Site, Place, Place), folder, is_intact: fn(&Place) -> bool| {
                damage.apply(&site.files("primary", folder));
                if heals {
                    inner.heal().dry_run();
                    assert!(!is_intact(&app));
                    inner.heal().succeeds();
                } else {
                    inner.sync_without_grace().dry_run();
                    assert!(!is_intact(&app));
                    assert_eq!(inner.sync_without_grace().report().restored, 1);
                }
                assert!(is_intact(&app), "{damage:?} in {folder}");
                inner.compare_contents().succeeds();
            };
        assert_returns(around_mirror(MIRRORED_COLD), "primary/a%/", |app| {
            app.try_get("a").is_ok_and(|it| it == large())
        });
        assert_returns(mirrored_block("inner.toml", &[]), "/0%/0%/", |app| {
            app.check().read().verdict().unwrap().health() == Health::Good
        });
    }
}

#[test]
fn lost_block_returns_through_the_layers_of_its_store() {
    for layers in [&[NAMESPACE][..], &[ENCRYPT], &[ENCRYPT, NAMESPACE]] {
        let (site, app, inner) = mirrored_block("inner.toml", layers);
        Damage::Remove.apply(&site.files("primary", "/0%/0%/"));
        app.check().finds("logs", "1 block");
        inner.maintain().without_grace().succeeds();
        app.check().read().passes();
    }
}

#[test]
fn block_deleted_in_the_primary_alone_does_not_return() {
    let (_, app, inner) = mirrored_block("primary", &[]);
    app.delete_log().succeeds();
    let stats = inner.sync().report();
    assert!(stats.restored == 0 && stats.deleted > 0, "{stats:?}");
}

#[test]
fn repair_keeps_a_cold_value_of_zeros() {
    let (site, app, _) = around_mirror(MIRRORED_COLD);
    let zeros = "\0".repeat(4000);
    app.put("zeros", &zeros).maintain().succeeds();
    app.maintain().succeeds();
    Damage::Overwrite(9).apply(&site.files("replica/zeros%", "leasehold-"));
    app.heal().succeeds();
    assert_eq!(app.get("zeros"), zeros);
}

#[test]
fn repair_follows_the_checksums_of_a_block() {
    let (site, app, inner) = mirrored_block("inner.toml", &[]);
    Damage::Rot(12).apply(&site.files("primary", "/0%/0%/"));
    app.check().read().finds("logs", "jobs");
    assert_eq!(inner.heal().report().healed, 1);
    app.check().read().passes();
}

#[test]
fn cold_value_whose_deletion_a_replica_missed_is_deleted_again() {
    let (site, app, _) = around_mirror(&MIRRORED_COLD.replace('}', ", grace = '0s' }"));
    app.delete("a");
    site.without("replica", || app.run_tiers().succeeds());
    assert_eq!(app.sync().report().restored, 1);
    app.maintain().succeeds();
    assert!(site.at("replica").list("a/").is_empty() && site.at("primary").list("a/").is_empty());
}

#[test]
fn trash_stays_while_a_cold_value_is_missing() {
    // A mirror that is a part of a route returns no value, because its keys can have moved.
    let (site, app) = setup(&MIRRORED_COLD.replace("inner", "cold"), &[]);
    site.stack("cold.toml", "[{ keys = 'a/**', url = <inner.toml> }, { url = <rest> }]", &[]);
    site.stack("inner.toml", INNER, &[]);
    app.put("a", &large()).maintain().succeeds();
    app.maintain().succeeds();
    site.remove("primary/a%");
    for _ in 0..2 {
        app.maintain().without_grace().fails();
    }
    site.rename("data", "original").copy("original", "data");
    app.maintain().without_grace().fails();
    site.rename("original", "data");
    app.recover_trash().succeeds();
    assert_eq!(app.get("a"), large());
}

#[test]
fn restored_inner_mirror_has_no_key_of_another_store() {
    for store in [&ROUTE.replace("other", "inner.toml"), "{ partitions = [<data>, <inner.toml>] }"] {
        let (site, app, inner) = around_mirror(store);
        site.remove("primary");
        inner.restore_mirror().succeeds();
        app.adopt_older().succeeds();
        app.maintain().succeeds();
        app.save("backup").succeeds();
        app.check().passes();
    }
}

#[test]
fn restore_from_a_partly_outdated_replica_is_incomplete() {
    let (site, app) = setup(&MIRROR.replace("replica", "tiers.toml"), &[]);
    let tiers = site.stack("tiers.toml", "{ hot = <hot>, cold = <cold> }", &[]);
    set_back(&site, "hot", app.put("a", "1"));
    site.remove("data");
    app.restore_mirror().is_refused("gone back in time");
    tiers.recover_tier().succeeds().mentions("if its primary is lost");
    app.restore_mirror().succeeds();
    assert_eq!(app.get("a"), "1");
}

#[test]
fn restored_part_of_a_primary_deletes_nothing() {
    let regions = "[{ name = 'eu', url = <parts.toml> }, { name = 'us', url = <replica>, keys = 'us/**' }]";
    let regions = format!("{{ region = 'eu', regions = {regions} }}");
    for (parts, store) in
        [(ROUTED_PARTS, DIVIDED_PRIMARY), (PARTITIONS, DIVIDED_PRIMARY), (ROUTED_PARTS, &regions)]
    {
        let (site, app) = with_restored_part(parts, store);
        app.sync().is_refused("mirror restore");
        app.heal().is_refused_as(Refusal::OldCopy);
        app.set_replicas().is_refused_as(Refusal::Clone);
        Adopt { force: true, ..app.adopt() }.is_refused_as(Refusal::OldCopy);
        assert_eq!(site.at("replica").list("u/").len(), 21);
    }
}

#[test]
fn restored_part_of_a_primary_can_be_accepted_or_replaced() {
    let recoveries: [fn(&Site, &Place); 3] = [
        |_, app| _ = app.adopt_older().succeeds(),
        |_, app| {
            app.sync_older().dry_run().succeeds();
            app.sync_older().succeeds();
        },
        |site, app| {
            site.stack("app.toml", &MIRROR.replace("data", "new"), &[]);
            RestoreMirror { force: true, ..app.restore_mirror() }.succeeds();
            assert_eq!(app.list("u/").len(), 21);
        },
    ];
    for recover in recoveries {
        let (site, app) = with_restored_part(ROUTED_PARTS, DIVIDED_PRIMARY);
        recover(&site, &app);
        app.maintain().succeeds();
        app.compare().succeeds();
    }
}
