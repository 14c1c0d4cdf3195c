//! An older type updates the values of a newer one.

use std::{
    collections::{BTreeMap, HashMap, HashSet},
    sync::atomic::{AtomicU64, Ordering},
};

use serde::Deserialize;

use super::*;

/// Returns the new JSON, or the name in the error.
fn update<T: Serialize + DeserializeOwned>(
    stored: &str,
    change: impl FnOnce(&mut T),
) -> Result<String, String> {
    let change = |value: Option<T>| {
        let mut value = value.unwrap();
        change(&mut value);
        Ok::<_, Error>(Change::Put(value))
    };
    match change_json(Some(Bytes::copy_from_slice(stored.as_bytes())), change, |error| error) {
        Ok(Change::Put(json)) => Ok(String::from_utf8(json.into()).unwrap()),
        other => Err(other.unwrap_err().message().split('"').nth(1).unwrap().to_owned()),
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
struct Item {
    n: u32,
}

#[test]
fn unknown_members_return_unchanged_at_each_depth() {
    #[derive(Serialize, Deserialize)]
    struct Cart {
        z: u128,
        item: Option<Item>,
    }
    let stored = r#" {"big":340282366920938463463374607431768211455,"item":{"a\"b":[1.10],"n":1},"z":1} "#;
    let change = |cart: &mut Cart| (cart.z, cart.item) = (u128::MAX, Some(Item { n: 2 }));
    let (max, big) = (u128::MAX, r#""big":340282366920938463463374607431768211455"#);
    assert_eq!(update(stored, change), Ok(format!(r#"{{"z":{max},"item":{{"n":2,"a\"b":[1.10]}},{big}}}"#)));
    assert_eq!(
        update(stored, |cart: &mut Cart| cart.item = None),
        Ok(format!(r#"{{"z":1,"item":null,{big}}}"#))
    );
}

#[test]
fn element_keeps_its_members_unless_it_may_have_changed() {
    let stored = r#"[{"n":1,"gift":true},{"n":2}]"#;
    let run = |change: fn(&mut Vec<Item>)| update(stored, change);
    assert_eq!(run(|all| all.insert(0, Item { n: 3 })).unwrap(), r#"[{"n":3},{"n":1,"gift":true},{"n":2}]"#);
    assert_eq!(run(|all| all[1].n = 5).unwrap(), r#"[{"n":1,"gift":true},{"n":5}]"#);
    assert_eq!(run(|all| _ = all.remove(0)).unwrap(), r#"[{"n":2}]"#);
    assert_eq!(run(|all| all[0].n = 5).unwrap_err(), "gift");
    // Either twin can be the removed one.
    let pop = |all: &mut Vec<Item>| _ = all.pop();
    assert_eq!(update(r#"[{"n":1,"gift":true},{"n":1}]"#, pop).unwrap_err(), "gift");
    assert_eq!(update(r#"[{"n":1,"gift":1},{"n":1,"gift":1}]"#, pop).unwrap(), r#"[{"n":1,"gift":1}]"#);
}

#[test]
fn entry_keeps_its_members_unless_it_may_have_moved() {
    let run = |change: fn(&mut BTreeMap<u8, Item>)| update(r#"{"1":{"n":1,"gift":true}}"#, change);
    assert_eq!(run(|all| _ = all.insert(1, Item { n: 2 })).unwrap(), r#"{"1":{"n":2,"gift":true}}"#);
    assert_eq!(run(BTreeMap::clear).unwrap(), "{}");
    assert_eq!(run(|all| *all = [(2, Item { n: 1 })].into()).unwrap_err(), "gift");
}

#[test]
fn object_that_moves_to_another_field_is_refused() {
    #[derive(Serialize, Deserialize)]
    struct Work {
        open: BTreeMap<u8, Item>,
        next: Vec<Item>,
        done: Vec<Item>,
    }
    let stored = r#"{"open":{"1":{"n":1,"a":1},"2":{"n":1}},"next":[{"n":2,"b":1}],"done":[]}"#;
    let run = |change: fn(&mut Work)| update(stored, change);
    assert_eq!(run(|it| it.done.extend(it.open.remove(&1))).unwrap_err(), "a");
    assert_eq!(run(|it| it.done.append(&mut it.next)).unwrap_err(), "b");
    run(|it| _ = it.open.remove(&1)).unwrap();
}

#[test]
fn set_never_gives_a_member_to_another_element() {
    let elements = Vec::from_iter((0..50).map(|n| format!(r#"{{"n":{n},"gift":{n}}}"#)));
    let stored = format!("[{}]", elements.join(","));
    assert_eq!(update(&stored, |_: &mut HashSet<Item>| ()).unwrap(), stored);
    assert_eq!(update(&stored, |all: &mut HashSet<Item>| all.retain(|it| it.n > 0)).unwrap_err(), "gift");
}

#[test]
fn flattened_and_tagged_types_keep_members() {
    #[derive(Serialize, Deserialize)]
    #[serde(tag = "is")]
    enum Order {
        Open {
            #[serde(flatten)]
            item: Item,
        },
        Closed {},
        Paid {
            #[serde(skip_serializing_if = "Option::is_none")]
            tip: Option<u8>,
        },
    }
    let run = |new| update(r#"{"is":"Open","n":1,"tip":2}"#, |order| *order = new);
    assert_eq!(run(Order::Open { item: Item { n: 3 } }).unwrap(), r#"{"is":"Open","n":3,"tip":2}"#);
    assert_eq!(run(Order::Closed {}).unwrap(), r#"{"is":"Closed","tip":2}"#);
    assert_eq!(run(Order::Paid { tip: Some(7) }).unwrap(), r#"{"is":"Paid","tip":7}"#);
    assert_eq!(run(Order::Paid { tip: None }).unwrap_err(), "tip");
}

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Declared {
    #[serde(alias = "old")]
    new: Vec<Item>,
    #[serde(skip_serializing_if = "Option::is_none")]
    note: Option<String>,
    #[serde(skip_serializing_if = "is_zero")]
    item: Item,
    #[serde(skip_serializing)]
    dropped: Option<String>,
}

fn is_zero(item: &Item) -> bool {
    item.n == 0
}

#[test]
fn aliases_and_skipped_fields_are_known() {
    let stored = r#"{"old":[{"n":1}],"note":null,"item":{"n":0},"dropped":"x"}"#;
    assert_eq!(update(stored, |_: &mut Declared| ()).unwrap(), r#"{"new":[{"n":1}]}"#);
    assert_eq!(update(r#"{"note":"a"}"#, |it: &mut Declared| it.note = None).unwrap(), r#"{"new":[]}"#);
}

#[test]
fn members_inside_an_alias_or_a_skipped_value_are_kept() {
    let stored = r#"{"old":[{"n":1,"a":1}],"item":{"n":0,"b":2},"c":3}"#;
    let expected = r#"{"new":[{"n":1,"a":1}],"c":3,"item":{"n":0,"b":2}}"#;
    assert_eq!(update(stored, |_: &mut Declared| ()).unwrap(), expected);
    let expected = r#"{"new":[{"n":1,"a":1}],"item":{"n":4,"b":2},"c":3}"#;
    assert_eq!(update(stored, |it: &mut Declared| it.item.n = 4).unwrap(), expected);
}

#[test]
fn dropped_field_never_returns() {
    #[derive(Serialize, Deserialize)]
    struct Migrated<T> {
        #[serde(default = "Option::default", skip_serializing)]
        old: Option<T>,
    }
    let stored = r#"{"old":{"n":5,"currency":"EUR"},"a":1}"#;
    assert_eq!(update(stored, |it: &mut Migrated<Item>| assert!(it.old.is_some())).unwrap(), r#"{"a":1}"#);
    assert_eq!(update(stored, |_: &mut Migrated<serde_json::Value>| ()).unwrap(), r#"{"a":1}"#);
}

#[test]
fn member_never_follows_an_object_that_looks_alike() {
    #[derive(Default, Serialize, Deserialize)]
    #[serde(default)]
    struct Twins {
        a: Declared,
        b: Item,
        #[serde(alias = "old")]
        new: Item,
    }
    let stored = r#"{"a":{"n":1,"dropped":"x"},"b":{"n":1,"dropped":"y"}}"#;
    assert!(update(stored, |_: &mut Twins| ()).unwrap().contains(r#""b":{"n":1,"dropped":"y"}"#));
    assert_eq!(update(r#"{"old":{"n":0,"x":1}}"#, |_: &mut Twins| ()).unwrap_err(), "x");
}

#[test]
fn other_spellings_and_unrelated_fields_refuse_nothing() {
    #[derive(Default, Serialize, Deserialize)]
    struct Line {
        name: String,
        price: f64,
    }
    let push = |all: &mut Vec<Line>| all.push(Line::default());
    assert!(update(r#"[{"name":"caf\u00e9","price":10,"x":1}]"#, push).unwrap().contains(r#""x":1"#));
    #[derive(Serialize, Deserialize)]
    struct Job {
        item: Option<Item>,
        error: Option<u8>,
    }
    let fail = |job: &mut Job| (job.item, job.error) = (None, Some(1));
    assert_eq!(update(r#"{"item":{"n":1,"x":1}}"#, fail).unwrap(), r#"{"item":null,"error":1}"#);
}

#[test]
fn default_that_changes_hides_no_member() {
    #[derive(Serialize, Deserialize)]
    struct Stamped {
        #[serde(default = "now")]
        time: u64,
    }
    fn now() -> u64 {
        static TIME: AtomicU64 = AtomicU64::new(0);
        TIME.fetch_add(1, Ordering::Relaxed)
    }
    assert_eq!(update(r#"{"a":1}"#, |_: &mut Stamped| ()).unwrap(), r#"{"time":0,"a":1}"#);
}

#[test]
fn parses_do_not_grow_with_the_entries() {
    static PARSES: AtomicU64 = AtomicU64::new(0);
    #[derive(Serialize, Deserialize)]
    #[serde(from = "HashMap<u32, Item>")]
    struct Counted(HashMap<u32, Item>);
    impl From<HashMap<u32, Item>> for Counted {
        fn from(items: HashMap<u32, Item>) -> Self {
            PARSES.fetch_add(1, Ordering::Relaxed);
            Self(items)
        }
    }
    for (member, parses) in [("", 1), (r#","gift":true"#, 4)] {
        let entries = Vec::from_iter((0..500).map(|n| format!(r#""{n}":{{"n":1{member}}}"#)));
        let json = update(&format!("{{{}}}", entries.join(",")), |_: &mut Counted| ()).unwrap();
        assert_eq!(json.matches(&format!("1{member}}}")).count(), 500);
        assert_eq!(PARSES.swap(0, Ordering::Relaxed), parses);
    }
}
