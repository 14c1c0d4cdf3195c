//! A dry run cannot write, refuses what the real run refuses, and names its steps.

use leasehold_composites::renew_clone_id;
use leasehold_log::Retention;
use leasehold_operations::{Mode, Operation, Report, Status, mirror::patterns::SetPatterns};

use crate::fixture::*;

#[test]
fn store_of_a_dry_run_refuses_each_write() {
    let (site, app) = maintained(MIRROR, &[]);
    let write = async {
        let store = app.stack().open_existing().await.unwrap().store;
        let results = [
            store.put("b", "1").await.map(drop),
            store.delete("a").await,
            store.increment("n", 1).await.map(drop),
        ];
        results.map(|result| result.unwrap_err().kind())
    };
    let kinds = site.assert_unchanged("", || block_on(Box::pin(leasehold_stack::dry_run(write))));
    assert_eq!(kinds, [ErrorKind::PermissionDenied; 3]);
}

#[test]
fn removal_of_a_pattern_is_refused_in_a_dry_run() {
    let regions =
        "region = 'eu', regions = [{ name = 'us', url = <us>, keys = 'a' }, { name = 'eu', url = <eu> }]";
    let (site, app) = setup(&format!("{{ write-anywhere = 'm/*', {regions} }}"), &[]);
    app.put("m/1", "1").maintain().succeeds();
    site.stack("app.toml", &format!("{{ {regions} }}"), &[]);
    SetPatterns { url: app.url(), allow_removal: false }.dry_run().is_refused("--allow-removal");
    SetPatterns { url: app.url(), allow_removal: true }.dry_run().succeeds();
}

#[test]
fn ended_migration_is_refused_and_its_release_names_ids() {
    let (_site, app) = maintained(SINGLE, &[]);
    app.migrate("new").succeeds();
    app.migrate("new").dry_run().has_status(Status::Negative).mentions("has ended before");
    assert!(app.release().dry_run().succeeds().steps[0].contains("raise all ids"));
}

#[test]
fn plans_name_the_messages_that_may_go() {
    let (site, app) = setup(MIRROR, &[]);
    app.append(1..=3).with_log(async |log| log.set_retention(Retention::default().with_max_bytes(1)).await);
    let part = app.maintain().dry_run().reports.remove(0);
    assert!(part.summary(Mode::DryRun).lines[0].contains("would remove"), "{part:?}");
    app.sync().succeeds();
    site.remove("data");
    assert!(app.restore_mirror().dry_run().succeeds().steps.iter().any(|step| step.contains("cut each log")));
}

#[test]
fn plan_of_an_adoption_renews_no_clone_id() {
    let (site, app) = maintained(PARTITIONS, &[]);
    site.copy("data", "image");
    block_on(Box::pin(async {
        let open = async |name| site.at(name).stack().open_as_member().await.unwrap().store;
        assert!(renew_clone_id(&[open("other").await, open("data").await], false).await.unwrap());
    }));
    site.rename("image", "data");
    let cx = context(Mode::Write);
    site.assert_unchanged("", || block_on(app.adopt_older().plan(&cx)).map(drop).unwrap());
    assert!(app.adopt_older().succeeds().steps[0].contains("different clones"));
    app.maintain().succeeds();
}
