//! Operations on stores with regions.

use crate::fixture::*;

const REGIONS: &str = "[{ name = 'us', url = <us>, keys = 'a' }, { name = 'eu', url = <eu> }]";

/// Returns the region `eu`, which has missed the write of `new` to `missed`.
fn lagging_region(layer: &str, missed: &[&str]) -> (Site, Place) {
    let (site, eu) = setup(&region("eu"), &[layer]);
    let us = site.stack("us.toml", &region("us"), &[layer]);
    eu.put("a", "old").maintain().succeeds();
    eu.save("backup").succeeds();
    site.without("eu", || missed.iter().for_each(|key| _ = us.put(key, "new")));
    (site, eu)
}

fn region(name: &str) -> String {
    format!("{{ region = '{name}', write-anywhere = 'm/*', regions = {REGIONS} }}")
}

#[test]
fn snapshot_in_a_lagging_region_has_the_last_writes() {
    let (site, eu) = lagging_region("", &["a", "m/1"]);
    eu.save("backup").succeeds();
    site.at("trial").restore("backup").succeeds();
    assert_eq!(["a", "m/1"].map(|key| site.at("trial").get(key)), ["new"; 2]);
}

#[test]
fn rekey_in_a_lagging_region_finds_the_last_writes() {
    let (site, _) = lagging_region(ENCRYPT, &["m/1"]);
    site.stack("app.toml", &region("eu"), &[&keys(&[2, 1])]).rekey(&[]).fails().mentions("m/1");
}

#[test]
fn change_of_routes_moves_the_keys_of_a_lagging_region() {
    let (site, _) = lagging_region("", &["a", "m/1"]);
    site.stack("route.toml", "[{ keys = ['a', 'm/*'], url = <one> }, { url = <app.toml> }]", &[]);
    for (old, new) in [("app.toml", "route.toml"), ("route.toml", "app.toml")] {
        site.at(old).change_route(new).succeeds();
        assert_eq!(["a", "m/1"].map(|key| site.at(new).get(key)), ["new"; 2]);
    }
}

#[test]
fn replaced_region_is_saved_and_keeps_its_earlier_snapshot() {
    for (lost, layers) in [("eu", &[][..]), ("us", &[]), ("eu", &[NAMESPACE, ENCRYPT]), ("eu", &[ENCRYPT])] {
        let (site, app) = setup(&format!("{{ region = 'eu', regions = {REGIONS} }}"), layers);
        app.put("a", "1").put("b", "1").save("backup").succeeds();
        app.maintain().succeeds();
        site.remove(lost);
        RestoreMirror { regions: vec![lost.into()], ..app.restore_mirror() }.succeeds();
        app.save("backup").succeeds();
        assert_eq!(app.prune("backup", 1).report().report.remaining, 2);
        app.check().passes();
    }
}
