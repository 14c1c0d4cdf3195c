//! Prunes that keep snapshots by hour, day, week, month and year.

use std::time::{Duration, UNIX_EPOCH};

use chrono::NaiveDateTime;
use leasehold_core::{ErrorKind, Store};

use super::{repository, restored, stores, values};
use crate::{
    KeepRule::{self, Daily, Hourly, Last, Monthly, Weekly, Yearly},
    Snapshot,
    catalog::Catalog,
};

/// Creates a repository with a snapshot for each of `times`, and returns it with them.
async fn snapshots_at(times: &[&str]) -> (Store, Vec<Snapshot>) {
    let [source, target, _] = stores();
    for time in times {
        source.put("time", time.to_string()).await.unwrap();
        repository(&target).create(&source).await.unwrap();
    }
    let set_times = |catalog: &mut Catalog| {
        for (snapshot, time) in catalog.snapshots.iter_mut().zip(times) {
            let time: NaiveDateTime = format!("{time}:00").parse().unwrap();
            snapshot.started = UNIX_EPOCH + Duration::from_secs(time.and_utc().timestamp() as u64);
        }
        Ok(true)
    };
    let snapshots = Catalog::change(&target, set_times).await.unwrap().snapshots;
    (target, snapshots)
}

/// Returns the index in `all` and the reasons of each snapshot that the rules would keep.
async fn kept(target: &Store, all: &[Snapshot], rules: &[(KeepRule, usize)]) -> String {
    let report = repository(target).pruning().dry_run().keep_by(rules).await.unwrap();
    assert_eq!(report.kept.len() + report.deleted.len(), all.len());
    let lines = report.kept.iter().map(|(kept, reasons)| {
        let index = all.iter().position(|snapshot| snapshot.id == kept.id).unwrap();
        format!("{index} {}", Vec::from_iter(reasons.iter().map(ToString::to_string)).join("+"))
    });
    Vec::from_iter(lines).join(", ")
}

#[tokio::test]
async fn rules_keep_the_newest_snapshot_of_each_period() {
    let (target, all) = snapshots_at(&[
        "2023-12-29T10:00",
        "2023-12-29T11:00",
        // A Sunday. The next week continues in the next year.
        "2024-12-29T23:59",
        "2024-12-30T00:00",
        "2024-12-31T23:59",
        "2025-01-01T00:00",
        "2025-03-01T08:00",
        "2025-03-01T09:00",
        "2025-03-01T09:59",
    ])
    .await;
    let cases: [(&[_], _); 9] = [
        (&[(Last, 2)], "7 last, 8 last"),
        (&[(Hourly, 2)], "6 hourly, 8 hourly"),
        (&[(Daily, 4)], "3 daily, 4 daily, 5 daily, 8 daily"),
        (&[(Weekly, 3)], "2 weekly, 5 weekly, 8 weekly"),
        (&[(Monthly, 4)], "1 monthly, 4 monthly, 5 monthly, 8 monthly"),
        (&[(Yearly, 3), (Daily, 0)], "1 yearly, 4 yearly, 8 yearly"),
        (&[(Yearly, usize::MAX)], "0 oldest yearly, 1 yearly, 4 yearly, 8 yearly"),
        (&[(Daily, 1), (Weekly, 2), (Yearly, 2)], "4 yearly, 5 weekly, 8 daily+weekly+yearly"),
        (&[(Last, 10)], "0 last, 1 last, 2 last, 3 last, 4 last, 5 last, 6 last, 7 last, 8 last"),
    ];
    for (rules, expected) in cases {
        assert_eq!(kept(&target, &all, rules).await, expected, "{rules:?}");
    }
}

#[tokio::test]
async fn prune_by_rules_leaves_whole_snapshots_and_is_stable() {
    let times = ["2025-01-01T01:00", "2025-01-01T02:00", "2025-01-01T03:00", "2025-01-02T01:00"];
    let (target, all) = snapshots_at(&times).await;
    let repository = repository(&target);
    for deleted in [vec![all[1].id.clone()], vec![]] {
        assert_eq!(repository.pruning().keep_by(&[(Daily, 7)]).await.unwrap().deleted, deleted);
    }
    for index in [0, 2, 3] {
        let [expected, ..] = stores();
        expected.put("time", times[index]).await.unwrap();
        assert_eq!(restored(&repository, &all[index]).await, values(&expected).await);
    }
}

#[tokio::test]
async fn incomplete_snapshot_displaces_no_complete_one() {
    let (target, all) = snapshots_at(&[
        "2025-01-01T01:00",
        "2025-01-01T02:00",
        "2025-01-01T03:00",
        "2025-01-02T01:00",
        "2025-01-03T01:00",
        "2025-01-03T02:00",
    ])
    .await;
    for index in [0, 3] {
        repository(&target).set_damaged(&all[index], 1).await.unwrap();
    }
    // The catalog does not know of this damage.
    for entry in target.list(format!("_snapshots/data/{}/", all[5].id)).await.unwrap() {
        target.delete(entry.key).await.unwrap();
    }
    let newer = "2 daily, 3 incomplete, 4 daily, 5 incomplete";
    assert_eq!(kept(&target, &all, &[(Daily, 2)]).await, newer);
    assert_eq!(kept(&target, &all, &[(Daily, 3)]).await, format!("0 incomplete, 1 oldest daily, {newer}"));
}

#[tokio::test]
async fn wrong_clock_costs_a_rule_only_one_period() {
    let times = ["2025-01-01T01:00", "2025-01-02T01:00", "2099-01-01T01:00", "2025-01-02T02:00"];
    let (target, all) = snapshots_at(&times).await;
    assert_eq!(kept(&target, &all, &[(Daily, 1)]).await, "3 daily");
    assert_eq!(kept(&target, &all, &[(Daily, 3)]).await, "0 daily, 2 daily, 3 daily");
}

#[tokio::test]
async fn rules_that_keep_nothing_are_refused() {
    let (target, _) = snapshots_at(&["2025-01-01T01:00"]).await;
    for rules in [&[][..], &[(Daily, 0)]] {
        let error = repository(&target).pruning().keep_by(rules).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::InvalidInput);
    }
    assert_eq!(repository(&target).complete().await.unwrap().len(), 1);
}
