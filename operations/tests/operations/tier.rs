//! Recoveries of tiered stores.

use crate::fixture::*;

#[test]
fn recovery_before_the_first_tier_run_needs_force() {
    let (site, app) = setup(IDLE_TIERS, &[]);
    app.put("a", "1");
    let trial = site.app_in("trial");
    trial.recover_tier().is_refused("still exists");
    assert_eq!(app.get("a"), "1");
    RecoverTier { force: true, ..trial.recover_tier() }.succeeds();
}

#[test]
fn recovery_of_tiers_reports_a_log_with_an_old_root() {
    let (site, app) = setup(TIERS, &[]);
    app.append(1..=1000).maintain().succeeds();
    site.copy("data", "image");
    app.append(1001..=2000).maintain().succeeds();
    site.rename("image", "data");
    app.recover_tier().fails().mentions("log repair");
    app.cut_log().succeeds();
    app.check().read().passes();
    app.assert_messages(1..=2000);
}

#[test]
fn tiers_below_verify_are_recovered() {
    for layer in [ATOMIC, ENCRYPT] {
        let (site, app) = setup(TIERS, &[layer, VERIFY]);
        let value = large().repeat(35);
        app.put("a", &value).maintain().succeeds();
        site.remove("data");
        assert_eq!(app.recover_tier().report().restored, 1);
        assert_eq!(app.get("a"), value);
    }
}

#[test]
fn recovery_without_the_key_above_atomic_writes_no_plain_ids() {
    let (site, app) = setup(TIERS, &[ATOMIC, ENCRYPT]);
    app.put("a", &large()).maintain().succeeds();
    site.remove("data")
        .stack("job.toml", TIERS, &[ATOMIC])
        .recover_tier()
        .succeeds()
        .mentions("other layers");
    app.allocate();
}

#[test]
fn hot_store_from_before_an_adoption_is_recovered() {
    let (site, app) = maintained(EAGER_TIERS, &[]);
    site.copy("data", "image");
    app.adopt().succeeds();
    app.put("b", "2").maintain().succeeds();
    site.rename("image", "data");
    app.recover_tier().succeeds();
    app.maintain().succeeds();
    assert_eq!(app.get("b"), "2");
}

#[test]
fn old_copy_of_a_routed_hot_store_stops_the_pass() {
    let (site, app) = setup(&EAGER_TIERS.replace("data", "route.toml"), &[]);
    site.stack("route.toml", ROUTE, &[]);
    app.init();
    site.copy("other", "image");
    app.put("a", "1").run_tiers().succeeds();
    site.rename("image", "other");
    app.run_tiers().is_refused("tier recover");
    assert_eq!(app.recover_tier().report().restored, 1);
    app.run_tiers().succeeds();
    assert_eq!(app.get("a"), "1");
}

#[test]
fn recovered_member_returns_to_its_outer_store() {
    for outer in [
        "[{ keys = 'k/*', url = <tiers.toml> }, { url = <other> }]",
        "[{ keys = 'o/*', url = <other> }, { url = <tiers.toml> }]",
        "{ partitions = [<other>, <tiers.toml>] }",
        "{ partitions = [<tiers.toml>, <other>] }",
    ] {
        let (site, app) = setup(outer, &[]);
        let tiers = site.stack("tiers.toml", EAGER_TIERS, &[]);
        let keys = ["k/1", "k/2", "k/3", "o/1", "o/2", "o/3"];
        for key in keys {
            app.put(key, key);
        }
        let used = app.allocate();
        app.maintain().succeeds();
        site.remove("data");
        tiers.recover_tier().succeeds().mentions("adopt --accept-older");
        app.adopt_older().succeeds();
        app.maintain().succeeds();
        app.check().read().passes();
        assert_eq!(keys.map(|key| app.get(key)), keys);
        assert!(app.allocate() > used + 10, "{outer}");
    }
}

#[test]
fn adoption_after_a_recovery_raises_other_namespaces() {
    for store in [MIRROR, IDLE_TIERS] {
        let (site, app) = setup(store, &[NAMESPACE]);
        app.put("a", "1");
        let other = site.stack("other.toml", store, &[&NAMESPACE.replace("app", "other")]);
        let used = other.allocate();
        app.maintain().succeeds();
        if store == MIRROR {
            site.remove("data");
            app.restore_mirror().succeeds();
        } else {
            site.copy("data", "image").rename("image", "data");
            app.recover_tier().succeeds();
        }
        other.adopt_older().succeeds();
        assert!(other.allocate() > used + 10);
    }
}

#[test]
fn value_that_was_copied_over_its_stub_is_returned() {
    let (site, app) = setup(TIERS, &[]);
    app.put("a", &large()).run_tiers().succeeds();
    let copy = site.clone_app();
    app.put("a", "new");
    // `cp` keeps the attribute of the stub that it overwrites.
    site.copy("data/.", "clone");
    assert_eq!(copy.get("a"), "new");
}

#[test]
fn emptied_stub_is_damaged_and_keeps_its_cold_value() {
    let (site, app) = setup(EAGER_TIERS, &[]);
    app.put("a", &large()).put("empty", "").run_tiers().succeeds();
    Damage::Truncate(0).apply(&[site.path("data/a")]);
    let errors = app.with(async |store| {
        let range = store.get("a").range(5..9).await.err();
        Ok([
            store.get("a").await.err(),
            range,
            store.head("a").await.err(),
            store.increment("a", 1).await.err(),
        ])
    });
    assert_eq!(errors.map(|error| error.map(|error| error.kind())), [Some(ErrorKind::Corrupt); 4]);
    let stats = app.run_tiers().fails().report().stats;
    assert_eq!((stats.damaged, stats.swept), (1, 0));
    app.save("backup").fails();
    site.at("data").detach().is_refused("are in the cold store");

    leasehold_operations::tier::change::RepairTier { url: app.url() }.succeeds();
    app.run_tiers().succeeds();
    assert_eq!([app.get("a"), app.get("empty")], [large(), String::new()]);
}
