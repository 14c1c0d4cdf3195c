use leasehold_core::{
    Result, Store,
    safety::{Membership, Role},
};
use leasehold_memory::Memory;
use leasehold_testkit::{Moment, Stop};

use super::{Route, RouteChange, RouteStats};
use crate::store_content::{backup, keys, text};

const KEYS: [&str; 3] = ["a/1", "b/1", "c/1"];

/// The index of the default store, and patterns with the indexes of their stores.
type Layout = (usize, &'static [(&'static str, usize)]);

const PLAIN: Layout = (0, &[]);
const ONE: Layout = (0, &[("a/**", 1)]);
const OTHER_KEYS: Layout = (0, &[("b/**", 1)]);
const OTHER_STORE: Layout = (0, &[("a/**", 2)]);
const OTHER_DEFAULT: Layout = (2, &[("a/**", 1), ("b/**", 1)]);
const WITHOUT_FIRST: Layout = (2, &[("a/**", 1)]);

fn route(stores: &[Store], (default, patterns): Layout) -> Route {
    let add =
        |route: Route, (pattern, index): &(&str, usize)| route.keys(pattern, stores[*index].clone()).unwrap();
    patterns.iter().fold(Route::new(stores[default].clone()), add)
}

async fn open(stores: &[Store], layout: Layout) -> Result<Store> {
    if layout.1.is_empty() { Ok(stores[layout.0].clone()) } else { route(stores, layout).open().await }
}

async fn filled(layout: Layout) -> [Store; 3] {
    let stores = [(); 3].map(|()| Store::new(Memory::new()));
    let store = open(&stores, layout).await.unwrap();
    for key in KEYS {
        store.put(key, key).await.unwrap();
    }
    stores
}

async fn change(stores: &[Store], old: Layout, new: Layout) -> Result<RouteStats> {
    RouteChange::plan(route(stores, old), route(stores, new)).await?.apply().await
}

/// Checks that `layout` shows all values, and that no store has another one.
async fn assert_complete(stores: &[Store], layout: Layout) {
    let store = open(stores, layout).await.unwrap();
    for key in KEYS {
        assert_eq!(text(&store, key).await.as_deref(), Some(key), "{layout:?}");
    }
    let mut count = 0;
    for store in stores {
        count += keys(store).await.len();
    }
    assert_eq!(count, KEYS.len(), "{layout:?}");
}

#[tokio::test]
async fn change_stopped_at_any_call_is_continued_or_undone() {
    let changes = [
        (PLAIN, ONE),
        (ONE, PLAIN),
        (ONE, OTHER_KEYS),
        (ONE, OTHER_STORE),
        (ONE, OTHER_DEFAULT),
        (PLAIN, WITHOUT_FIRST),
    ];
    for ((old, new), is_undone) in changes.into_iter().flat_map(|change| [(change, false), (change, true)]) {
        for call in 0.. {
            let (stores, stop) = (filled(old).await, Stop::new(Moment::After));
            let stopping = |store: &Store| stop.wrap(store);
            let stopped = stores.each_ref().map(stopping);
            stop.at(call);
            let result = stop.run(change(&stopped, old, new)).await;
            let (from, to) = if is_undone { (new, old) } else { (old, new) };
            // If the change has not begun, there is nothing to undo.
            if let Err(error) = change(&stores, from, to).await {
                let is_untouched = old == PLAIN && Membership::read(&stores[0]).await.unwrap().is_none();
                let has_not_begun = is_untouched || error.message().contains("does not describe");
                assert!(is_undone && has_not_begun, "{call}: {error}");
            }
            for (index, store) in stores.iter().enumerate() {
                let is_used = index == to.0 || to.1.iter().any(|(_, used)| *used == index);
                // A store that never joined the route has a role of the interrupted change.
                let has_joined = |it: &Membership| !matches!(it.role(), Role::Other(_));
                let member = Membership::read(store).await.unwrap().filter(has_joined);
                assert!(
                    member.as_ref().is_none_or(|it| it.is_replaced() != is_used),
                    "{call}, {to:?}: {member:?}"
                );
            }
            assert_complete(&stores, to).await;
            if let Some(result) = result {
                assert!(result.unwrap().deleted > 0 && call > 20);
                break;
            }
        }
    }
}

#[tokio::test]
async fn interrupted_change_blocks_both_routes_and_others() {
    let stores = filled(ONE).await;
    let planned = RouteChange::plan(route(&stores, ONE), route(&stores, OTHER_KEYS)).await.unwrap();
    assert_eq!((planned.planned().values, planned.planned().bytes), (2, 6));
    // A process that was not stopped writes a key in the store that it moves to.
    stores[1].put("b/1", "other").await.unwrap();
    assert!(planned.apply().await.unwrap_err().message().contains("and another one in"));
    for layout in [ONE, OTHER_KEYS] {
        assert!(open(&stores, layout).await.unwrap_err().message().contains("leasehold routes change"));
    }
    let error = change(&stores, ONE, OTHER_STORE).await.unwrap_err();
    assert!(error.message().contains("between other routes"), "{error}");
    stores[1].delete("b/1").await.unwrap();
    change(&stores, ONE, OTHER_KEYS).await.unwrap();
    assert_complete(&stores, OTHER_KEYS).await;
}

#[tokio::test]
async fn wrong_stores_are_refused_before_any_change() {
    let stores = filled(ONE).await;
    let [default, routed, added] = stores.clone();
    let refusal = async |old: Route, new: Route| {
        let change = async { RouteChange::plan(old, new).await?.apply().await };
        change.await.unwrap_err().message().to_owned()
    };
    let with_empty = [default.clone(), Store::new(Memory::new())];
    assert!(
        refusal(route(&with_empty, ONE), route(&stores, OTHER_KEYS)).await.contains("belongs to no route")
    );
    assert!(refusal(route(&stores, OTHER_KEYS), route(&stores, PLAIN)).await.contains("does not describe"));
    let with_copy = [default.clone(), backup(&routed).await];
    assert!(refusal(route(&stores, ONE), route(&with_copy, OTHER_KEYS)).await.contains("is a clone of"));
    added.put("foreign", "1").await.unwrap();
    assert!(refusal(route(&stores, ONE), route(&stores, OTHER_STORE)).await.contains("would hide keys"));
    added.delete("foreign").await.unwrap();
    added.put("a/1", "other").await.unwrap();
    assert!(refusal(route(&stores, ONE), route(&stores, OTHER_STORE)).await.contains("and another one in"));
    added.delete("a/1").await.unwrap();
    assert_complete(&stores, ONE).await;
}

#[tokio::test]
async fn change_into_a_store_inside_the_old_one_deletes_nothing() {
    let stores = [(); 3].map(|()| Store::new(Memory::new()));
    let migration = crate::Migration::new(stores[2].clone(), stores[0].clone());
    let offline = migration.clone().offline().open().await.unwrap();
    offline.copy().await.unwrap();
    offline.finish().await.unwrap();
    let outer = migration.open().await.unwrap().store().clone();
    outer.put("c/1", "only").await.unwrap();
    let outer = Route::new(outer);
    let apply = async { RouteChange::plan(outer, route(&stores, ONE)).await?.apply().await };
    assert!(apply.await.unwrap_err().message().contains("the same keys"));
    assert_eq!(text(&stores[0], "c/1").await.as_deref(), Some("only"));
}
