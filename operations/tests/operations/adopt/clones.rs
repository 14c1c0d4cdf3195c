//! Which stores count as clones, and which as originals.

use crate::fixture::*;

#[test]
fn encrypted_original_migrated_by_url_stays_the_original() {
    for layers in [&[ENCRYPT][..], &[ENCRYPT, ATOMIC], &[VERIFY]] {
        let (site, _) = saved(SINGLE, layers);
        site.at("data").migrate("new").succeeds();
        site.app_in("new").check_with("backup").passes();
    }
}

#[test]
fn clone_with_a_namespace_above_atomic_is_recognised() {
    for lowest in ["", ENCRYPT] {
        let (site, app) = saved(SINGLE, &[lowest, ATOMIC, NAMESPACE]);
        let clone = site.clone_app();
        app.check().read().passes();
        assert!(!clone.adopt().dry_run().succeeds().report().clones.is_empty());
        site.stack("all.toml", SINGLE, &[lowest, ATOMIC]).save("blocks").succeeds();
        site.stack("new.toml", "<new>", &[lowest, ATOMIC]).restore("blocks").succeeds();
    }
}

#[test]
fn directory_with_the_same_inodes_is_born_later() {
    // The directory and its values keep their inodes, as a backup can after the original was deleted.
    for layer in ["", ENCRYPT] {
        let (site, app) = saved(SINGLE, &[layer]);
        site.copy("data/.leasehold", "image").rename("image", "data/.leasehold");
        assert_eq!(app.adopt().dry_run().succeeds().report().clones.len(), 1);
    }
}

#[test]
fn moved_or_recovered_store_is_no_clone() {
    let assert_original = |store, relocate: fn(&Site)| {
        let (site, app) = maintained(store, &[ENCRYPT]);
        app.save("backup").succeeds();
        let new = site.app_in("new");
        relocate(&site);
        new.maintain().succeeds().never_mentions("clone");
        assert!(!new.save("backup").succeeds().never_mentions("clone").report().is_of_a_copy());
        assert_eq!(new.check_with("backup").passes().findings().count(), 0);
    };
    assert_original(MIRROR, |site| _ = site.remove("data").at("new.toml").restore_mirror().succeeds());
    assert_original(IDLE_TIERS, |site| {
        site.copy("data", "new").remove("data").at("new.toml").recover_tier().succeeds();
    });
    assert_original(IDLE_TIERS, |site| _ = site.at("new.toml").move_tier_from("data").succeeds());
    assert_original(ROUTE, |site| _ = site.at("app.toml").change_route("new.toml").succeeds());
    assert_original(SINGLE, |site| _ = site.at("data").migrate("new").succeeds());
}

#[test]
fn moved_original_keeps_its_blocks() {
    let assert_keeps_blocks = |old, new, relocate: fn(&Place, &Place)| {
        let (site, old) = setup(old, &[]);
        let new = site.stack("new.toml", new, &[]);
        old.create_log(&["blocks"]).append(1..=3).maintain().succeeds();
        relocate(&old, &new);
        new.append(4..=6).maintain().succeeds();
        new.check().passes();
        new.assert_messages(1..=6);
    };
    assert_keeps_blocks(IDLE_TIERS, "{ hot = <new>, cold = <cold> }", |_, new| {
        new.move_tier_from("data").succeeds();
    });
    assert_keeps_blocks(ROUTE, SINGLE, |old, _| _ = old.change_route("new.toml").succeeds());
    assert_keeps_blocks(MIRROR, SINGLE, |old, _| _ = Detach { force: true, ..old.detach() }.succeeds());
}

#[test]
fn saved_namespace_with_a_second_partition_is_no_clone() {
    for layer in ["", ENCRYPT] {
        let (site, app) = maintained(SINGLE, &[NAMESPACE, layer]);
        app.save("backup").succeeds();
        site.stack("app.toml", "{ partitions = [<data>, <two>] }", &[NAMESPACE, layer]).init();
        app.check_with("backup").passes();
        assert!(!app.save("backup").report().is_of_a_copy());
        app.maintain().succeeds();
    }
}

#[test]
fn store_with_two_levels_of_encryption_is_no_clone() {
    let (site, app) = setup("{ hot = <data>, cold = <cold.toml> }", &[ENCRYPT]);
    site.stack("cold.toml", "<cold>", &[ENCRYPT]);
    app.put("a", "1").save("backup").succeeds();
    app.rekey(&[]).succeeds();
    site.rename("data", "old").copy("old", "data");
    app.rekey(&[]).is_refused_as(Refusal::Clone);
}

#[test]
fn store_restored_by_urls_replaces_a_lost_primary() {
    let (site, app) = maintained(MIRROR, &[]);
    app.save("backup").succeeds();
    site.remove("data").at("data").restore_from_replica("replica").succeeds();
    app.put("a", "new").maintain().succeeds().mentions("may both use");
    assert_eq!(site.at("replica").get("a"), "new");
    Adopt { skip_ids: KEEP_IDS, ..app.adopt() }.succeeds();
    app.maintain().succeeds().never_mentions("may both use");
}

#[test]
fn encrypted_clone_has_the_history_until_it_is_detached() {
    let (site, app) = setup(SINGLE, &[ENCRYPT]);
    let history = |store: &Place| store.save("backup").report().source_id().unwrap().to_owned();
    let original = history(app.put("a", "1"));
    let staging = site.clone_app();
    assert_eq!(history(&staging), original);
    staging.detach().succeeds();
    assert_ne!(history(&staging), original);
    assert_eq!(history(&app), original);

    let moved = site.copy("data", "moved").app_in("moved");
    assert_eq!(history(&moved), original);
    moved.adopt().succeeds();
    assert_eq!(history(&moved), original);
}

#[test]
fn takeover_from_a_live_store_of_any_kind_is_refused() {
    for (old, layer) in [
        ("[{ keys = 'a/*', url = <old/a b> }, { url = <old/rest> }]", ""),
        ("{ partitions = [<old/1>, <old/2>] }", ""),
        ("<old>", VERIFY),
        ("<old>", NAMESPACE),
    ] {
        // A hot store cannot have a layer that encodes values.
        for store in [MIRROR, EAGER_TIERS].into_iter().filter(|store| *store == MIRROR || layer != VERIFY) {
            let site = Site::new();
            let [live, trial] = ["old", "new"].map(|name| {
                std::fs::create_dir(site.path(name)).unwrap();
                let file = format!("{name}.toml");
                site.stack(&file, &old.replace("old", name), &[layer]);
                site.stack(&format!("outer-{file}"), &store.replace("data", &file), &[])
            });
            live.put("a/1", "1").maintain().succeeds();
            match store {
                MIRROR => trial.restore_mirror().is_refused("still exists"),
                _ => trial.recover_tier().is_refused("still exists"),
            }
            live.maintain().succeeds();
            site.remove("old");
            match store {
                MIRROR => _ = trial.restore_mirror().succeeds(),
                _ => _ = trial.recover_tier().succeeds(),
            }
            assert_eq!(trial.get("a/1"), "1");
        }
    }
}
