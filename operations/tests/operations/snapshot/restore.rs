//! The state of a store during and after the restore of a snapshot.

use leasehold_operations::Severity;

use crate::fixture::*;

#[test]
fn unfinished_restore_is_no_whole_store() {
    let (site, app) = setup(SINGLE, &[]);
    app.put("a", "1").put("b", "2").save("backup").succeeds();
    let new = site.at("new");
    // The crash tests of the library show that an interruption leaves this marker.
    new.put("a", "1").put("_snapshots/restoring", "").check().finds("stores", "has not ended");
    assert!(new.save("backup").fails().report().missing.is_truncated);
    // That snapshot has given the store another identity.
    let id = site.at("backup").snapshots().remove(0).id;
    new.restore("backup").is_refused(&id);
    RestoreSnapshot { snapshot: Some(id), ..new.restore("backup") }.succeeds();
    new.check().read().passes();
    assert_eq!(new.get("b"), "2");
}

#[test]
fn unfinished_restore_is_found_from_a_namespace() {
    let (site, app) = setup(SINGLE, &[NAMESPACE]);
    app.put("a", "1");
    site.at("data").put("_snapshots/restoring", "");
    app.check().finds("stores", "has not ended");
    assert!(app.save("backup").fails().mentions("being restored").report().missing.is_truncated);
}

#[test]
fn restore_into_another_saved_store_asks() {
    let (site, app) = saved(SINGLE, &[]);
    site.at("second").init();
    site.at("other").put("b", "1").save("second").succeeds();
    assert!(
        app.restore("backup").succeeds().messages.iter().all(|(severity, _)| *severity != Severity::Warning)
    );
    app.restore("second").is_refused("no complete snapshot of this store");
}

#[test]
fn restore_into_a_member_is_refused() {
    let (site, app) = maintained(EAGER_TIERS, &[]);
    app.put("b", "2").save("backup").succeeds();
    site.at("cold").restore("backup").is_refused("use the stack file");
    app.run_tiers().succeeds();
    assert_eq!([app.get("a"), app.get("b")], ["1", "2"]);
}

#[test]
fn restore_into_its_own_repository_writes_nothing() {
    let (site, _) = saved(SINGLE, &[]);
    let before = site.at("backup").list("");
    site.at("backup").restore("backup").is_refused("is the repository");
    assert_eq!(site.at("backup").list(""), before);
}

#[test]
fn restore_of_a_whole_store_makes_no_namespace_outdated() {
    let (site, app) = setup(&MIRROR.replace("data", "primary.toml"), &[]);
    site.stack("primary.toml", SINGLE, &[NAMESPACE]);
    app.put("a", "1").maintain().succeeds();
    site.at("data").save("backup").succeeds();
    app.put("a", "2").maintain().succeeds();
    RestoreSnapshot { replace: true, ..site.at("data").restore("backup") }.succeeds();
    app.maintain().succeeds();
    assert_eq!(site.at("replica").get("a"), "1");
}

#[test]
fn outdated_clone_of_a_primary_accepts_a_restore() {
    let (site, app) = maintained(MIRROR, &[]);
    let clone = site.clone_app();
    app.put("b", "1").save("backup").succeeds();
    app.put("b", "2").maintain().succeeds();
    clone.restore("backup").succeeds();
    assert_eq!([clone.get("b"), site.at("replica").get("b")], ["1", "2"]);
}

#[test]
fn restore_replaces_a_value_that_is_damaged_everywhere() {
    let (site, app) = setup(MIRROR, &[ENCRYPT]);
    app.put("a", &large()).maintain().succeeds();
    app.save("backup").succeeds();
    Damage::Truncate(500).apply(&[site.path("data/a"), site.path("replica/a")]);
    RestoreSnapshot { replace: true, ..app.restore("backup") }.succeeds();
    assert_eq!(app.get("a"), large());
}

#[test]
fn later_damaged_value_is_kept_with_a_step_that_works() {
    let (site, app) = saved(SINGLE, &[ENCRYPT]);
    app.put("a", &large());
    Damage::Truncate(500).apply(&[site.path("data/a")]);
    let restore = || RestoreSnapshot { replace_damaged: true, ..app.restore("backup") };
    restore().is_negative().mentions(" del a`").never_mentions("--replace-damaged");
    app.delete("a");
    restore().succeeds();
    assert_eq!(app.get("a"), "1");
}

#[test]
fn verify_finds_a_changed_byte_by_default() {
    let (site, app) = saved(SINGLE, &[]);
    std::fs::write(&site.files("backup", "/data")[0], "2").unwrap();
    assert!(format!("{:?}", app.check_with("backup").passes()).contains("did not read them"));
    VerifySnapshots { no_read: true, ..site.at("backup").verify_newest() }.succeeds();
    site.at("backup").verify_newest().fails().mentions("1 value is damaged");
}

#[test]
fn restore_encrypts_nothing_inside_of_checksums_again() {
    let (site, app) = setup(SINGLE, &[VERIFY, ENCRYPT]);
    app.put("a", "1");
    site.at("data").save("backup").succeeds();
    site.stack("new.toml", "<new>", &[ENCRYPT]).restore("backup").is_refused("encoded twice");
}

#[test]
fn restored_store_refuses_a_restore_without_its_layer() {
    let (site, _) = saved(SINGLE, &[]);
    let new = site.stack("new.toml", "<new>", &[ENCRYPT]);
    new.restore("backup").succeeds();
    new.delete("a");
    site.at("new").restore("backup").is_refused("the layer encrypt");
}

#[test]
fn restore_through_atomic_leaves_no_marker_for_the_next_one() {
    for layers in [&[ATOMIC][..], &[ENCRYPT, ATOMIC], &[ATOMIC, NAMESPACE]] {
        let (site, app) = setup(MIRROR, layers);
        site.at("old").put("a", "1").save("backup").succeeds();
        app.restore("backup").succeeds();
        app.maintain().succeeds();
        site.remove("data");
        app.restore_mirror().succeeds();
        app.save("backup").succeeds();
        app.check_with("backup").read().passes();
    }
}

#[test]
fn restore_after_a_lost_hot_store_keeps_the_later_values() {
    let [old, new] = ["old", "new"].map(|word| large() + word);
    for layer in ["", ENCRYPT] {
        let (site, app) = setup(TIERS, &[layer]);
        app.put("cold", &old).put("hot", &old).maintain().succeeds();
        app.put("hot", "new").put("small", "new").save("backup").succeeds();
        app.put("cold", &new).maintain().succeeds();
        site.remove("data");
        app.recover_tier().succeeds();
        assert_eq!(app.get("hot"), old);
        let stats =
            RestoreSnapshot { replace_older: true, ..app.restore("backup") }.is_negative().report().stats;
        assert_eq!((stats.replaced, stats.refused.count()), (1, 1));
        assert_eq!(["cold", "hot", "small"].map(|key| app.get(key)), [new.as_str(), "new", "new"]);
    }
}

#[test]
fn older_counter_is_replaced_also_after_its_floor_was_raised() {
    let (site, app) = setup(SINGLE, &[]);
    let add = |delta| {
        app.with(async |store| leasehold_coordination::Counter::connect(store, "sum").await?.add(delta).await)
    };
    app.put("a", "1");
    add(100);
    app.save("backup").succeeds();
    site.copy("data", "monday");
    // File times are coarse, so write until the counter has a later one.
    let time =
        |store: &str| std::fs::metadata(&site.files(store, "counters")[0]).unwrap().modified().unwrap();
    add(380);
    while time("data") <= time("monday") {
        add(0);
    }
    let snapshot = Some(app.save("backup").report().id);
    site.rename("data", "lost").rename("monday", "data");
    app.adopt_older().succeeds();
    RestoreSnapshot { snapshot, replace_older: true, ..app.restore("backup") }.succeeds();
    assert_eq!(add(0), 480);
}

#[test]
fn restored_value_does_not_count_as_a_later_one() {
    for loses_record in [false, true] {
        let (site, app) = saved(SINGLE, &[]);
        app.put("a", "later");
        site.at("other").restore("backup").succeeds();
        let snapshot = Some(site.at("other").put("b", "last").save("backup").report().id);
        if loses_record {
            app.delete("_snapshots/source");
        }
        RestoreSnapshot { snapshot, replace_older: true, ..app.restore("backup") }.is_negative();
        assert_eq!([app.get("a"), app.get("b")], ["later", "last"]);
    }
}

#[test]
fn restore_after_a_lost_cold_store_keeps_the_hot_values() {
    for (layer, moves_first) in [("", false), (ENCRYPT, false), (ENCRYPT, true), (ATOMIC, false)] {
        let (site, app) = setup(TIERS, &[layer]);
        app.put("large", &large()).put("small", "old").append(1..=1000).compact();
        if moves_first {
            app.maintain().succeeds();
        }
        app.save("backup").succeeds();
        app.maintain().succeeds();
        app.put("small", "new").append(1001..=1001);
        site.remove("cold");
        assert_ne!(RecoverTier { cold_is_lost: true, ..app.recover_tier() }.fails().report().missing, 0);
        // That layer has the version inside of the lost value.
        if layer == ATOMIC {
            app.delete("large");
        }
        RestoreSnapshot { replace_damaged: true, ..app.restore("backup") }.is_negative();
        assert_eq!([app.get("large"), app.get("small")], [large().as_str(), "new"]);
        app.assert_messages(1..=1001);
    }
}
