//! The random id that shows which clones of the underlying stores belong together.
//!
//! Clones have the id of their combined store and their role from the original. So each operation
//! that chooses between clones writes a new clone id into the records of the chosen stores. The
//! others keep the previous one, and are refused in their place.

use leasehold_core::{
    Result, Store,
    safety::{Phase, Role},
};

use super::record::{Record, find, update};

/// Makes `stores`, all underlying stores of one combined store, refuse the clones of each other.
///
/// With `accepts_mixed`, they can belong to different clones, as after the restore of one of them.
/// Returns `false` and writes nothing for stores that are not combined.
///
/// # Errors
/// - [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if the stores belong to different
///   clones, unless that is accepted.
/// - The error of a store.
///
/// # Cancel safety
/// If the future is dropped, stores that opened before still do. Another call continues the work.
pub async fn renew_clone_id(stores: &[Store], accepts_mixed: bool) -> Result<bool> {
    let Some(members) = read_members(stores).await? else { return Ok(false) };
    if !accepts_mixed {
        check_clone_ids(stores).await?;
    }
    let (first, known) = &members[0];
    // The first store chooses the id, so that concurrent calls write the same one.
    let (mut previous, mut next) = (None, None);
    update(first, |stored| {
        let mut record = stored?;
        record.next_clone_id.get_or_insert_with(|| first.environment().random_id());
        (previous, next) = (record.clone_id.clone(), record.next_clone_id.clone());
        Some(record)
    })
    .await?;
    // The first store accepts both ids until all others have the new one.
    let mut ordered: Vec<_> = members.iter().filter(|(_, record)| record.role != known.role).collect();
    ordered.push(&members[0]);
    for (store, _) in ordered {
        update(store, |stored| {
            let mut record = stored.filter(|record| accepts_mixed || record.clone_id == previous)?;
            (record.clone_id, record.next_clone_id) = (next.clone(), None);
            Some(record)
        })
        .await?;
    }
    Ok(true)
}

/// Checks that the underlying stores of one combined store belong to one clone. Writes nothing.
///
/// # Errors
/// Returns [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) with
/// [`Refusal::Foreign`](leasehold_core::safety::Refusal::Foreign) if they do not, and the error of
/// a store.
///
/// # Cost
/// One read for each store.
pub async fn check_clone_ids(stores: &[Store]) -> Result<()> {
    // Another process may have renewed the id between two reads.
    if compare(read_members(stores).await?).is_ok() {
        return Ok(());
    }
    compare(read_members(stores).await?)
}

fn compare(members: Option<Vec<(Store, Record)>>) -> Result<()> {
    let members = members.unwrap_or_default();
    members.iter().try_for_each(|(store, record)| record.check_clone(store, &members[0].1))
}

/// Returns the stores with their records, starting with the one that others are compared with.
///
/// Returns `None` unless they are one combined store.
async fn read_members(stores: &[Store]) -> Result<Option<Vec<(Store, Record)>>> {
    let mut members = Vec::new();
    for store in stores {
        let Some(record) = find(store).await?.1 else { return Ok(None) };
        members.push((store.clone(), record));
    }
    // A stack file names the first store of a route last.
    members.sort_by_key(|(_, record)| record.role != Role::Store(1));
    let is_combined = members.iter().all(|(_, record)| {
        record.id == members[0].1.id
            && !matches!(record.phase, Phase::New | Phase::Ended)
            && record.changing.is_none()
    });
    Ok((is_combined && !members.is_empty()).then_some(members))
}

#[cfg(test)]
mod tests {
    use leasehold_core::Json;
    use leasehold_memory::Memory;

    use super::*;
    use crate::Route;

    const RECORD: &str = "_leasehold/composite";

    async fn opens([rest, a, b]: [&Store; 3]) -> bool {
        let route = Route::new(rest.clone()).keys("a", a.clone()).unwrap().keys("b", b.clone()).unwrap();
        route.open().await.is_ok()
    }

    #[tokio::test]
    async fn renewal_interrupted_opens_and_continues() {
        let [rest, a, b, clone] = [(); 4].map(|()| Store::new(Memory::new()));
        assert!(opens([&rest, &a, &b]).await);
        clone.put(RECORD, Json(find(&b).await.unwrap().1.unwrap())).await.unwrap();
        for (store, is_first) in [(&rest, true), (&a, false)] {
            let mut record = find(store).await.unwrap().1.unwrap();
            *(if is_first { &mut record.next_clone_id } else { &mut record.clone_id }) = Some("9c".into());
            store.put(RECORD, Json(record)).await.unwrap();
            assert!(opens([&rest, &a, &b]).await);
        }

        assert!(renew_clone_id(&[a.clone(), b.clone(), rest.clone()], false).await.unwrap());
        assert!(opens([&rest, &a, &b]).await && !opens([&rest, &a, &clone]).await);
        assert!(renew_clone_id(&[a, clone, rest], false).await.is_err());
    }

    #[test]
    fn record_with_clone_ids_matches_the_sample() {
        let sample = include_str!("../../../../tests/samples/0.1.1/composite-clone-id.json").trim_end();
        let record: Record = Json::from_bytes(sample.as_bytes()).unwrap();
        assert_eq!((record.clone_id.as_deref(), record.next_clone_id.as_deref()), (Some("3a"), Some("9c")));
        assert_eq!(Json(record).to_bytes().unwrap(), sample);
    }
}
