//! Finds the snapshots that a lost or old catalog does not know, and adds them again.

use std::{collections::BTreeMap, time::SystemTime};

use futures_util::stream::TryStreamExt;
use leasehold_core::{Entry, Error, ErrorKind, Result, Store, safety::MissingKey};
use leasehold_formats::snapshots::{CATALOG, INDEXES};

use crate::{Snapshot, UnfinishedSnapshot, catalog::Catalog, index::read_part, sharing::check_has_layers};

/// The name of a store that only the lost catalog knew.
const UNKNOWN_SOURCE: &str = "unknown";

/// Returns the last part of each index, by the id of its snapshot.
async fn last_parts(store: &Store) -> Result<BTreeMap<String, Entry>> {
    let (mut parts, mut last) = (store.list(INDEXES).stream(), BTreeMap::new());
    while let Some(part) = parts.try_next().await? {
        if let Some((id, _)) = part_of(&part) {
            last.insert(id.to_owned(), part);
        }
    }
    Ok(last)
}

/// Returns the id of the snapshot and the number of a part.
fn part_of(entry: &Entry) -> Option<(&str, u64)> {
    let (id, number) = entry.key.strip_prefix(INDEXES)?.split_once('/')?;
    Some((id, number.parse::<u32>().ok()?.into()))
}

/// Reads the catalog, and checks that it knows each snapshot that has an index.
pub(crate) async fn read_current(store: &Store) -> Result<Catalog> {
    // List first. Otherwise a snapshot that starts between the two reads would have an index and no
    // entry, and the catalog would look lost.
    let indexes = last_parts(store).await?;
    let catalog = Catalog::read(store).await?;
    for (id, part) in indexes {
        // A prune may have deleted and forgotten the snapshot since the list.
        if !catalog.knows(&id) && store.head(&part.key).await?.is_some() {
            let message = format!(
                "the catalog was lost or is an old copy, because it lacks snapshot {id}; rebuild it with \
                 `leasehold snapshot repair`"
            );
            return Err(Error::new(ErrorKind::Corrupt, message).with_store(store));
        }
    }
    Ok(catalog)
}

/// Adds the snapshots to the catalog that it lacks, and returns them.
///
/// If `key_is_lost`, an object whose encryption key is missing counts as damaged.
pub(crate) async fn repair(store: &Store, is_dry_run: bool, key_is_lost: bool) -> Result<Vec<Snapshot>> {
    let is_lost =
        |error: &Error| error.kind() == ErrorKind::Corrupt || key_is_lost && MissingKey::of(error).is_some();
    check_has_layers(store, CATALOG).await?;
    let indexes = last_parts(store).await?;
    let (catalog, unreadable) = match Catalog::read(store).await {
        Err(error) if is_lost(&error) => (Catalog::default(), Some(error)),
        catalog => (catalog?, None),
    };
    let (mut found, mut can_read) = (Vec::new(), false);
    let is_known =
        |id: &str| catalog.removable().contains(id) && !catalog.find(id).is_some_and(Snapshot::lacks_its_end);
    for (id, part) in indexes.iter().filter(|(id, _)| !is_known(id)) {
        let (snapshot, is_readable) = match recover(store, id, part, is_lost).await {
            // An earlier repair has accepted the loss of this key.
            Err(error) if MissingKey::of(&error).is_some() && catalog.find(id).is_some() => continue,
            recovered => recovered?,
        };
        can_read |= is_readable;
        // Listing an unfinished snapshot as truncated would keep it from being resumed.
        if !(snapshot.lacks_its_end() && catalog.knows(id)) {
            found.push(snapshot);
        }
    }
    found.sort_by_key(Catalog::age_order);
    let is_damaged = unreadable.is_some();
    match unreadable {
        // With a wrong encryption key, an intact catalog looks damaged, too.
        Some(_) if !can_read => {
            let message = "neither the catalog nor a snapshot can be read, so nothing was repaired; name the \
                           stack file with the layers and keys through which the snapshots were created; to add \
                           encryption, or if these keys are lost, use a new repository";
            return Err(Error::new(ErrorKind::Corrupt, message).with_store(store));
        }
        _ if is_dry_run => return Ok(found),
        _ => {}
    }
    if is_damaged {
        Catalog::replace_damaged(store, is_lost).await?;
    }
    Catalog::change(store, |catalog| Ok(catalog.recover(&found))).await?;
    Ok(found)
}

/// Returns the snapshot whose index ends with `last`, and whether that part can be read.
async fn recover(
    store: &Store,
    id: &str,
    last: &Entry,
    is_lost: impl Fn(&Error) -> bool,
) -> Result<(Snapshot, bool)> {
    let (_, number) = part_of(last).expect("only parts are listed");
    let header = match read_part(store, id, number).await {
        Err(error) if is_lost(&error) => check_has_layers(store, &last.key).await.map(|()| None)?,
        part => Some(part?.0),
    };
    if let Some(snapshot) = header.as_ref().and_then(|header| header.snapshot.clone()) {
        return Ok((snapshot, true));
    }
    let started = last.metadata.modified.unwrap_or(SystemTime::UNIX_EPOCH);
    let (id, source) = (id.to_owned(), UNKNOWN_SOURCE.to_owned());
    let mut snapshot = UnfinishedSnapshot { id, source, started, base: None, origin: None }.to_snapshot();
    (snapshot.parts, snapshot.missing.is_truncated) = (number + 1, true);
    if let Some(header) = &header {
        header.totals.add_to(&mut snapshot);
    }
    Ok((snapshot, header.is_some()))
}
