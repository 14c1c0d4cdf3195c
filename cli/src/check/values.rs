//! Lists all keys of a store, and reads their values.

use std::{cell::Cell, cmp::Ordering, future::ready, path::Path, pin::pin, time::SystemTime};

use futures_util::TryStreamExt;
use indicatif::HumanBytes;
use leasehold::{
    Entry, Key, OmittedNames, Result, Store,
    safety::{Encoding, Frame, InternalFolder, Membership, Origin, SNAPSHOT_HISTORY},
};

use super::Part;
use crate::{
    exit::{CliError, EXIT_FAILED},
    output,
    progress::Progress,
    store,
};

const MAX_CONCURRENT_READS: usize = 16;
/// The number of failures after which no more values are read. Each can take as long as a timeout.
const MAX_FAILURES: usize = 100;

/// Passes each key to `visit`, and reads its value if `reads_all`.
pub(super) async fn check(
    part: &mut Part,
    store: &Store,
    reads_all: bool,
    mut visit: impl FnMut(&Entry),
) -> Result<(), CliError> {
    let (omitted, listed, reads) = (OmittedNames::default(), Cell::new(0), Cell::new(reads_all));
    let (mut values, mut bytes, mut unreadable, mut first_error) = (0, 0, Vec::new(), None);
    let (mut is_empty, mut encoded, mut encoded_record, mut members) = (true, None, None, Vec::new());
    let mut ends = OldestAndNewest::default();
    let walk = async {
        let entries = store.list("").count_omitted(&omitted).stream();
        let entries = entries.try_filter(|entry| ready(!is_below_layers(&entry.key))).map_ok(|entry| {
            visit(&entry);
            ends.add(&entry);
            listed.set(listed.get() + 1);
            let is_read = reads.get();
            async move {
                let value = if is_read { read(store, &entry.key).await } else { Ok(None) };
                Ok::<_, leasehold::Error>((entry.key, value))
            }
        });
        let mut entries = pin!(entries.try_buffered(MAX_CONCURRENT_READS));
        while let Some((key, value)) = entries.try_next().await? {
            is_empty &= store::is_trace_of_job(&key);
            members.extend(Membership::namespace_of(&key).map(str::to_owned));
            match value {
                Ok(None) => {}
                Ok(Some((size, frame))) => {
                    (values, bytes) = (values + 1, bytes + size);
                    let first = match InternalFolder::at_root(&key) {
                        Some(InternalFolder::Cluster | InternalFolder::Locks) => &mut encoded_record,
                        _ if InternalFolder::of(&key).is_none() => &mut encoded,
                        _ => continue,
                    };
                    *first = first.take().or(frame.map(|frame| (key, frame)));
                }
                Err(error) => {
                    first_error.get_or_insert(error);
                    unreadable.push(key);
                    reads.set(unreadable.len() < MAX_FAILURES);
                }
            }
        }
        Ok::<_, CliError>(())
    };
    let result = Progress::of_keys("keys checked").follow(walk, || listed.get()).await;
    part.checked(format!("listed {}", output::count(listed.get(), "key", "keys")));
    if !reads_all && Encoding::of(store).encrypts() {
        ends.check_keys(part, store).await;
    }
    // A mistyped prefix of a bucket is an empty store.
    if result.is_ok() && is_empty {
        part.warning("The store has no keys".to_owned(), "check its URL");
    }
    for name in members {
        if Membership::read(&store.namespace(&name)?)
            .await
            .is_ok_and(|it| it.is_some_and(|it| it.is_replaced()))
        {
            part.problem(
                format!("The prefix {name:?} was migrated, so this store and its snapshots have only its old values"),
                "save the new store, too; then run leasehold migrate --release with the old stack file",
            );
        }
    }
    if let Some((key, layer)) = encoded_record {
        part.problem(
            format!(
                "The record {key:?} was written through the layer {layer}, and cannot be used without it"
            ),
            "use the stack file of the programs; if this is theirs, see \"A job has other layers\" in the runbook",
        );
    } else if let Some((key, layer)) = encoded {
        part.warning(
            format!("Values such as {key:?} were written through the layer {layer}"),
            "add this layer to the stack file",
        );
    }
    match (reads_all, reads.get()) {
        (false, _) => part.skip("the contents of values, replicas, logs and snapshots; add --read"),
        (true, has_read_all) => {
            part.checked(format!("read {} ({})", output::values(values), HumanBytes(bytes)));
            if !has_read_all {
                part.skip("the contents of the remaining values, because too many reads have failed");
            }
        }
    }
    if let Some(error) = first_error {
        let count = unreadable.len() as u64;
        let fact =
            format!("{} cannot be read: {}", output::values(count), output::first_keys(&unreadable, count));
        part.problem(fact, CliError::from(error).message);
    }
    if omitted.count() > 0 {
        part.skip(format!(
            "{} without a valid key",
            output::count(omitted.count(), "file or object", "files or objects")
        ));
    }
    result
}

/// The two values that most likely need a key from before or after a rotation.
#[derive(Default)]
struct OldestAndNewest([Option<(SystemTime, Key)>; 2]);

impl OldestAndNewest {
    fn add(&mut self, Entry { key, metadata, .. }: &Entry) {
        let Some(time) = metadata.modified else { return };
        for (end, beyond) in self.0.iter_mut().zip([Ordering::Less, Ordering::Greater]) {
            if end.as_ref().is_none_or(|(known, _)| time.cmp(known) == beyond) {
                *end = Some((time, key.clone()));
            }
        }
    }

    async fn check_keys(self, part: &mut Part, store: &Store) {
        for (_, key) in self.0.into_iter().flatten() {
            if let Err(error) = store.head(&key).await {
                return part.problem(
                    format!("Values such as {key:?} cannot be read"),
                    CliError::from(error).message,
                );
            }
        }
    }
}

/// Reads all values of a store that a trial has filled below its layers. Fails at the first error.
pub(crate) async fn require_readable(store: &Store) -> Result<(), CliError> {
    let (count, entries) = (&Cell::new(0), store.list("").stream());
    let entries = entries.try_filter(|entry| ready(!is_below_layers(&entry.key)));
    let reads = entries.try_for_each_concurrent(MAX_CONCURRENT_READS, |entry| async move {
        read(store, &entry.key).await.map(|_| count.set(count.get() + 1))
    });
    Progress::of_keys("values read").follow(reads, || count.get()).await.map_err(|error| {
        CliError::new(
            EXIT_FAILED,
            format!("a recovered value cannot be read: {}", CliError::from(error).message),
        )
    })
}

/// Returns `true` for the keys that other layers than those of the store can have written.
fn is_below_layers(key: &Key) -> bool {
    use InternalFolder::{Conformance, Leasehold, ObjectStore};
    matches!(InternalFolder::at_root(key), Some(Conformance | Leasehold | ObjectStore))
        || Origin::folder_of(key).is_some()
        || Path::new(key.as_str()).ends_with(SNAPSHOT_HISTORY)
}

/// Reads a value to its end. Returns its size and its frame, or `None` if it was deleted.
async fn read(store: &Store, key: &Key) -> Result<Option<(u64, Option<Frame>)>> {
    let Some(object) = store.get(key).await? else { return Ok(None) };
    let (mut chunks, mut size, mut start) = (object.body.into_stream(), 0, Vec::<u8>::new());
    while let Some(chunk) = chunks.try_next().await? {
        size += chunk.len() as u64;
        start.extend(chunk.iter().take(Frame::START_BYTES as usize - start.len()));
    }
    Ok(Some((size, Frame::of(&start))))
}
