//! Restores of a lost primary from its replicas.

use crate::fixture::*;

#[test]
fn combined_replica_restores_the_records_above_its_mirror() {
    let (site, app) = setup(&MIRROR.replace("replica", "tiers.toml"), &[ENCRYPT]);
    site.stack("tiers.toml", "{ hot = <hot>, cold = <cold> }", &[]);
    app.put("a", "1");
    for _ in 0..2 {
        app.save("backup").succeeds();
        app.maintain().succeeds();
        app.check().read().passes();
        site.remove("data");
        app.restore_mirror().succeeds();
        assert_eq!(app.get("a"), "1");
    }
}

#[test]
fn restore_of_a_mirrored_hot_store_cuts_no_cold_segment() {
    let (site, app) = setup(&TIERS.replace("data", "hot.toml"), &[]);
    let hot = site.stack("hot.toml", MIRROR, &[]);
    app.append(1..=600).maintain().succeeds();
    site.remove("data");
    hot.restore_mirror().fails().mentions("outermost stack file");
    assert_eq!(app.messages(), Vec::from_iter(1..=600));
}

#[test]
fn restore_of_a_migrated_mirror_fails_and_can_be_released() {
    let (site, app) = maintained(MIRROR, &[]);
    app.migrate("new").succeeds();
    let restored = site.remove("data").remove("new").at("restored");
    restored.restore_from_replica("replica").fails().mentions("was migrated");
    assert!(restored.release().report().is_released);
    restored.put("a", "2");
}

#[test]
fn trial_restore_is_whole_and_receives_replicas() {
    let (site, _) = maintained(MIRROR, &[]);
    let trial = site.at("trial");
    let outcome = trial.restore_from_replica("replica").succeeds();
    assert!(outcome.steps.iter().any(|step| step.contains("only read")));
    assert!(outcome.report().sync.is_none());
    trial.check().read().passes();
    trial.maintain().succeeds();
    let next = site.stack("next.toml", "{ home = <trial>, copies = [<second>] }", &[]);
    next.set_replicas().succeeds();
    next.maintain().succeeds();
    assert_eq!(site.at("second").get("a"), "1");
}

#[test]
fn replicas_of_two_restores_are_not_called_the_same_store() {
    let (site, app) = maintained(TWO_REPLICAS, &[]);
    site.stack("app.toml", "{ home = <data>, copies = [<one>] }", &[]).set_replicas().succeeds();
    app.maintain().succeeds();
    site.remove("data");
    site.stack("app.toml", "{ home = <second>, copies = [<two>] }", &[]).restore_mirror().succeeds();
    site.stack("app.toml", "{ home = <third>, copies = [<two>, <one>] }", &[]);
    app.restore_mirror().is_refused("follow different primaries");
}

#[test]
fn mirror_restore_looks_for_the_primary_of_each_replica() {
    let (site, _) = maintained(TWO_REPLICAS, &[]);
    let renamed = site.rename("data", "renamed").app_in("renamed");
    site.without("one", || renamed.maintain().fails());
    site.app_in("new").restore_mirror().is_refused("still exists");
}

#[test]
fn mirror_restore_keeps_the_mark_of_an_unfinished_restore() {
    let (site, app) = setup(MIRROR, &[]);
    app.put("a", "1").put("_snapshots/restoring", "").sync().succeeds();
    let new = site.remove("data").app_in("new");
    new.restore_mirror().succeeds();
    assert!(new.save("backup").fails().report().missing.is_truncated);
}

#[test]
fn primary_with_changed_routes_is_not_taken_for_lost() {
    let (site, app) = setup(&MIRROR.replace("data", "old.toml"), &[]);
    let old = site.stack("old.toml", ROUTE, &[]);
    site.stack("new.toml", &ROUTE.replace("other", "new"), &[]);
    app.put("a", "1").maintain().succeeds();
    old.change_route("new.toml").succeeds();
    site.stack("trial.toml", &MIRROR.replace("data", "trial"), &[])
        .restore_mirror()
        .is_refused("still exists");
}

#[test]
fn replica_that_misses_a_compaction_keeps_its_messages() {
    let (site, app) = setup(MIRROR, &[]);
    app.append(1..=3).sync().succeeds();
    site.without("replica", || app.compact());
    app.append(4..=4).compact();
    site.remove("data");
    assert!(!app.restore_mirror().report().has_cut_logs);
    assert_eq!(app.messages(), [1, 2, 3, 4]);
}

#[test]
fn replica_that_misses_a_snapshot_keeps_a_restorable_one() {
    let (site, app) = setup(MIRROR, &[]);
    app.init();
    let source = site.at("source");
    source.put("a", "1").save("app.toml").succeeds();
    app.maintain().succeeds();
    site.without("replica", || Save { full: true, ..source.save("app.toml") }.succeeds());
    source.save("app.toml").succeeds();
    app.keep_last(1).succeeds();
    site.remove("data");
    app.restore_mirror().succeeds();
    site.at("new").restore("app.toml").succeeds();
    assert_eq!(site.at("new").get("a"), "1");
}
