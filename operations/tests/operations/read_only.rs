//! Jobs on a stack file with the layer `read-only`.

use leasehold_operations::{mirror::patterns::SetPatterns, tier::change::RepairTier};

use crate::fixture::*;

#[track_caller]
fn assert_refused(site: &Site, job: impl Run) {
    site.assert_unchanged("", || job.is_refused("has the layer read-only"));
}

#[test]
fn tier_jobs_through_read_only_are_refused() {
    let (site, app) = setup(EAGER_TIERS, &[]);
    app.put("a", "1");
    let reader = site.stack("reader.toml", EAGER_TIERS, &[READ_ONLY]);
    assert_refused(&site, reader.run_tiers());
    assert_refused(&site, RepairTier { url: reader.url() });
    assert_refused(&site, reader.recover_tier());
    assert_refused(
        &site,
        site.stack("moved.toml", &EAGER_TIERS.replace("data", "new"), &[READ_ONLY]).move_tier_from("data"),
    );
    assert_refused(
        &site,
        site.stack("outer.toml", "[{ keys = 'a', url = <reader.toml> }, { url = <rest> }]", &[]).run_tiers(),
    );
    assert_eq!(reader.run_tiers().dry_run().succeeds().report().stats.moved, 1);
    assert_eq!(app.run_tiers().report().stats.moved, 1);
}

#[test]
fn mirror_jobs_through_read_only_are_refused() {
    let (site, app) = maintained(MIRROR, &[]);
    let reader = site.stack("reader.toml", MIRROR, &[READ_ONLY]);
    reader.compare_contents().succeeds();
    site.remove("data/a");
    assert_refused(&site, reader.maintain());
    assert_refused(&site, reader.sync());
    assert_refused(&site, reader.heal());
    assert_refused(&site, reader.recover_trash());
    assert_refused(&site, reader.set_replicas());
    assert_refused(&site, reader.restore_mirror());
    assert_eq!(reader.sync().dry_run().succeeds().report().deleted, 1);
    assert_eq!(app.sync().report().deleted, 1);
}

#[test]
fn moves_of_keys_through_read_only_are_refused() {
    let (site, app) = setup(PARTITIONS, &[]);
    app.put("a", "1");
    let reader = site.stack("reader.toml", PARTITIONS, &[READ_ONLY]);
    assert_refused(&site, reader.move_partitions());
    reader.move_partitions().dry_run().succeeds();

    let (site, app) = setup(SINGLE, &[]);
    app.put("a", "1");
    let reader = site.stack("reader.toml", SINGLE, &[READ_ONLY]);
    site.stack("route.toml", ROUTE, &[]);
    assert_refused(&site, reader.change_route("route.toml"));
    assert_refused(&site, SetPatterns { url: reader.url(), allow_removal: false });
    app.change_route("route.toml").succeeds();
}
