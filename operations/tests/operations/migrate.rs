//! Migrations, and the release of their old stores.

use leasehold_operations::migrate::release::ReleaseOldStore;

use crate::fixture::*;

/// Returns `store` with a finished migration in the place of `data`. Its old store is deleted.
fn around_migration(store: &str, layers: &[&str]) -> (Site, Place) {
    let (site, app) = setup(&store.replace("data", "inner.toml"), layers);
    site.stack("inner.toml", "{ old = <old>, new = <new> }", &[]);
    site.at("old").init();
    app.put("a", &large()).maintain().succeeds();
    assert!(site.at("old").migrate("new").report().has_ended);
    site.remove("old");
    app.maintain().succeeds();
    (site, app)
}

#[test]
fn migration_without_the_layer_of_the_old_store_is_refused() {
    let (site, app) = setup(SINGLE, &[VERIFY]);
    app.put("a", "1");
    let new = site.app_in("new");
    new.init();
    site.at("data").migrate("new.toml").is_refused("a second time");
    assert_eq!(app.migrate("new.toml").report().stats.copied, 1);
    assert_eq!(new.get("a"), "1");
}

#[test]
fn refused_migration_creates_no_store() {
    let (site, app) = setup(SINGLE, &[VERIFY]);
    app.put("a", "1");
    site.app_in("new");
    site.at("empty").init().migrate("new.toml").is_refused("has no keys");
    site.at("data").migrate("new.toml").is_refused("a second time");
    assert!(!site.path("new").exists());
}

#[test]
fn namespace_works_after_a_migration_by_url() {
    let (site, _) = maintained(SINGLE, &[NAMESPACE]);
    site.at("data").migrate("new").succeeds();
    let new = site.app_in("new");
    new.maintain().succeeds();
    new.check().passes();
}

#[test]
fn migration_finds_encryption_inside_of_checksums() {
    let (site, app) = setup(SINGLE, &[VERIFY, ENCRYPT]);
    app.put("a", "1");
    site.stack("new.toml", "<new>", &[ENCRYPT]);
    site.at("data").migrate("new.toml").is_refused("a second time");
}

#[test]
fn store_with_only_the_records_of_jobs_is_not_migrated() {
    let (_, app) = setup(SINGLE, &[]);
    app.init().save("backup").succeeds();
    app.maintain().succeeds();
    app.migrate("new").is_refused("has no keys");
}

#[test]
fn store_restored_in_place_is_neither_rewritten_nor_moved() {
    for store in [IDLE_TIERS, MIRROR, PARTITIONS] {
        let (site, app) = setup(store, &[ENCRYPT]);
        site.stack("new.toml", "<new>", &[ENCRYPT]);
        site.stack("route.toml", "[{ keys = 'b', url = <new> }, { url = <rest> }]", &[ENCRYPT]);
        app.put_twenty("", "old").maintain().succeeds();
        site.copy("data", "image");
        app.put_twenty("", "new").maintain().succeeds();
        site.copy("image/.", "data");
        app.rekey(&[]).is_refused_as(Refusal::OldCopy);
        app.migrate("new.toml").is_refused_as(Refusal::OldCopy);
        app.change_route("route.toml").is_refused_as(Refusal::OldCopy);
    }
}

#[test]
fn deleted_old_store_allows_no_takeover() {
    let drill = |store| around_migration(store, &[]).0.stack("drill.toml", store, &[]);
    drill(MIRROR).restore_mirror().is_refused("still exists");
    drill(TIERS).recover_tier().is_refused("still exists");
}

#[test]
fn moved_new_store_is_adopted_without_the_old_one() {
    let (site, app) = around_migration(MIRROR, &[]);
    site.copy("new", "moved").rename("moved", "new").at("new").adopt().is_refused("name the stack file");
    app.adopt().succeeds();
    app.maintain().succeeds();
    app.check().read().passes();
}

#[test]
fn rekey_needs_no_deleted_old_store() {
    let (site, app) = around_migration(MIRROR, &[ENCRYPT]);
    site.stack("app.toml", &MIRROR.replace("data", "inner.toml"), &[&keys(&[2, 1])]);
    assert_ne!(app.put("b", "1").rekey(&[]).report().rewritten, 0);
}

#[test]
fn released_store_deletes_no_block_of_the_new_one() {
    let (site, app) = setup(SINGLE, &[]);
    app.create_log(&["blocks"]).append(1..=3).maintain().succeeds();
    app.migrate("new").succeeds().mentions("--adopt");
    app.release().succeeds();
    app.delete_log().is_refused("another clone");
    assert_eq!(site.at("new").messages(), [1, 2, 3]);
    app.adopt_blocks().succeeds();
    app.delete_log().succeeds();
}

#[test]
fn released_store_repeats_no_id_of_its_migration() {
    for new_store_lost in [false, true] {
        let (site, app) = setup("{ old = <old>, new = <new> }", &[]);
        let old = site.at("old");
        old.init().allocate();
        let used = app.init().allocate();
        if !new_store_lost {
            old.migrate("new").succeeds();
        }
        ReleaseOldStore { new_store_lost, ..old.release() }.succeeds();
        assert!(old.allocate() >= used + 10);
    }
}

#[test]
fn release_through_a_namespace_names_the_whole_store() {
    let (site, app) = setup(SINGLE, &[NAMESPACE]);
    app.put("a", "1");
    site.at("data").migrate("new").succeeds();
    app.release().is_refused("by its URL");
    site.at("data").release().succeeds();
    app.release().succeeds();
    app.put("a", "2");
}

#[test]
fn migration_can_be_cancelled_after_a_snapshot() {
    let (site, app) = saved(SINGLE, &[]);
    site.stack("moving.toml", "{ old = <data>, new = <new> }", &[]).init().save("backup").succeeds();
    assert!(ReleaseOldStore { new: Some(site.url("new")), ..app.release() }.report().is_cancelled);
    app.put("a", "2").save("backup").succeeds();
    app.check_with("backup").passes();
}

#[test]
fn member_in_a_migrated_store_accepts_no_writes() {
    for store in [
        "{ home = <inner.toml>, copies = [<plain.toml>] }",
        "[{ keys = 'a', url = <inner.toml> }, { url = <rest> }]",
    ] {
        for layer in ["", ENCRYPT] {
            let (site, app) = setup(store, &[]);
            site.stack("inner.toml", SINGLE, &[layer, NAMESPACE]);
            site.stack("plain.toml", "<replica>", &[]);
            app.put("a", "1").maintain().succeeds();
            site.at("data").migrate("new").succeeds();
            for error in [
                app.try_with(async |store| store.put("a", "2").await).unwrap_err(),
                app.try_with(async |store| store.delete("a").await).unwrap_err(),
            ] {
                assert_eq!(error.kind(), ErrorKind::InvalidInput);
                assert!(error.message().contains("accepts no writes"), "{error}");
            }
            assert_eq!(app.get("a"), "1");
            site.stack("inner.toml", "<new>", &[layer, NAMESPACE]);
            app.adopt().succeeds();
            app.put("a", "2").maintain().succeeds();
            app.check().read().passes();
        }
    }
}
