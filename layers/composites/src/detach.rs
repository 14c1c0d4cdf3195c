//! Makes a clone of a store, or a part of a combined store, independent.

use futures_util::stream::TryStreamExt;
use leasehold_core::{
    Entry, Error, Key, Result, Store,
    safety::{
        FOLDER, Identity, LayerRecord, MEMBER_RECORD, Membership, Role, SNAPSHOT_HISTORY,
        is_placeholder_content,
    },
};

use crate::{
    agreement::{find, has_keys},
    partitioned::has_all_partitions,
    scan::visit_all,
    tiered::{is_emptied_stub, may_be_stub},
};

/// Makes `store` independent of its original, and of the combined store to which it belongs.
///
/// It keeps all values, and no other store is read or written. Stop the processes that use it
/// first. [`TierChange::detach`](crate::TierChange::detach) is for a hot store with cold values.
///
/// # Errors
/// The errors of [`check_detach`], and those of the store.
///
/// # Cancel safety
/// If the future is dropped, another call continues the work.
pub async fn detach(store: &Store) -> Result<()> {
    check_detach(store).await?;
    match Membership::read(store).await?.is_some_and(|member| member.is_current()) {
        true => erase_records(store).await,
        false => Identity::detach(store).await.map(drop),
    }
}

/// Checks that `store` has all its values without other stores. Writes nothing.
///
/// # Errors
/// Returns [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if [`detach`] would lose
/// values, or hide them.
pub async fn check_detach(store: &Store) -> Result<()> {
    let Some(member) = Membership::read(store).await? else { return Ok(()) };
    let changing = find(store).await?.1.and_then(|record| record.changing);
    let obstacle = match member.role() {
        _ if changing.is_some() => format!("`{}` has not ended; run it again", changing.unwrap_or_default()),
        _ if member.is_replaced() => {
            "it can lack newer values; see --release in `leasehold migrate --help`".into()
        }
        Role::Hot => match first_placeholder(store).await? {
            Some(key) => {
                format!("values such as {key:?} are in the cold store; name the stack file that has both")
            }
            None => return Ok(()),
        },
        Role::Primary => match Membership::read_outermost(store).await?.filter(|it| !it.has_all_values()) {
            Some(outer) if outer.is_current() => {
                format!("its mirror is {outer}; name the outermost stack file")
            }
            _ => return Ok(()),
        },
        _ if !member.is_current() || !has_keys(store).await? => return Ok(()),
        // A move can leave tombstones, which would become values.
        Role::Store(1) if has_all_partitions(store).await? && first_placeholder(store).await?.is_none() => return Ok(()),
        Role::Cold => {
            "the hot store may need its values; see --read-only in `leasehold tier recover --help`".into()
        }
        Role::Replica(_) => "it can lack values; see `leasehold mirror restore --help`".into(),
        _ => "it has only a part of the values; to copy all of them, give the stack file to `leasehold migrate`".into(),
    };
    Err(Error::invalid_input(format!("the store is {member}, and {obstacle}")).with_store(store))
}

/// Deletes Leasehold's records in an underlying store, so that it receives new ones at its next
/// use.
///
/// They cannot stay, because the layers above the combined store could not read them.
pub(crate) async fn erase_records(store: &Store) -> Result<()> {
    let (record, _) = find(store).await?;
    let folder = record.strip_suffix(MEMBER_RECORD).expect("the key ends with the name of the record");
    // Without the other records, a clone would continue the snapshots of its original.
    store.delete(SNAPSHOT_HISTORY).await?;
    store.flush().await?;
    // Deletion guards refuse the store from this step on, also if the records of its origin are
    // gone.
    store.delete(format!("{folder}id")).await?;
    store.flush().await?;
    let is_erased = |key: &Key| {
        *key != record
            && key.as_str() != LayerRecord::KEY
            && !key.trim_start_matches(FOLDER).starts_with(leasehold_formats::jobs::TRASH)
    };
    let erase =
        async |entry: Entry| if is_erased(&entry.key) { store.delete(entry.key).await } else { Ok(()) };
    visit_all(store.list(folder).stream(), erase).await?;
    store.flush().await?;
    store.delete(&record).await?;
    store.flush().await
}

async fn first_placeholder(store: &Store) -> Result<Option<Key>> {
    let mut entries = store.list("").all().stream();
    while let Some(Entry { key, metadata, .. }) = entries.try_next().await? {
        if may_be_stub(&metadata)
            && let Some(object) = store.get(&key).await?
            && (is_emptied_stub(&object.metadata) || is_placeholder_content(&object.bytes().await?))
        {
            return Ok(Some(key));
        }
    }
    Ok(None)
}
