//! Whether a new snapshot has the whole store.

mod logs;
mod prune;
mod repositories;
mod restore;

use leasehold_operations::migrate::release::ReleaseOldStore;

use crate::fixture::*;

#[test]
fn snapshot_of_a_routed_namespace_is_incomplete() {
    let (site, app) = setup(SINGLE, &[NAMESPACE]);
    site.stack("route.toml", &ROUTE.replace("data", "app.toml"), &[]);
    app.put("a", "1");
    site.at("data").put("b", "2");
    app.change_route("route.toml").succeeds();
    assert!(
        !site.at("data").save("backup").fails().mentions("\"app\" is only a part").report().is_complete()
    );
}

#[test]
fn snapshot_of_stubs_in_a_namespace_is_incomplete() {
    let (site, app) = setup(&TIERS.replace("data", "hot.toml"), &[]);
    site.stack("hot.toml", SINGLE, &[NAMESPACE]);
    app.put("a", &large());
    site.at("data").put("b", "1").save("backup").succeeds();
    app.maintain().succeeds();
    assert_eq!(site.at("data").save("backup").fails().report().missing.unreadable, 1);
}

#[test]
fn snapshot_reads_no_replica_in_place_of_its_primary() {
    let (site, app) = maintained(&MIRROR.replace('}', ", failover-reads = true }"), &[]);
    site.remove("data");
    assert_eq!(app.get("a"), "1");
    app.save("backup").fails();
}

#[test]
fn job_without_the_key_saves_no_part_of_a_store() {
    for migrates in [false, true] {
        let (site, app) = setup(SINGLE, &[ENCRYPT]);
        site.app_in("new");
        let route = site.stack("route.toml", "[{ keys = 'a', url = <new.toml> }, { url = <app.toml> }]", &[]);
        app.put("a", "1");
        let job = || site.at("data").save("backup");
        job().succeeds();
        if migrates {
            app.migrate("new.toml").succeeds();
        } else {
            app.change_route("route.toml").succeeds();
        }
        assert!(site.path("data/_leasehold%/partial").exists());
        job().is_refused("lacks values");
        if migrates {
            ReleaseOldStore { skip_ids: KEEP_IDS, ..app.release() }.succeeds();
        } else {
            route.change_route("app.toml").succeeds();
        }
        job().succeeds();
    }
}

#[test]
fn damaged_record_of_ids_makes_the_snapshot_incomplete() {
    let (site, app) = setup(SINGLE, &[]);
    app.init().allocate();
    Damage::Truncate(0).apply(&site.files("data", "/pool"));
    let missing = app.save("backup").fails().report().missing;
    assert_eq!(missing.first_unreadable.as_deref(), Some("_cluster/ids/orders/pool"));
}

#[test]
fn snapshot_by_url_leaves_later_ones_an_identity() {
    let (site, app) = setup(SINGLE, &[VERIFY]);
    app.put("a", "1");
    site.at("data").save("backup").succeeds();
    app.check().read().passes();
    assert!(app.save("backup").report().source_id().is_some());
    app.check_with("backup").read().passes();
}

#[test]
fn former_stack_file_of_a_member_is_not_saved() {
    let (site, app) = saved(SINGLE, &[ENCRYPT]);
    let route = site.stack("route.toml", ROUTE, &[ENCRYPT]);
    app.change_route("route.toml").succeeds();
    app.save("backup").is_refused("of a route");
    site.at("data").save("backup").is_refused("of a route");
    assert_eq!(route.save("backup").report().values, 1);
}
