//! Snapshots of logs, and restores into logs that have changed.

use leasehold_log::Position;

use crate::fixture::*;

type Step = fn(&Place) -> &Place;

/// Returns each combination of slots and segments in the snapshot and in the store.
fn compactions() -> [[Step; 2]; 4] {
    let keep: Step = |app| app;
    [[keep, keep], [keep, Place::compact], [Place::compact, keep], [Place::compact, Place::compact]]
}

#[test]
fn snapshot_of_a_log_with_old_settings_is_incomplete() {
    let (_, app) = setup(SINGLE, &[]);
    let old = app.append(1..=1).get(LOG_SETTINGS);
    app.resize(2).append(2..=2).maintain().succeeds();
    assert!(!app.put(LOG_SETTINGS, &old).save("backup").fails().report().is_complete());
}

#[test]
fn snapshot_of_the_same_log_keeps_the_later_messages() {
    for [before, after] in compactions() {
        let (_, app) = setup(SINGLE, &[]);
        before(app.append(1..=1).append(2..=2)).append(3..=3).save("backup").succeeds();
        after(app.append(4..=4)).append(5..=5).delete(LOG_SETTINGS);
        // A saved segment can end after the root, which the cut corrects.
        assert_eq!(app.restore("backup").run().report().stats.logs, 1);
        app.cut_log().succeeds();
        assert_eq!(app.messages(), [1, 2, 3, 4, 5]);
    }
}

#[test]
fn snapshot_of_another_history_overwrites_no_message() {
    for [before, after] in compactions() {
        let (site, app) = setup(SINGLE, &[]);
        app.append(1..=1);
        site.copy("data", "image");
        before(app.append(2..=2).append(3..=3)).save("backup").succeeds();
        site.rename("image", "data");
        after(app.append(8..=8).append(9..=9)).delete(LOG_SETTINGS);
        app.restore("backup").is_negative();
        app.cut_log().succeeds();
        assert_eq!(app.messages(), [1, 8, 9]);
    }
}

#[test]
fn damaged_settings_are_not_blamed_on_the_repository() {
    let (_, app) = setup(SINGLE, &[]);
    app.append(1..=1).save("backup").succeeds();
    app.append(2..=2).put(LOG_SETTINGS, "damage");
    app.restore("backup").is_negative().mentions("the settings of log");
    app.delete(LOG_SETTINGS).restore("backup").succeeds();
    app.cut_log().succeeds();
    assert_eq!(app.messages(), [1, 2]);
}

#[test]
fn restore_of_only_a_log_raises_ids() {
    let (site, app) = setup(SINGLE, &[]);
    let used = app.append(1..=1).allocate();
    app.save("backup").succeeds();
    RestoreSnapshot { prefix: Some("_cluster/logs/jobs/".into()), ..site.at("new").restore("backup") }
        .succeeds();
    assert!(site.at("new").allocate() >= used + 10);
}

#[test]
fn restore_of_a_deleted_log_finds_nothing() {
    let (_, app) = setup(SINGLE, &[]);
    app.put("a", "1").append(1..=1).delete_log().succeeds();
    app.save("backup").succeeds();
    let restore = RestoreSnapshot { prefix: Some("_cluster/logs/jobs/".into()), ..app.restore("backup") };
    assert!(restore.is_negative().mentions("no key").reports.is_empty());
}

#[test]
fn restored_log_that_has_changed_is_not_equal() {
    let changes: [fn(&Site); 4] = [
        |site| site.at("new").with_log(async |log| log.trim(Position::new(0, 0, 200)).await),
        |site| _ = site.at("new").append(0..=0),
        |site| Damage::Remove.apply(&site.files("new", "segments")),
        |site| Damage::Truncate(100).apply(&site.files("new", "segments")),
    ];
    for change in changes {
        let (site, app) = setup(SINGLE, &[]);
        app.append(1..=300).save("backup").succeeds();
        let restore = || site.at("new").restore("backup");
        restore().succeeds();
        restore().succeeds();
        change(&site);
        assert_eq!(restore().is_negative().report().stats.existing_logs.count(), 1);
    }
}
