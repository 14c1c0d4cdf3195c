//! Repositories that have layers, underlying stores or damage.

use leasehold_operations::snapshot::repair::RepairCatalog;
use leasehold_snapshots::KeepRule;

use crate::fixture::*;

/// Returns a store with the large value `a`, and the repository `backup.toml` with its snapshot.
fn saved_in(repository: &str, layers: &[&str]) -> (Site, Place, Place) {
    let (site, app) = setup(SINGLE, &[]);
    let repository = site.stack("backup.toml", repository, layers);
    repository.init();
    app.put("a", &large()).save("backup.toml").succeeds();
    (site, app, repository)
}

#[test]
fn migrated_repository_is_reported_and_still_restores() {
    let (site, app) = saved(SINGLE, &[]);
    site.at("backup").migrate("new").succeeds();
    app.check_with("backup").finds("snapshots", "was migrated");
    site.at("trial").restore("backup").succeeds().mentions("was migrated");
    app.check_with("new").passes();
}

#[test]
fn repository_without_its_layer_marks_no_damage() {
    let (site, app, _) = saved_in("<backup>", &[COMPRESS]);
    site.at("backup").keep_last(1).is_refused("layer compress");
    site.at("backup").verify_newest().is_refused("layer compress");
    site.at("backup").verify_newest().is_refused("layer compress");
    app.check_with("backup.toml").passes();
}

#[test]
fn restore_names_a_missing_layer_of_the_repository() {
    let (site, ..) = saved_in("<backup>", &[COMPRESS]);
    site.at("new").init().restore("backup").is_refused("layer compress");
}

#[test]
fn part_of_a_combined_repository_is_not_changed() {
    let (site, app, _) = saved_in("[{ keys = '_snapshots/data/**', url = <one> }, { url = <two> }]", &[]);
    app.save("two").is_refused("use the stack file");
    app.prune("two", 1).is_refused("use the stack file");
    site.at("two").repair_catalog().is_refused("use the stack file");
    site.at("two").verify_newest().fails();
    app.check_with("backup.toml").passes();
}

#[test]
fn lost_cold_data_of_a_repository_is_found_and_not_reused() {
    let (site, app, repository) = saved_in(&TIERS.replace("data", "hot").replace("1KiB", "10KiB"), &[]);
    repository.maintain().succeeds();
    site.remove("cold/_snapshots%");
    app.check_with("backup.toml").finds("snapshots", "cannot restore");
    app.save("backup.toml").succeeds();
    app.check_with("backup.toml").read().passes();
    repository.verify_snapshot(&repository.snapshots()[0].id).fails();
}

#[test]
fn prune_works_after_the_loss_of_its_first_key() {
    let (site, app, repository) = saved_in("<backup>", &[ENCRYPT]);
    site.stack("lost.toml", "<backup>", &[&keys(&[2, 1])]);
    let lost = app.save("lost.toml").report();
    app.prune("lost.toml", 3).succeeds();
    RepairCatalog { key_is_lost: true, ..repository.repair_catalog() }.succeeds();
    repository.delete_snapshot(&lost.id[..8]).succeeds();
    assert_eq!(repository.keep_last(1).report().report.remaining, 1);
}

#[test]
fn prune_deletes_nothing_beside_a_snapshot_with_a_lost_key() {
    let (site, app, repository) = saved_in("<backup>", &[ENCRYPT]);
    site.stack("lost.toml", "<backup>", &[&keys(&[2, 1])]);
    app.save("lost.toml").succeeds();
    RepairCatalog { key_is_lost: true, ..repository.repair_catalog() }.succeeds();
    app.save("backup.toml").succeeds();
    site.assert_unchanged("", || app.prune("backup.toml", 1).fails());
}

#[test]
fn prune_without_the_key_of_the_oldest_snapshot_keeps_it() {
    let (site, app, repository) = saved_in("<backup>", &[ENCRYPT]);
    site.stack("backup.toml", "<backup>", &[&keys(&[2, 1])]);
    for _ in 0..2 {
        app.save("backup.toml").succeeds();
    }
    site.stack("backup.toml", "<backup>", &[&keys(&[2])]);
    let prune = PruneSnapshots { rules: vec![(KeepRule::Yearly, 5)], ..repository.keep_last(1) };
    site.assert_unchanged("", || prune.fails());
}

#[test]
fn damage_makes_all_snapshots_with_that_data_incomplete() {
    let finders: [fn(&Site); 3] = [
        |site| _ = site.at("backup").verify_newest().fails(),
        |site| _ = site.at("data").save("backup").succeeds(),
        |site| _ = site.at("backup").keep_last(2).fails(),
    ];
    for find in finders {
        let (site, app) = saved(SINGLE, &[]);
        app.delete("a").put("big", &"\0".repeat(300_000)).save("backup").succeeds();
        app.save("backup").succeeds();
        let mut files = site.files("backup", "");
        files.retain(|file| file.metadata().unwrap().len() > 250_000);
        Damage::Overwrite(0).apply(&files);
        find(&site);
        let is_complete = Vec::from_iter(site.at("backup").snapshots().iter().map(|it| it.is_complete()));
        assert_eq!(is_complete[..3], [true, false, false]);
    }
}

#[test]
fn check_decrypts_old_data_only_on_request_or_with_a_new_key() {
    let (site, app, _) = saved_in("<backup>", &[ENCRYPT]);
    Damage::Overwrite(200).apply(&site.files("backup", "data%"));
    Save { full: true, ..app.save("backup.toml") }.succeeds();
    app.check_with("backup.toml").passes();
    app.check_with("backup.toml").read().warns("snapshots", "cannot be decrypted");
    site.stack("backup.toml", "<backup>", &[&keys(&[2, 1])]);
    app.check_with("backup.toml").warns("snapshots", "cannot be decrypted");
}

#[test]
fn advice_for_an_unreadable_key_is_quoted_for_a_shell() {
    let (site, app) = saved(SINGLE, &[VERIFY]);
    app.put("a $(b)", "1");
    Damage::Overwrite(0).apply(&site.files("data", "(b"));
    app.save("backup").fails().mentions("`leasehold get 'a $(b)'`");
}
