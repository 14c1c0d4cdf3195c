//! Lists all keys of a store, and reads their values.

use std::{
    cmp::Ordering,
    future::ready,
    path::Path,
    sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    time::SystemTime,
};

use futures_util::{StreamExt, TryStreamExt};
use leasehold_core::{
    Entry, Error, Key, OmittedNames, Result, Store,
    job::{Memory, max_keys},
    safety::{Encoding, Frame, InternalFolder, Membership, Origin, SNAPSHOT_HISTORY},
};

use super::report::CheckedPart;
use crate::{
    Context, Progress,
    error::failed,
    explain,
    stores::{standing::StoredRole, traces::is_trace_of_job},
    text::{count, first_keys, keys, size, values},
};

/// The number of failures after which no more values are read. Each can take as long as a timeout.
const MAX_FAILURES: usize = 100;

/// Passes each key to `visit`, and reads its value if `reads_all`.
pub(super) async fn check(
    cx: &Context,
    part: &mut CheckedPart,
    store: &Store,
    reads_all: bool,
    mut visit: impl FnMut(&Entry) + Send,
) -> Result<()> {
    let (omitted, listed, reads) = (OmittedNames::default(), AtomicU64::new(0), AtomicBool::new(reads_all));
    let (mut contents, mut ends) = (Contents::default(), OldestAndNewest::default());
    let (mut is_empty, mut members, memory) = (true, Vec::new(), &Memory::default());
    let walk = async {
        let entries = store.list("").all().count_omitted(&omitted).stream();
        let entries = entries.try_filter(|entry| ready(!is_below_layers(&entry.key))).map_ok(|entry| {
            visit(&entry);
            ends.add(&entry);
            listed.fetch_add(1, Relaxed);
            let is_read = reads.load(Relaxed);
            async move {
                let value = if is_read { read(store, &entry, memory).await } else { Ok(None) };
                Ok::<_, Error>((entry.key, value))
            }
        });
        let mut entries = entries.try_buffered(max_keys(&store.capabilities())).boxed();
        while let Some((key, value)) = entries.try_next().await? {
            is_empty &= is_trace_of_job(&key);
            members.extend(Membership::namespace_of(&key).map(str::to_owned));
            contents.add(key, value);
            reads.fetch_and(contents.unreadable.len() < MAX_FAILURES, Relaxed);
        }
        Ok(())
    };
    let result = cx.track(walk, || Progress::Keys(listed.load(Relaxed), "keys checked")).await;
    part.checked(format!("listed {}", keys(listed.into_inner())));
    if !reads_all && Encoding::of(store).encrypts() {
        ends.check_keys(part, store).await;
    }
    // A mistyped prefix of a bucket is an empty store.
    if result.is_ok() && is_empty {
        part.warning("The store has no keys".to_owned(), "check its URL");
    }
    for name in members {
        if StoredRole::read(&store.namespace(&name)?).await.is(Membership::is_replaced).if_unknown(false) {
            part.problem(
                format!("The prefix {name:?} was migrated, so this store and its snapshots have only its old values"),
                "save the new store, too; then run leasehold migrate --release with the old stack file",
            );
        }
    }
    match reads_all {
        true => contents.report(part),
        false => part.skip("the contents of values, replicas, logs and snapshots; add --read"),
    }
    if omitted.count() > 0 {
        let names = count(omitted.count(), "file or object", "files or objects");
        part.skip(format!("{names} without a valid key"));
    }
    result
}

/// The results of the reads.
#[derive(Default)]
struct Contents {
    values: u64,
    bytes: u64,
    unreadable: Vec<Key>,
    first_error: Option<Error>,
    /// The first value of an application that needs a further layer.
    encoded: Option<(Key, Frame)>,
    /// The first such record of a lock or a cluster.
    encoded_record: Option<(Key, Frame)>,
}

impl Contents {
    fn add(&mut self, key: Key, value: Result<Option<(u64, Option<Frame>)>>) {
        match value {
            Ok(None) => {}
            Ok(Some((size, frame))) => {
                (self.values, self.bytes) = (self.values + 1, self.bytes + size);
                let first = match InternalFolder::at_root(&key) {
                    Some(InternalFolder::Cluster | InternalFolder::Locks) => &mut self.encoded_record,
                    _ if InternalFolder::of(&key).is_none() => &mut self.encoded,
                    _ => return,
                };
                *first = first.take().or(frame.map(|frame| (key, frame)));
            }
            Err(error) => {
                self.first_error.get_or_insert(error);
                self.unreadable.push(key);
            }
        }
    }

    fn report(self, part: &mut CheckedPart) {
        if let Some((key, layer)) = self.encoded_record {
            part.problem(
                format!("The record {key:?} was written through the layer {layer}, and cannot be used without it"),
                "use the stack file of the programs; if this is theirs, see \"A job has other layers\" in the runbook",
            );
        } else if let Some((key, layer)) = self.encoded {
            let fact = format!("Values such as {key:?} were written through the layer {layer}");
            part.warning(fact, "add this layer to the stack file");
        }
        part.checked(format!("read {} ({})", values(self.values), size(self.bytes)));
        if self.unreadable.len() >= MAX_FAILURES {
            part.skip("the contents of the remaining values, because too many reads have failed");
        }
        if let Some(error) = self.first_error {
            let count = self.unreadable.len() as u64;
            let fact = format!("{} cannot be read: {}", values(count), first_keys(&self.unreadable, count));
            part.problem(fact, explain(&error));
        }
    }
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

    async fn check_keys(self, part: &mut CheckedPart, store: &Store) {
        for (_, key) in self.0.into_iter().flatten() {
            if let Err(error) = store.head(&key).await {
                return part.problem(format!("Values such as {key:?} cannot be read"), explain(&error));
            }
        }
    }
}

/// Reads all values of a store that a trial has filled below its layers. Fails at the first error.
pub(crate) async fn require_readable(cx: &Context, store: &Store) -> Result<()> {
    let (count, memory, entries) = (&AtomicU64::new(0), &Memory::default(), store.list("").all().stream());
    let entries = entries.try_filter(|entry| ready(!is_below_layers(&entry.key)));
    let reads = entries.try_for_each_concurrent(max_keys(&store.capabilities()), |entry| async move {
        read(store, &entry, memory).await.map(|_| _ = count.fetch_add(1, Relaxed))
    });
    cx.track(reads, || Progress::Keys(count.load(Relaxed), "values read"))
        .await
        .map_err(|error| failed(format!("a recovered value cannot be read: {}", explain(&error))))
}

/// Returns `true` for the keys that other layers than those of the store can have written.
fn is_below_layers(key: &Key) -> bool {
    use InternalFolder::{Conformance, Leasehold, ObjectStore};
    matches!(InternalFolder::at_root(key), Some(Conformance | Leasehold | ObjectStore))
        || Origin::folder_of(key).is_some()
        || Path::new(key.as_str()).ends_with(SNAPSHOT_HISTORY)
}

/// Reads a value to its end. Returns its size and its frame, or `None` if it was deleted.
async fn read(store: &Store, entry: &Entry, memory: &Memory) -> Result<Option<(u64, Option<Frame>)>> {
    let _memory = memory.reserve(entry.metadata.size).await;
    let Some(object) = store.get(&entry.key).await? else { return Ok(None) };
    let (mut chunks, mut size, mut start) = (object.body.into_stream(), 0, Vec::<u8>::new());
    while let Some(chunk) = chunks.try_next().await? {
        size += chunk.len() as u64;
        start.extend(chunk.iter().take(Frame::START_BYTES as usize - start.len()));
    }
    Ok(Some((size, Frame::of(&start))))
}
