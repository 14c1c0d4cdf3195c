//! The rules of `snapshot prune`. The crate `leasehold-snapshots` tests their calendar.

use serde_json::json;

use crate::support::workspace::Workspace;

const THREE_SNAPSHOTS: &str = "$LH init backup; $LH init data; for n in 1 2 3; do $LH --store data put a $n; $LH --store data snapshot create backup; done";

#[test]
fn dry_run_shows_why_each_snapshot_stays() {
    let workspace = Workspace::new(THREE_SNAPSHOTS);
    let prune =
        |options: &str| workspace.run(&format!("$LH --store data snapshot prune backup {options}")).expect(0);
    let all = "--keep-last 1 --keep-hourly 1 --keep-daily 1 --keep-weekly 1 --keep-monthly 1 --keep-yearly 1";
    let text = prune(&format!("{all} --dry-run")).stdout;
    let lines: Vec<_> = text.lines().collect();
    assert!(lines[0].starts_with("would keep snapshot "), "{text}");
    assert!(lines[0].ends_with("Z: last, hourly, daily, weekly, monthly, yearly"), "{text}");
    assert_eq!(text.matches("would delete snapshot").count(), 2, "{text}");

    assert_eq!(prune("--keep-last unlimited --json").json()["remaining"], 3);
    let report = prune("--keep 2 --keep-daily 1 --keep-weekly 0 --json").json();
    let reasons: Vec<_> = report["kept"].as_array().unwrap().iter().map(|kept| &kept["reasons"]).collect();
    assert_eq!((json!(reasons), &report["remaining"]), (json!([["last"], ["last", "daily"]]), &json!(2)));
}

#[test]
fn mistaken_rules_delete_nothing() {
    let workspace = Workspace::new(THREE_SNAPSHOTS);
    for options in ["", "--keep-daily 0", "--keep-daily 7d", "--keep-daily 1 abc", "--keep 1 --keep-last 2"] {
        workspace.run(&format!("$LH --store data snapshot prune backup {options}")).expect(2);
    }
    assert_eq!(workspace.run("$LH snapshot list backup --json").expect(0).json_lines().len(), 3);
}
