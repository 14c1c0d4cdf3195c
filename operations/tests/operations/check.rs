//! The findings of a check.

use std::fs;

use crate::fixture::*;

#[test]
fn check_does_not_combine_new_stores() {
    let (site, app) = setup(MIRROR, &[]);
    site.at("data").init();
    site.at("replica").init();
    site.assert_unchanged("", || app.check().finds("stores", "not part of the combined store"));
}

#[test]
fn check_finds_each_lost_file() {
    let (site, app) = nested();
    app.append_to("plain", 1..=3).maintain().succeeds();
    app.save("backup").succeeds();
    let mut cold = site.files("", "cold");
    cold.retain(|file| file.metadata().unwrap().len() > 4096);
    let blocks = ["blocks/_cluster%", "blocks2/_cluster%"].map(|folder| site.files(folder, ""));
    for (files, part, words) in [
        (cold, "tiers", "1 cold value is missing"),
        (site.files("replica/b", ""), "mirrors", "A replica differs in 1 key: \"b\""),
        (blocks[0].clone(), "logs", "1 copy is missing"),
        (blocks.concat(), "logs", "no usable store has 1 block"),
        (site.files("hot/_cluster%/logs%/plain%", "segments"), "logs", "Log “plain” lacks messages"),
        (site.files("hot/_cluster%/logs%/plain%", "settings"), "logs", "Log “plain” cannot be read"),
        (site.files("backup/_snapshots%/data%", ""), "snapshots", "cannot restore"),
        (vec![site.path("cold2/.leasehold/format")], "stores", "cannot be read"),
    ] {
        // A file keeps its version when it is renamed.
        let moves = files.iter().enumerate().map(|(index, file)| (file, site.path(&format!("lost{index}"))));
        moves.clone().for_each(|(file, lost)| fs::rename(file, lost).unwrap());
        app.check_with("backup").finds(part, words);
        moves.for_each(|(file, lost)| fs::rename(lost, file).unwrap());
    }
    app.check_with("backup").passes();
}

#[test]
fn check_of_the_old_store_of_a_migration_is_refused() {
    let (_, app) = setup(SINGLE, &[]);
    app.put("a", "1").migrate("new").succeeds();
    let error = app.check().verdict().unwrap_err();
    assert_eq!(error.kind(), ErrorKind::InvalidInput);
    assert!(error.message().contains("use the new store"), "{error}");
}

#[test]
fn check_finds_an_old_hot_store() {
    let (site, app) = maintained(EAGER_TIERS, &[]);
    site.copy("data", "image");
    app.put("b", "2").maintain().succeeds();
    app.maintain().succeeds();
    app.check().passes();
    site.rename("image", "data");
    app.check().finds("tiers", "has failed");
}

#[test]
fn check_without_the_layer_atomic_fails() {
    let (site, app) = setup(SINGLE, &[ATOMIC]);
    app.put("a", "1").check().read().passes();
    site.at("data").check().read().finds("values", "the layer Atomic");
}

#[test]
fn check_warns_of_a_store_that_was_only_maintained() {
    let (_, app) = setup(SINGLE, &[]);
    app.init().maintain().succeeds();
    app.check().warns("values", "no keys");
}

#[test]
fn check_warns_of_a_missing_layer() {
    let (site, app) = setup(SINGLE, &[COMPRESS]);
    site.at("data").put("a", "1");
    app.put("b", &large()).check().read().passes();
    site.at("data").check().read().warns("values", "layer compress");
}

#[test]
fn check_finds_hidden_keys_of_a_route() {
    let (site, app) = setup(ROUTE, &[]);
    app.put("a", "1").put("b", "2").check().passes();
    site.at("data").put_unchecked("a", "hidden");
    app.check().warns("stores", "route hides keys");
}

#[test]
fn check_reports_a_migrated_prefix_until_its_release() {
    let (site, app) = setup(SINGLE, &[NAMESPACE]);
    site.app_in("new");
    app.put("a", "1");
    site.at("data").put("b", "1");
    app.migrate("new.toml").succeeds();
    site.at("data").check().finds("values", "was migrated");
    assert!(app.release().report().is_released);
    site.at("data").check().passes();
}

#[test]
fn check_finds_a_lagging_replica_of_the_repository() {
    let (site, app) = setup(SINGLE, &[]);
    let repository = site.stack("backup.toml", &MIRROR.replace("data", "backup"), &[]);
    repository.init().maintain().succeeds();
    site.without("replica", || app.put("a", "1").save("backup.toml").succeeds());
    app.check_with("backup.toml").finds("repository", "A replica differs");
    repository.maintain().succeeds();
    app.check_with("backup.toml").passes();
}

#[test]
fn check_reports_an_outdated_tiered_repository() {
    let (site, repository) = setup(IDLE_TIERS, &[]);
    repository.init().maintain().succeeds();
    site.copy("data", "image");
    repository.maintain().succeeds();
    site.rename("image", "data");
    site.at("source").put("a", "1").check_with("app.toml").finds("repository", "old copy");
}

#[test]
fn check_of_a_snapshot_that_lacked_a_layer_fails() {
    let (site, app) = setup(SINGLE, &[COMPRESS]);
    app.put("a", &large());
    site.at("data").save("backup").succeeds();
    app.check_with("backup").finds("snapshots", "layer compress");
    app.save("backup").succeeds();
    app.check_with("backup").passes();
}

#[test]
fn check_of_a_repository_reports_an_omitted_replica() {
    let (site, repository) = setup(MIRROR, &[]);
    repository.init();
    let source = site.at("source");
    source.put("a", "1").save("app.toml").succeeds();
    site.stack("new.toml", "{ home = <data>, copies = [<replica>, <added>] }", &[]).set_replicas().succeeds();
    source.check_with("new.toml").passes();
    source.check_with("app.toml").warns("repository", "has 2 replicas");
}

#[test]
fn check_reports_the_missing_key_of_an_older_snapshot() {
    let (site, app) = setup(SINGLE, &[&keys(&[3])]);
    app.put("a", "1");
    for ids in [&[1][..], &[2, 1], &[2]] {
        site.stack("backup.toml", "<backup>", &[&keys(ids)]);
        app.save("backup.toml").succeeds();
    }
    app.check_with("backup.toml").warns("snapshots", "Older snapshots");
    site.stack("both.toml", "<backup>", &[&keys(&[2, 1])]);
    app.rekey(&["both.toml"]).succeeds();
    app.check_with("backup.toml").passes();
}

#[test]
fn check_warns_of_a_wrong_file_for_an_old_repository_key() {
    let (site, app) = setup(SINGLE, &[]);
    app.put("a", "1");
    for ids in [&[1][..], &[2, 1]] {
        site.stack("backup.toml", "<backup>", &[&keys(ids)]);
        app.save("backup.toml").succeeds();
    }
    app.check_with("backup.toml").passes();
    site.copy("key3", "key1");
    app.check_with("backup.toml").warns("snapshots", "older snapshots");
}
