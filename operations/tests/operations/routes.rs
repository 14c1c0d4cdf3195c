//! Changes of routes, and the stores that can join one.

use crate::fixture::*;

#[test]
fn change_of_routes_keeps_the_headers_of_atomic_readable() {
    let (site, app) = setup(SINGLE, &[ATOMIC]);
    app.put("a", "1").put("b", "2");
    site.stack("new.toml", &ROUTE.replace("data", "app.toml"), &[]);
    site.at("data").change_route("new.toml").is_refused("a second time");
    site.stack("new.toml", ROUTE, &[]);
    app.change_route("new.toml").is_refused("lacks a layer");
    let new = site.stack("new.toml", ROUTE, &[ATOMIC]);
    assert_eq!(app.change_route("new.toml").report().stats.copied, 1);
    assert_eq!([new.get("a"), new.get("b")], ["1", "2"]);
}

#[test]
fn change_of_routes_from_an_empty_store_is_refused() {
    let (site, app) = setup(ROUTE, &[]);
    site.at("typo").init().change_route("app.toml").is_refused("has no keys");
    site.at("old").put("a", "1").change_route("app.toml").succeeds();
    assert_eq!(app.get("a"), "1");
}

#[test]
fn change_of_a_route_to_its_clone_is_refused() {
    let (site, app) = setup(ROUTE, &[]);
    app.put("a", "1").put("b", "2");
    site.copy("data", "new-data").copy("other", "new-other").stack(
        "new.toml",
        &ROUTE.replace('<', "<new-"),
        &[],
    );
    app.change_route("new.toml").is_refused("is a clone");
}

#[test]
fn store_with_its_own_timers_joins_no_route() {
    let timers: [fn(&Site); 3] = [
        |site| _ = site.at("data").maintain().succeeds(),
        |site| _ = site.at("data").save("backup").succeeds(),
        |site| _ = site.at("other").save("data").succeeds(),
    ];
    for timer in timers {
        let (site, _) = setup(ROUTE, &[]);
        site.at("other").put("a", "1");
        site.at("data").put("b", "1");
        timer(&site);
        site.at("other").change_route("app.toml").is_refused("is in use by itself");
        site.at("data").put("b", "2");
    }
}

#[test]
fn clone_of_a_hot_store_joins_no_route() {
    let (site, _) = maintained(IDLE_TIERS, &[]);
    site.stack("new.toml", &ROUTE.replace("data", "clone.toml"), &[]);
    site.clone_app().change_route("new.toml").is_refused_as(Refusal::Clone);
}

#[test]
fn copy_of_one_member_of_a_route_cannot_change_the_route() {
    // The last store of a route has its records.
    for route in [ROUTE, "[{ keys = 'a', url = <data> }, { url = <other> }]"] {
        let (site, app) = setup(route, &[]);
        app.put("a", "1");
        site.clone_app().change_route("clone").is_refused_as(Refusal::Clone);
        assert_eq!(app.put("b", "2").get("a"), "1");
    }
}

#[test]
fn route_takes_no_block_store_before_its_first_block() {
    let (site, app) = setup(SINGLE, &[]);
    app.create_log(&["blocks"]);
    site.stack("new.toml", "[{ keys = 'a', url = <blocks> }, { url = <other> }]", &[]);
    site.at("other").put("a", "1").change_route("new.toml").is_refused("in use by itself");
    app.append(1..=3).compact().check().read().passes();
}

#[test]
fn nested_route_is_not_joined() {
    let (site, app) = setup(&MIRROR.replace("data", "route.toml"), &[]);
    let route = site.stack("route.toml", ROUTE, &[]);
    app.put("a", "1");
    route.change_route("data").is_refused("part of another combined store");
    app.maintain().succeeds();
    app.check().read().passes();
}

#[test]
fn copies_of_a_route_with_hidden_keys_fail() {
    let (site, app) = setup(ROUTE, &[]);
    app.put("b", "1");
    site.at("data").put_unchecked("a", "1");
    app.save("backup").fails().mentions("hides keys");
    Save { skip_foreign: true, ..app.save("backup") }.succeeds().mentions("hides keys");
    app.migrate("new").fails().mentions("hides keys");
    Migrate { skip_foreign: true, ..app.migrate("new") }.succeeds().mentions("hides keys");
}

#[test]
fn joined_store_needs_no_key_that_the_route_has_replaced() {
    let (site, app) = maintained(SINGLE, &[ENCRYPT]);
    let route_with = |ids: &[u8]| site.stack("route.toml", ROUTE, &[&keys(ids)]);
    route_with(&[1]);
    app.change_route("route.toml").succeeds();
    route_with(&[2, 1]).put("b", "1").rekey(&[]).succeeds();
    site.stack("app.toml", SINGLE, &[&keys(&[2])]);
    route_with(&[2]).change_route("app.toml").succeeds();
    app.rekey(&[]).succeeds();
    site.clone_app().adopt().succeeds();
}
