//! Syncs of mirrors, and changes of their replicas.

mod damage;
mod lost_files;
mod nested;
mod restore;
mod trash;

use crate::fixture::*;

#[test]
fn accepted_older_primary_needs_no_further_step() {
    let (site, app) = maintained(MIRROR, &[]);
    site.copy("data", "image");
    app.put("a", "new").maintain().succeeds();
    site.rename("image", "data");
    app.adopt_older().succeeds();
    app.maintain().succeeds();
    app.check().read().passes();
    assert!(app.trash().iter().any(|value| value.key.as_str() == "a"));
}

#[test]
fn accepted_older_primary_fails_if_its_replica_is_incomplete() {
    let (site, app) = maintained(MIRROR, &[]);
    site.copy("data", "image");
    app.put("a", "new").maintain().succeeds();
    site.rename("image", "data").write("data/x%zz", "");
    app.adopt_older().fails().mentions("not complete");
}

#[test]
fn removed_replica_returns_after_another_took_its_position() {
    let (site, app) = maintained(TWO_REPLICAS, &[]);
    let fewer = site.stack("fewer.toml", "{ home = <data>, copies = [<two>] }", &[]);
    fewer.set_replicas().succeeds();
    fewer.put("a", "2");
    app.set_replicas().succeeds();
    assert_eq!(site.at("one").get("a"), "2");
}

#[test]
fn file_without_an_added_replica_is_not_rekeyed() {
    let (site, app) = maintained(MIRROR, &[ENCRYPT]);
    let new = site.stack("new.toml", "{ home = <data>, copies = [<replica>, <added>] }", &[ENCRYPT]);
    assert_eq!(
        Vec::from_iter(new.set_replicas().report().replicas.iter().map(|it| it.is_new)),
        [false, true]
    );
    app.rekey(&[]).is_refused("has 2 replicas");
    app.adopt().is_refused("has 2 replicas");
    app.check().warns("stores", "has 2 replicas");
    app.maintain().fails().mentions("has 2 replicas");
    app.set_replicas().succeeds();
    app.rekey(&[]).succeeds();
    app.check().passes();
}

#[test]
fn adopted_clone_takes_no_replica_of_its_original() {
    let (site, app) = maintained(MIRROR, &[]);
    let clone_with =
        |replica| site.stack("clone.toml", &format!("{{ home = <clone>, copies = [<{replica}>] }}"), &[]);
    site.copy("data", "clone").copy("replica", "second");
    clone_with("second").adopt().succeeds();
    for _ in 0..3 {
        clone_with("second").maintain().succeeds();
    }
    clone_with("own").set_replicas().succeeds();
    app.put("b", "1").sync().succeeds();
    clone_with("replica").set_replicas().is_refused("was last synced with");
    app.maintain().succeeds();
    assert_eq!(site.at("replica").get("b"), "1");
}

#[test]
fn test_of_the_replica_for_locks_fails_no_sync() {
    let (site, app) = maintained(MIRROR, &[]);
    site.at("replica").put("_locks/.preflight/result-1", "other");
    app.maintain().succeeds();
}

#[test]
fn heal_new_primary_without_records_changes_nothing() {
    let (site, app) = maintained(TWO_REPLICAS, &[]);
    site.remove("data").remove("one/_leasehold%/composite").remove("two/_leasehold%/composite");
    app.init().heal().is_refused("mirror restore");
    app.sync().is_refused("mirror restore");
    app.sync_older().is_refused("mirror restore");
    app.restore_mirror().succeeds();
    assert_eq!(app.get("a"), "1");
}
