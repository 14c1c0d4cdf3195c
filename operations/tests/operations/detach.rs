//! Clones and underlying stores that become independent.

use crate::fixture::*;

#[test]
fn primary_of_a_nested_mirror_is_not_detached_alone() {
    let (site, app) = setup("{ hot = <hot.toml>, cold = <cold> }", &[]);
    site.stack("hot.toml", MIRROR, &[]);
    app.put("a", "1");
    site.copy("data", "clone").at("clone").detach().is_refused("outermost stack file");
}

#[test]
fn detached_clone_leaves_the_backups_of_its_original_alone() {
    let (site, app) = setup(SINGLE, &[]);
    let repository = site.stack("backup.toml", "<backup>", &[ENCRYPT]);
    let first = app.put("a", "1").save("backup.toml").report();
    app.save("backup.toml").succeeds();
    let clone = site.clone_app();
    clone.detach().succeeds();
    clone.save("backup.toml").succeeds();
    assert!(clone.prune("backup.toml", 1).report().report.deleted.is_empty());
    repository.verify_snapshot(&first.id).succeeds();
}

#[test]
fn detached_namespace_of_an_adopted_store_is_no_clone() {
    let (site, app) = maintained(IDLE_TIERS, &[NAMESPACE]);
    app.adopt().succeeds();
    site.clone_app().detach().succeeds();
    site.stack("alone.toml", "<clone>", &[NAMESPACE]).check().passes();
}

#[test]
fn detached_primary_can_join_other_stores() {
    let (site, _) = maintained(MIRROR, &[]);
    site.at("replica").detach().is_refused("mirror restore");
    site.at("data").detach().is_refused("not known to be a clone");
    Detach { force: true, ..site.at("data").detach() }.succeeds();
    let tiers = site.stack("tiers.toml", IDLE_TIERS, &[]);
    tiers.init().run_tiers().succeeds();
    assert_eq!(tiers.get("a"), "1");
}

#[test]
fn detach_refuses_a_truncated_cold_value() {
    let (site, app) = setup(EAGER_TIERS, &[]);
    app.put("a", "42").run_tiers().succeeds();
    Damage::Truncate(1).apply(&site.files("cold/a%", ""));
    app.detach().is_refused("damaged");
    app.check().finds("tiers", "cold value");
    assert_eq!(app.try_get("a").unwrap_err().kind(), ErrorKind::Corrupt);
}

#[test]
fn copy_of_all_members_is_detached() {
    for store in [PARTITIONS, ROUTE] {
        let site = Site::new();
        let live = site.stack("live/app.toml", store, &[]);
        live.put("a", "1").save("backup").succeeds();
        let clone = site.copy("live", "clone").at("clone/app.toml");
        let mixed = site.stack(
            "mixed.toml",
            &store.replace("other", "live/other").replace("data", "clone/data"),
            &[],
        );
        Detach { force: true, ..mixed.detach() }.is_refused("the original may use");
        clone.detach().succeeds();
        clone.put("a", "2").maintain().succeeds();
        clone.save("backup").succeeds();
        clone.prune("backup", 1).succeeds();
        live.check_with("backup").passes();
        clone.check_with("backup").passes();
    }
}

#[test]
fn end_of_a_clone_repeats_no_id() {
    for (store, layer, detached) in
        [(MIRROR, "", "data"), (MIRROR, ENCRYPT, "app.toml"), (IDLE_TIERS, NAMESPACE, "app.toml")]
    {
        let (site, app) = setup(store, &[layer]);
        app.put("a", "1").allocate();
        site.copy("data", "image");
        let used = app.allocate();
        site.rename("image", "data");
        site.at(detached).detach().succeeds();
        assert!(site.stack("alone.toml", SINGLE, &[layer]).allocate() >= used + 10);
    }
}

#[test]
fn cloned_primary_receives_new_replicas_after_detach() {
    let (site, app) = setup(MIRROR, &[]);
    app.put("a", "1");
    let clone = site.copy("data", "clone").stack("clone.toml", "{ home = <clone>, copies = [<own>] }", &[]);
    clone.set_replicas().is_refused_as(Refusal::Clone);
    site.at("clone").detach().succeeds();
    clone.init().maintain().succeeds();
    clone.check().read().passes();
    app.maintain().succeeds();
}
