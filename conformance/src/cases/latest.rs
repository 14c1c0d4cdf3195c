//! C1: the latest handle of a store is linearizable, also if other handles cache old values.

use crate::{
    Case, CaseContext, CaseResult,
    case::case,
    context::{ensure_eq, expect_value},
    list_check::check_list,
};

pub(super) const CASES: &[Case] = &[
    case!(C1, latest_read_returns_the_latest_write_of_any_handle, [LatestReads]),
    case!(C1, list_of_a_latest_handle_includes_all_writes, [LatestReads]),
];

async fn latest_read_returns_the_latest_write_of_any_handle(context: CaseContext) -> CaseResult {
    let (fast, writer) = (context.store(), context.open_handle().await?.latest());
    let reader = fast.latest();
    // Each value has another size, so that `head` tells them apart.
    for value in [Some("a"), Some("bb"), None, Some("cccc"), Some("ddd")] {
        for read in ["get", "head", "batch"] {
            writer.put("k", "older").await?;
            fast.get("k").await?;
            match value {
                Some(value) if read == "batch" => drop(writer.put_many([("k", value)]).await.remove(0)?),
                Some(value) => drop(writer.put("k", value).await?),
                None => writer.delete("k").await?,
            }
            let size = match read {
                "get" => reader.get("k").await?.map(|object| object.metadata.size),
                "head" => reader.head("k").await?.map(|metadata| metadata.size),
                _ => reader.get_many(["k"]).await.remove(0)?.map(|object| object.metadata.size),
            };
            ensure_eq!(size, value.map(|it| it.len() as u64), "the size that a latest {read} returns");
        }
    }
    fast.put("k", "own").await?;
    expect_value(&reader, "k", Some(b"own")).await
}

async fn list_of_a_latest_handle_includes_all_writes(context: CaseContext) -> CaseResult {
    let (fast, writer) = (context.store(), context.open_handle().await?.latest());
    for round in 1..=3 {
        fast.put(format!("k/own-{round}"), "v").await?;
        fast.list("k/").await?;
        writer.put(format!("k/other-{round}"), "v").await?;
        check_list! {
            ensure_eq!(fast.latest().list("k/").await?.len(), 2 * round, "the length of a latest list");
        }
    }
    Ok(())
}
