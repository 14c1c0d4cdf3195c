//! Changes of the encryption key, and the values that still need the old one.

use leasehold_operations::rekey::Rekey;

use crate::fixture::*;

/// Checks that values of `kind` still need the key 1 after `rekey`.
#[track_caller]
fn assert_old_key_is_needed(rekey: Rekey, kind: &str) {
    let needed = rekey.is_negative().report().needed;
    assert!(needed.iter().any(|it| it.key_id == "1" && it.kind == kind), "{needed:?}");
}

#[test]
fn rekey_covers_the_records_of_atomic_below_a_namespace() {
    let site = Site::new();
    let with_keys = |ids: &[u8]| site.stack("app.toml", SINGLE, &[&keys(ids), ATOMIC, NAMESPACE]);
    with_keys(&[1]).put("a", "1");
    assert_eq!(with_keys(&[1, 2]).rekey(&[]).report().rewritten, 0);
    with_keys(&[2, 1]).rekey(&[]).succeeds();
    with_keys(&[2]).put("a", "2").check().read().passes();
}

#[test]
fn rekey_of_a_primary_alone_is_refused() {
    let (site, _) = maintained(MIRROR, &[ENCRYPT]);
    site.stack("job.toml", SINGLE, &[&keys(&[2, 1])])
        .rekey(&[])
        .is_refused("only a part of a combined store");
}

#[test]
fn rekey_advises_no_new_store_for_an_unmounted_one() {
    let (site, app) = maintained(IDLE_TIERS, &[ENCRYPT]);
    site.stack("app.toml", IDLE_TIERS, &[&keys(&[2, 1])]).rekey(&[]).succeeds();
    site.remove("cold");
    app.rekey(&[]).fails().mentions("is mounted");
}

#[test]
fn store_with_verify_above_encrypt_is_rekeyed() {
    let site = Site::new();
    let with_keys = |ids: &[u8]| {
        site.stack("backup.toml", "<backup>", &[&keys(ids)]);
        site.stack("app.toml", SINGLE, &[&keys(ids), "{ verify = { strict = true } }"])
    };
    with_keys(&[1]).put("a", "1").save("backup.toml").succeeds();
    with_keys(&[2, 1]).rekey(&["backup.toml"]).succeeds();
    with_keys(&[2]).check_with("backup.toml").read().passes();
}

#[test]
fn rekey_finds_the_old_key_in_the_trash_below_atomic() {
    let (site, app) = setup(MIRROR, &[ATOMIC, ENCRYPT]);
    app.put("a", "1").put("b", "1").maintain().succeeds();
    site.remove("data/b");
    app.maintain().succeeds();
    site.stack("app.toml", MIRROR, &[ATOMIC, &keys(&[2, 1])]).put("a", "2");
    assert_old_key_is_needed(app.rekey(&[]), "kept values");
}

#[test]
fn snapshot_below_verify_may_need_the_old_key() {
    let (site, app) = setup(SINGLE, &[VERIFY, ENCRYPT]);
    app.put("a", "1");
    site.at("data").save("backup").succeeds();
    site.stack("app.toml", SINGLE, &[VERIFY, &keys(&[2, 1])]);
    assert_old_key_is_needed(app.rekey(&["backup"]), "snapshots");
}

#[test]
fn rekey_after_a_change_of_routes_needs_no_old_key() {
    let (site, app) = saved(SINGLE, &[ENCRYPT]);
    let route = site.stack("route.toml", ROUTE, &[&keys(&[2, 1])]);
    app.change_route("route.toml").succeeds();
    assert!(route.rekey(&[]).report().needed.is_empty());
}

#[test]
fn rekey_refuses_one_key_with_two_ids() {
    let (site, app) = maintained(SINGLE, &[ENCRYPT]);
    site.copy("key1", "key2").stack("app.toml", SINGLE, &[&keys(&[2, 1])]);
    app.rekey(&[]).is_refused("the same bytes");
}

#[test]
fn wrong_key_file_rewrites_nothing() {
    let (site, app) = setup(SINGLE, &[ENCRYPT]);
    app.put("old", "1");
    let rotated = site.stack("rotated.toml", SINGLE, &[&keys(&[2, 1])]);
    rotated.put("new", "1");
    site.copy("key3", "key2");
    rotated.rekey(&[]).is_refused("does not decrypt");
    // Without the record of the layers, the wrong key writes a value that it can read.
    site.remove("data/_leasehold%/frames");
    rotated.put("a", "1").rekey(&[]).is_refused("such as \"new\"");
    assert_eq!(app.get("old"), "1");
}

#[test]
fn encrypted_member_opens_without_the_old_key() {
    let (site, app) = setup(&MIRROR.replace("replica", "replica.toml"), &[]);
    let replica_with = |ids: &[u8]| site.stack("replica.toml", "<replica>", &[&keys(ids)]);
    replica_with(&[1]);
    app.put("a", "1").sync().succeeds();
    replica_with(&[2, 1]).rekey(&[]).is_refused("copy 1 of a mirror");
    // A clone must not give the shared replica a key that production may lack.
    site.clone_app().rekey(&[]).is_refused_as(Refusal::Clone);
    app.rekey(&[]).succeeds();
    replica_with(&[2]);
    app.sync().succeeds();
    app.compare().succeeds();
}

#[test]
fn old_key_is_needed_while_a_block_has_it() {
    let (site, app) = setup(SINGLE, &[ENCRYPT]);
    site.app_in("blocks");
    app.create_log(&["blocks.toml"]).append(1..=1).compact();
    site.stack("app.toml", SINGLE, &[&keys(&[2, 1])]);
    site.app_in("blocks");
    app.rekey(&[]).is_negative().mentions("blocks.toml");
    site.without("blocks", || app.rekey(&[]).fails().mentions("cannot be used"));
    app.rekey(&["blocks.toml"]).succeeds();
    site.copy("key3", "key1");
    assert_eq!(app.messages(), [1]);
}
