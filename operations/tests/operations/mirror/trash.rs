//! Values and logs that return from the trash of a replica.

use leasehold_operations::mirror::trash::{RecoverTrash, TrashReport};

use crate::fixture::*;

/// Returns a mirror with the messages 1 to 3, whose trash has the writes of `lost`.
fn with_log_in_trash(lost: &dyn Fn(&Place)) -> Place {
    let (site, app) = setup(MIRROR, &[]);
    app.append(1..=3).maintain().succeeds();
    site.copy("data", "image");
    lost(&app);
    app.sync().succeeds();
    site.rename("image", "data");
    app.adopt_older().succeeds();
    app
}

#[track_caller]
fn assert_last_slot_is_not_recovered(app: &Place) {
    let slots = app.trash().into_iter().filter(|value| value.key.contains("/slots/"));
    let last = slots.max_by_key(|value| value.key.clone()).unwrap();
    let reports = RecoverTrash { url: app.url(), ids: vec![last.id], since: None }.fails().reports;
    assert!(matches!(reports[..], [.., TrashReport::Ended { lacks_messages: true, .. }]), "{reports:?}");
}

#[test]
fn recovered_slot_leaves_no_gap() {
    let app = with_log_in_trash(&|app| _ = app.append(4..=4).append(5..=5));
    assert_last_slot_is_not_recovered(&app);
    assert_eq!(app.append(10..=10).messages(), [1, 2, 3, 10]);
}

#[test]
fn slots_below_the_segments_do_not_count_as_recovered() {
    let app = with_log_in_trash(&|app| _ = app.append(4..=4));
    app.append(10..=10).maintain().succeeds();
    app.recover_trash().run().mentions("left out");
    assert_last_slot_is_not_recovered(&app);
}

#[test]
fn recovered_log_has_all_messages() {
    let changes: [fn(&Place); 2] = [|app| _ = app.maintain().succeeds(), |app| _ = app.resize(3)];
    for change in changes {
        let app = with_log_in_trash(&|app| {
            change(app.append(4..=6));
            app.append(7..=9);
        });
        for outcome in [app.recover_trash().dry_run(), app.recover_trash().run()] {
            let reports = outcome.fails().mentions("its log has a later state").reports;
            assert!(reports.iter().any(|it| matches!(it, TrashReport::Outdated(_))));
        }
        app.assert_messages(1..=9);
        app.check().read().passes();
    }
}

#[test]
fn recovery_writes_no_empty_slot_into_a_log() {
    let app = with_log_in_trash(&|app| _ = app.append(4..=8).resize(2).maintain().succeeds());
    app.append(10..=12).recover_trash().fails();
    app.append(13..=13);
}

#[test]
fn restore_keeps_the_last_copy_of_a_later_value() {
    let (site, app) = saved(MIRROR, &[]);
    app.put("a", "later").sync().succeeds();
    site.remove("data/a");
    app.restore("backup").succeeds();
    app.recover_trash().succeeds();
    assert_eq!(app.get("a"), "later");
}

#[test]
fn recovered_value_without_its_key_replaces_no_readable_one() {
    let (site, app) = setup(MIRROR, &[ENCRYPT]);
    app.put("a", "1").put("b", "old").maintain().succeeds();
    site.remove("data/b");
    app.maintain().succeeds();
    site.stack("app.toml", MIRROR, &[&keys(&[2, 1])]).put("b", "new").rekey(&[]).is_negative();
    site.stack("app.toml", MIRROR, &[&keys(&[2])]).recover_trash().fails();
    assert_eq!(app.get("b"), "new");
}

#[test]
fn restore_after_a_sync_of_staging_names_its_deletes() {
    let (site, app) = maintained(MIRROR, &[]);
    site.clone_app().delete("a").maintain().succeeds().mentions("leasehold detach in the clone");
    site.remove("data");
    app.restore_mirror()
        .succeeds()
        .mentions("lacks 1 key that is in the trash: \"a\"")
        .never_mentions("namespace");
    app.recover_trash().succeeds();
    assert_eq!(app.get("a"), "1");
}

#[test]
fn contested_replica_is_named_by_a_sync_and_in_staging() {
    let (site, app) = maintained(MIRROR, &[]);
    let staging = site.clone_app();
    staging.put("a", "2").maintain().succeeds();
    app.sync_without_grace().succeeds().mentions("nothing is removed there");
    staging.sync().is_refused("leasehold detach --help");
    // The steps of the note end the contest.
    staging.detach().succeeds();
    app.adopt().succeeds();
    app.sync_without_grace().succeeds().never_mentions("nothing is removed there");
}
