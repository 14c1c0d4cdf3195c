//! The command `ids`.

mod changed_stores;

use crate::support::{Running, TestStore};

#[test]
fn range_is_split_into_at_most_40000_parts() {
    let store = TestStore::new();
    store.run(["ids", "allocate", "orders", "1000000000000000000"]).expect(0);
    let range = store.run(["ids", "allocate", "orders", "5000000000"]).expect(0).stdout;
    let split = |parts| store.run(["ids", "split", "orders", range.trim(), parts]);
    split("4000000000").expect_error(2, "at most 40000 parts");
    assert_eq!(split("40000").expect(0).stdout.lines().count(), 40_000);
}

#[test]
fn printed_range_can_be_split_and_released() {
    let store = TestStore::new();
    let range = store.run(["ids", "allocate", "orders", "1000"]).expect(0).stdout;
    assert!(range.starts_with("orders:0-1000:"), "{range}");
    let parts = store.run(["ids", "split", "orders", range.trim(), "3", "--from", "10"]).expect(0).stdout;
    let parts: Vec<&str> = parts.lines().collect();
    let starts: Vec<&str> = parts.iter().map(|part| part.split(':').nth(1).unwrap()).collect();
    assert_eq!(starts, ["10-340", "340-670", "670-1000"]);
    store.run(["ids", "release", "orders", parts[2], "--from", "900"]).expect(0);
    let released =
        store.run(["ids", "release", "orders", parts[0], "--from", "10", "--json"]).expect(0).json();
    assert_eq!(released, serde_json::json!({"released": {"start": 10, "end": 340}}));
    // Released ids are allocated again. Ids that were used or split are not.
    let again = store.run(["ids", "allocate", "orders", "100", "--json"]).expect(0).json();
    assert_eq!((&again["start"], &again["end"]), (&10.into(), &110.into()));
    let range = again["range"].as_str().unwrap();
    let parts = store.run(["ids", "split", "orders", range, "2", "--json"]).expect(0).json_lines();
    assert_eq!((&parts[0]["end"], &parts[1]["start"]), (&60.into(), &60.into()));
}

#[test]
fn used_or_invalid_range_is_refused() {
    let store = TestStore::new();
    let range = store.run(["ids", "allocate", "orders", "10"]).expect(0).stdout;
    let range = range.trim();
    store.run(["ids", "release", "orders", range, "--from", "11"]).expect_error(2, "11");
    store.run(["ids", "split", "orders", range, "11"]).expect_error(2, "11 parts");
    store
        .run(["ids", "release", "orders", &range.replace("0-10", "0-99"), "--from", "0"])
        .expect_error(2, "0-99");
    // The text of a range does not show which ids were used.
    assert!(store.run(["ids", "release", "orders", range]).expect(2).stderr.contains("--from"));
    store.run(["ids", "release", "orders", range, "--from", "0"]).expect(0);
    store.run(["ids", "release", "orders", range, "--from", "0"]).expect_error(2, "already");
    store.run(["ids", "split", "orders", range, "2"]).expect_error(2, "already");
    store.run(["ids", "allocate", "orders", "0"]).expect_error(2, "at least one");
    store.run(["ids", "allocate", "a/b", "1"]).expect_error(2, "a/b");
    store.run(["ids", "allocate", "orders", "18446744073709551615"]).expect(0);
    store.run(["ids", "allocate", "orders", "18446744073709551615"]).expect_error(4, "sequence");
}

#[test]
fn concurrent_allocations_share_no_id() {
    let store = TestStore::new();
    store.run(["ids", "allocate", "orders", "1"]).expect(0);
    let start = |_| Running::start(store.command(["ids", "allocate", "orders", "7", "--json"]));
    let running: Vec<Running> = (0..24).map(start).collect();
    let ranges = running.into_iter().map(|running| running.wait().expect(0).json());
    let mut starts: Vec<u64> = ranges.map(|range| range["start"].as_u64().unwrap()).collect();
    starts.sort_unstable();
    assert_eq!(starts, (0..24).map(|number| 1 + 7 * number).collect::<Vec<u64>>());
}
