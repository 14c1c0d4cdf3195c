//! The public functions `maintain` and `check`.

use leasehold_coordination::{Leases, Node};
use leasehold_operations::{
    health::Health,
    maintain::{Task, Work},
    service::{Maintain, MaintenanceReport, check, maintain},
};

use crate::fixture::*;

#[track_caller]
fn run(call: Maintain) -> MaintenanceReport {
    block_on(call.into_future()).unwrap()
}

fn moved_values(report: &MaintenanceReport) -> Option<u64> {
    report.parts.iter().find_map(|part| match &part.result {
        Ok(Work::Tiered(pass)) => Some(pass.stats.moved),
        _ => None,
    })
}

#[test]
fn maintain_and_check_in_a_spawned_task_do_all_work() {
    let (_, app) = nested();
    let stack = app.stack();
    let service = async move { (maintain(&stack).await.unwrap(), check(&stack).read().await.unwrap()) };
    let (maintained, checked) = block_on(Box::pin(async { tokio::spawn(service).await.unwrap() }));
    assert!(maintained.is_complete(), "{maintained:?}");
    let tasks = Vec::from_iter(maintained.parts.iter().map(|part| part.task));
    assert_eq!(tasks, [Task::Log, Task::Blocks, Task::Partitions, Task::Tier, Task::Mirror]);
    assert_eq!(moved_values(&maintained), Some(1));
    assert_eq!(checked.health(), Health::Good);
}

#[test]
fn maintain_dry_run_writes_nothing() {
    let (site, app) = nested();
    let planned = site.assert_unchanged("", || run(maintain(&app.stack()).dry_run()));
    assert!(matches!(planned.parts[0].result, Ok(Work::WouldCompact(_))));
    assert_eq!(moved_values(&planned), Some(1));
}

#[test]
fn maintain_with_a_held_lease_names_the_holder() {
    let (site, app) = maintained(MIRROR, &[]);
    site.remove("replica/a");
    block_on(Box::pin(async {
        let primary = site.at("data").stack().open_as_member().await?.store;
        let leases =
            Leases::connect(primary.namespace("_leasehold/maintenance")?, Node::new("host-2")?).await?;
        let lease = leases.acquire("leasehold-maintain").await?;
        let report = maintain(&app.stack()).await?;
        assert_eq!(report.other_process.as_deref(), Some("host-2"));
        assert!(report.parts.is_empty() && !report.is_complete());
        lease.release().await
    }))
    .unwrap();
    assert!(!site.path("replica/a").exists());
    assert!(run(maintain(&app.stack())).is_complete());
    assert_eq!(site.at("replica").get("a"), "1");
}

#[test]
fn maintain_after_a_failed_part_runs_the_others() {
    let (site, app) = nested();
    app.put("_cluster/logs/broken/settings", "x");
    site.remove("replica/b").remove("cold1");
    let report = run(maintain(&app.stack()));
    assert!(!report.is_complete());
    let tasks = |is_done| {
        Vec::from_iter(report.parts.iter().filter(|it| it.problems().is_empty() == is_done).map(|it| it.task))
    };
    assert_eq!(tasks(false), [Task::Store, Task::Log, Task::Tier]);
    assert_eq!(tasks(true), [Task::Log, Task::Blocks, Task::Mirror]);
    assert_eq!(site.at("replica").get("b"), "small");
}

#[test]
fn maintain_after_the_grace_period_empties_the_trash() {
    let (site, app) = maintained(MIRROR, &[]);
    app.put("b", "2");
    site.remove("data/a");
    for _ in 0..2 {
        run(maintain(&app.stack()));
        assert_eq!(app.trash().len(), 1);
    }
    run(maintain(&app.stack()).grace(Duration::ZERO));
    assert!(app.trash().is_empty());
}

#[test]
fn maintain_and_check_without_a_whole_store_fail() {
    let (site, _) = maintained(MIRROR, &[]);
    for (name, kind) in [("replica", ErrorKind::InvalidInput), ("missing", ErrorKind::StoreNotFound)] {
        let stack = site.at(name).stack();
        assert_eq!(block_on(maintain(&stack).into_future()).unwrap_err().kind(), kind);
        assert_eq!(check(&stack).verdict().unwrap_err().kind(), kind);
    }
}

#[test]
fn maintain_read_only_mirror_allows_only_a_dry_run() {
    let (site, _) = maintained(MIRROR, &[]);
    let stack = site.stack("reader.toml", MIRROR, &[READ_ONLY]).stack();
    assert_eq!(block_on(maintain(&stack).into_future()).unwrap_err().kind(), ErrorKind::InvalidInput);
    assert!(run(maintain(&stack).dry_run()).is_complete());
}

#[test]
fn check_of_all_parts_writes_nothing() {
    let (site, app) = nested();
    app.maintain().succeeds();
    app.save("backup").succeeds();
    let report = site.assert_unchanged("", || app.check_with("backup").read().passes());
    assert!(report.not_checked.is_empty(), "{report:?}");
}

#[test]
fn check_with_a_repository_needs_a_snapshot() {
    let (site, app) = maintained(SINGLE, &[]);
    let (stack, repository) = (app.stack(), site.at("backup").stack());
    check(&stack).passes();
    check(&stack).repository(&repository).finds("snapshots", "no snapshot");
    app.save("backup").succeeds();
    check(&stack).repository(&repository).passes();
}

#[test]
fn check_with_read_finds_damaged_contents() {
    let (site, app) = nested();
    app.maintain().succeeds();
    app.save("backup").succeeds();
    for name in ["replica/b", "blocks/_cluster%", "backup/_snapshots%/data%"] {
        Damage::Rot(2).apply(&site.files(name, ""));
    }
    app.check_with("backup").passes();
    let report = app.check_with("backup").read().verdict().unwrap();
    for (name, words) in
        [("mirrors", "differs in 1 key"), ("logs", "1 copy is missing"), ("snapshots", "cannot restore")]
    {
        let part = report.parts.iter().find(|part| part.name == name).unwrap();
        assert_eq!(part.health(), Health::Problem);
        assert!(part.findings.iter().any(|it| it.to_string().contains(words)), "{part:?}");
    }
}

#[test]
fn check_with_a_source_name_finds_a_read_only_store() {
    let (site, app) = setup(SINGLE, &[READ_ONLY]);
    site.at("data").put("a", "1");
    Save { name: Some("archive".into()), ..app.save("backup") }.succeeds();
    app.check_with("backup").source_name("other").finds("snapshots", "no snapshot");
    app.check_with("backup").source_name("archive").passes();
}

#[test]
fn check_after_the_max_age_warns() {
    let (_, app) = saved(SINGLE, &[]);
    app.check_with("backup").max_age(Duration::from_hours(1)).passes();
    app.check_with("backup").max_age(Duration::ZERO).warns("snapshots", "The newest snapshot");
}
