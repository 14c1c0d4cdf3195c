//! The parts of a maintenance run.

use leasehold_log::{Scaling, ScalingReason};
use leasehold_operations::{
    Mode,
    maintain::{Task, Work},
};

use crate::fixture::*;

#[test]
fn maintain_without_its_lease_still_works_and_fails() {
    let regions = "[{ name = 'eu', url = <eu> }, { name = 'us', url = <us>, keys = 'a' }]";
    let (site, app) = maintained(&format!("{{ region = 'eu', regions = {regions} }}"), &[]);
    site.remove("eu/a").write("eu/_leasehold%/maintenance%/_locks%/leasehold-maintain", "x");
    let parts = app.maintain().fails().reports;
    let results = Vec::from_iter(parts.iter().map(|part| (part.task, part.problems().is_empty())));
    assert_eq!(results, [(Task::Lease, false), (Task::Mirror, true)]);
    assert_eq!(site.at("eu").get("a"), "1");
}

#[test]
fn timer_on_an_old_hot_store_hinders_no_recovery() {
    let (site, app) = setup(&TIERS.replace("1KiB", "100B"), &[]);
    app.append(1..=10).maintain().succeeds();
    app.append(11..=20);
    site.copy("data", "image");
    app.append(21..=900).maintain().succeeds();
    app.maintain().succeeds();
    site.rename("image", "data");
    assert!(app.maintain().fails().reports.iter().all(|part| part.task != Task::Log));
    app.recover_tier().dry_run().succeeds();
}

#[test]
fn log_outside_of_its_range_is_resized() {
    let (site, app) = setup(SINGLE, &[]);
    let decide = |mode| {
        app.maintain().run_in(mode).succeeds().reports.into_iter().find_map(|part| {
            match (part.task, part.result) {
                (Task::Scaling, Ok(Work::Scaled(plan))) => Some((plan.from, plan.to, plan.reason)),
                _ => None,
            }
        })
    };
    app.append(1..=3);
    assert_eq!(decide(Mode::Write), None);
    app.with_log(async |log| log.set_scaling(Some(Scaling::new(2, 4).with_max_rate(100))).await);
    let resize = Some((1, 2, ScalingReason::OutOfRange));
    assert_eq!(site.assert_unchanged("", || decide(Mode::DryRun)), resize);
    assert_eq!(decide(Mode::Write), resize);
    assert_eq!(decide(Mode::Write), Some((2, 2, ScalingReason::Measuring)));
    app.append(4..=6).assert_messages(1..=6);
}
