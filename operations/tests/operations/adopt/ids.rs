//! The ids of a store after an adoption or a recovery.

use super::{assert_works, used_tiers};
use crate::fixture::*;

#[test]
fn old_copy_repeats_no_ids_after_any_recovery() {
    let recoveries: [fn(&Place); 2] =
        [|app| _ = app.recover_tier().succeeds(), |app| _ = app.adopt_older().succeeds()];
    for recover in recoveries {
        let (site, app) = used_tiers();
        site.copy("data", "image");
        let used = app.allocate();
        app.run_tiers().succeeds();
        site.rename("image", "data");
        app.adopt().is_refused("tier recover");
        recover(&app);
        assert!(app.allocate() >= used + 1_000_000_000);
        assert_works(&app);
    }
}

#[test]
fn adopted_older_single_store_repeats_no_id() {
    let (site, app) = setup(SINGLE, &[]);
    app.init().allocate();
    app.save("backup").succeeds();
    let older = site.clone_app();
    let lost = app.allocate();
    let later = app.save("backup").report();
    assert!(!older.adopt().report().keeps_ids);
    assert!(older.allocate() >= lost + 10);
    older.save("backup").succeeds();
    site.at("backup").keep_last(1).succeeds();
    site.at("backup").verify_snapshot(&later.id).succeeds();
}

#[test]
fn mixed_recoveries_repeat_no_id() {
    for (store, shared) in [(EAGER_TIERS, "cold"), (MIRROR, "replica")] {
        let (site, app) = maintained(store, &[]);
        app.save("backup").succeeds();
        site.copy("data", "old-data").copy(shared, "old-shared");
        let mut used = app.allocate();
        let mut assert_new_ids = || {
            let first = app.allocate();
            assert!(first >= used + 10, "{first} after {used}");
            used = first;
        };
        let lose_all = || site.remove("data").remove(shared);
        app.restore("backup").succeeds();
        assert_new_ids();
        lose_all().copy("old-shared", shared);
        match store {
            MIRROR => _ = app.restore_mirror().succeeds(),
            _ => _ = app.recover_tier().succeeds(),
        }
        assert_new_ids();
        for _ in 0..2 {
            lose_all().copy("old-data", "data").copy("old-shared", shared);
            app.adopt().succeeds();
            assert_new_ids();
        }
        lose_all();
        app.restore("backup").succeeds();
        assert_new_ids();
    }
}

#[test]
fn adoption_of_blocks_repeats_no_id() {
    let (site, app) = setup(SINGLE, &[]);
    app.create_log(&["blocks"]);
    site.copy("data", "image");
    let used = app.allocate();
    site.rename("image", "data");
    app.adopt_blocks().succeeds();
    assert!(app.allocate() >= used + 10);
}

#[test]
fn mirror_restore_without_the_key_repeats_no_id() {
    let (site, app) = setup(MIRROR, &[ENCRYPT]);
    app.put("a", "1").sync().succeeds();
    site.at("trial").restore_from_replica("replica").succeeds();
    app.allocate();
    app.sync().succeeds();
    site.remove("data")
        .stack("plain.toml", MIRROR, &[])
        .restore_mirror()
        .fails()
        .mentions("adopt --accept-older");
    app.adopt_older().succeeds();
    assert!(app.allocate() > 1_000_000_000);
}
