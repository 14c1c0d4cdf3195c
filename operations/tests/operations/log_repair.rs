//! Repairs of logs that have lost messages or settings.

use leasehold_log::Log;

use crate::fixture::*;

fn create_with_two_partitions(app: &Place) {
    app.init().with(async |store| Log::create(&store, "jobs").partitions(2).await.map(drop));
}

#[test]
fn restore_over_the_cold_segments_of_a_log_needs_a_repair() {
    for partitions in [None, Some(2)] {
        let (site, app) = setup(TIERS, &[]);
        let resize = || partitions.map_or(&app, |count| app.resize(count));
        app.append(1..=3000).maintain().succeeds();
        app.save("backup").succeeds();
        resize().append(3001..=6000).maintain().succeeds();
        site.remove("data");
        site.at("trial").recover_from_cold("cold").succeeds().mentions("cannot be used");
        app.recover_tier().succeeds().mentions("cannot be used");
        app.restore("backup").fails().mentions("not whole: jobs");
        resize().cut_log().succeeds();
        app.assert_messages(1..=6000);
    }
}

#[test]
fn advice_after_a_lost_resize_returns_all_messages() {
    let (site, app) = setup(TIERS, &[]);
    app.append(1..=300).maintain().succeeds();
    site.copy("data", "image");
    app.append(301..=600).resize(2).append(601..=1900).maintain().succeeds();
    site.rename("image", "data");
    app.recover_tier().fails();
    app.cut_log().fails().mentions("had lost a resize");
    app.check().read().passes();
    app.assert_messages(1..=1900);
}

#[test]
fn settings_before_several_changes_hide_no_message() {
    let changes: [fn(&Place); 3] = [
        |app| _ = app.resize(3),
        |app| _ = app.resize(3).resize(4),
        |app| {
            app.delete_log().succeeds();
            create_with_two_partitions(app);
        },
    ];
    for change in changes {
        for resizes_again in [false, true] {
            let (_, app) = setup(SINGLE, &[]);
            create_with_two_partitions(&app);
            let old = app.get(LOG_SETTINGS);
            change(&app);
            app.append(1..=12).put(LOG_SETTINGS, &old);
            if resizes_again {
                app.resize(1);
            }
            app.check().finds("logs", "jobs");
            app.save("backup").fails();
            app.cut_log().run();
            app.append(13..=13).check().read().passes();
            app.assert_messages(1..=13);
        }
    }
}

#[test]
fn cut_of_a_log_without_settings_returns_its_messages() {
    let (site, app) = setup(TIERS, &[ENCRYPT]);
    app.append(1..=1000).maintain().succeeds();
    site.remove("data");
    app.recover_tier().succeeds();
    site.assert_unchanged("", || app.cut_log().dry_run().fails().mentions("has lost its settings"));
    app.cut_log().run().mentions("becomes a shared log");
    app.maintain().succeeds();
    app.save("backup").succeeds();
    assert_eq!(app.messages(), Vec::from_iter(1..=1000));
}

#[test]
fn settings_of_a_deleted_log_hide_no_message_of_the_next() {
    let (_, app) = setup(SINGLE, &[]);
    app.append(0..=0).delete_log().succeeds();
    let old = app.get(LOG_SETTINGS);
    app.save("backup").succeeds();
    app.append(1..=12).put(LOG_SETTINGS, &old);
    app.check().finds("logs", "jobs");
    app.save("backup").fails();
    app.cut_log().succeeds();
    app.check().read().passes();
    assert_eq!(app.messages(), Vec::from_iter(1..=12));
}
