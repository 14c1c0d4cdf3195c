//! C1: an acknowledged write is visible to every later read through every handle.

use leasehold_core::GetResult;

use crate::{
    Case, CaseContext, CaseResult, Measure,
    case::case,
    context::{ensure, ensure_eq, expect_value, read_value},
    list_check::check_list,
    race::try_race,
};

pub(super) const CASES: &[Case] = &[
    case!(C1, put_then_get_head_and_list_show_the_new_value, [Linearizable]),
    case!(C1, put_is_visible_through_another_handle, [Linearizable]),
    case!(C1, delete_is_visible_through_another_handle, [Linearizable]),
    case!(C1, get_after_alternating_puts_returns_the_latest_value, [Linearizable]),
    case!(C1, get_during_puts_never_returns_an_older_value, [Linearizable]),
    case!(C1, list_through_another_handle_includes_the_last_put, [Linearizable]),
    case!(C1, first_puts_of_concurrent_handles_succeed),
    case!(C6, put_is_kept_after_its_handle_is_dropped),
];

async fn put_then_get_head_and_list_show_the_new_value(context: CaseContext) -> CaseResult {
    let store = context.store();
    for text in ["one", "two, longer", ""] {
        store.put("k", text).await?;
        expect_value(store, "k", Some(text.as_bytes())).await?;
    }
    Ok(())
}

async fn put_is_visible_through_another_handle(context: CaseContext) -> CaseResult {
    let (store, other) = (context.store(), context.open_handle().await?);
    for number in context.repeat(20) {
        let text = format!("value {number}");
        let key = format!("k{}", number % 3);
        let version = store.put(&key, text.as_str()).await?;
        expect_value(&other, &key, Some(text.as_bytes())).await?;
        let actual = other.get(&key).range(2..5).await?;
        ensure!(actual.is_some(), "a put of {key:?} through one handle is not visible through another");
        if let Some(object) = actual {
            ensure_eq!(*object.version(), version, "the version of {key:?} read through another handle");
            ensure_eq!(object.text().await?, text[2..5], "bytes 2..5 of {key:?} read through another handle");
        }
    }
    Ok(())
}

async fn delete_is_visible_through_another_handle(context: CaseContext) -> CaseResult {
    let (store, other) = (context.store(), context.open_handle().await?);
    for _ in context.repeat(20) {
        store.put("k", "v").await?;
        expect_value(&other, "k", Some(b"v")).await?;
        store.delete("k").await?;
        expect_value(&other, "k", None).await?;
    }
    Ok(())
}

async fn get_after_alternating_puts_returns_the_latest_value(context: CaseContext) -> CaseResult {
    let handles = context.handles(3).await?;
    let mut keys = Vec::new();
    for key in ["k", ".runs/k"] {
        keys.push((key, handles[0].put(key, "before").await?, Some("before".to_owned())));
    }
    for number in context.repeat(150) {
        let (text, (key, version, cached)) = (number.to_string(), &mut keys[number % 2]);
        handles[number % 3].put(*key, text.as_str()).await?;
        for next in [number + 1, number + 2] {
            // Locks poll like this. The first get has an old version, the second the current one.
            match handles[next % 3].get(*key).if_none_match(version.clone()).await? {
                GetResult::Found(object) => {
                    version.clone_from(object.version());
                    *cached = Some(String::from_utf8_lossy(&object.bytes().await?).into_owned());
                }
                GetResult::NotFound => *cached = None,
                GetResult::NotModified => {}
            }
            ensure_eq!(cached.as_ref(), Some(&text), "the value after a put, by a get with if_none_match");
            let actual = read_value(&handles[next % 3], key).await?;
            ensure_eq!(
                actual,
                Some(text.clone().into()),
                "the value read through another handle after a put"
            );
        }
        context.journal().count(Measure::CheckedWrites, 1);
    }
    Ok(())
}

async fn get_during_puts_never_returns_an_older_value(context: CaseContext) -> CaseResult {
    let handles = context.handles(4).await?;
    handles[0].put("k", "0").await?;
    let last = context.rounds(150) as u64;
    let newest_read = std::sync::Arc::new(std::sync::atomic::AtomicU64::new(0));
    try_race(handles.into_iter().enumerate().map(|(client, store)| {
        let newest_read = newest_read.clone();
        async move {
            for number in 1..=last {
                if client == 0 {
                    store.put("k", number.to_string()).await?;
                    continue;
                }
                let newest = newest_read.load(std::sync::atomic::Ordering::SeqCst);
                let bytes = read_value(&store, "k").await?;
                let text = bytes.as_deref().and_then(|bytes| std::str::from_utf8(bytes).ok());
                let actual = text.and_then(|text| text.parse::<u64>().ok());
                ensure!(
                    actual.is_some_and(|actual| actual >= newest),
                    "one reader got the value {newest}, and a later read returned the older {text:?}"
                );
                newest_read.fetch_max(actual.unwrap_or(0), std::sync::atomic::Ordering::SeqCst);
            }
            Ok(())
        }
    }))
    .await?;
    Ok(())
}

async fn list_through_another_handle_includes_the_last_put(context: CaseContext) -> CaseResult {
    let (store, other) = (context.store(), context.open_handle().await?);
    for number in context.repeat(60) {
        let key = format!("k/{number:03}");
        store.put(&key, "v").await?;
        let last = other.list("k/").await?.pop().map(|entry| entry.key.to_string());
        ensure_eq!(last, Some(key), "the last key in a list through another handle after a put");
    }
    Ok(())
}

async fn first_puts_of_concurrent_handles_succeed(context: CaseContext) -> CaseResult {
    for round in context.repeat(25) {
        // Adapters may create directories or connections on the first write. Here all first writes
        // run at the same time.
        let mut handles = context.handles(9).await?;
        handles.remove(0);
        try_race(handles.into_iter().enumerate().map(|(number, store)| async move {
            store.put(format!("{round}/{number}"), "first").await?;
            Ok(())
        }))
        .await?;
        check_list! {
            ensure_eq!(
                context.store().list(format!("{round}/")).await?.len(),
                8,
                "the number of keys after eight handles wrote one each"
            );
        };
    }
    Ok(())
}

async fn put_is_kept_after_its_handle_is_dropped(context: CaseContext) -> CaseResult {
    for number in 0..5 {
        let handle = context.open_handle().await?;
        handle.put(format!("k{number}"), "v").await?;
        drop(handle);
    }
    let fresh = context.open_handle().await?;
    for number in 0..5 {
        expect_value(&fresh, &format!("k{number}"), Some(b"v")).await?;
    }
    Ok(())
}
