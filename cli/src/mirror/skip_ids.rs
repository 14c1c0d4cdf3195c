//! Skips the ids that were allocated after the state to which a home was restored.

use std::{collections::BTreeSet, future::ready};

use futures_util::stream::TryStreamExt;
use leasehold::{
    ErrorKind, Result, Stack, Store,
    coordination::SequenceRecord,
    layers::{KeptCopy, MirrorStore},
};

use crate::output;

/// The number of ids that each sequence and counter skips by default.
pub(super) const DEFAULT_MARGIN: u64 = 1_000_000_000;

/// Raises the sequences and counters of `store` by `margin`. Returns the report, unless there are
/// none.
///
/// `store` has the layers of `stack`, and `mirrors` are those of that stack. A failure is only a
/// warning, because all values are there.
pub(super) async fn skip_ids(
    stack: &Stack,
    store: &Store,
    mirrors: &[MirrorStore],
    margin: u64,
) -> Option<String> {
    if margin == 0 {
        return None;
    }
    let caught_up = catch_up(stack, store, mirrors).await;
    match raise(store, margin).await.and_then(|raised| caught_up.map(|()| raised)) {
        Ok(0) => None,
        Ok(raised) => {
            let raised = output::count(raised, "sequence or counter", "sequences and counters");
            Some(format!("raised {raised} by {margin} (--skip-ids)"))
        }
        Err(error) => {
            let reason = match error.kind() {
                // Its advice is to move the record away, but the record is probably intact.
                ErrorKind::Corrupt => {
                    "their records cannot be read without the layers of the stack".to_owned()
                }
                _ => error.to_string(),
            };
            output::print_error(&format!(
                "warning: ids may be allocated twice ({reason}); before you start programs, skip some in each \
                 sequence with leasehold ids allocate NAME {margin}"
            ));
            None
        }
    }
}

/// Raises each sequence to the states that the copies keep. An older home may lack it altogether.
async fn catch_up(stack: &Stack, store: &Store, mirrors: &[MirrorStore]) -> Result<()> {
    let prefix = stack.key_prefix();
    let sequence = |kept: KeptCopy| {
        let record = kept.key.strip_prefix(prefix.as_str()).and_then(SequenceRecord::at);
        ready(Ok(record.map(|record| (record, kept))))
    };
    for mirror in mirrors {
        // The writes below can add kept values.
        let sequences: Vec<(SequenceRecord, KeptCopy)> =
            mirror.kept().try_filter_map(&sequence).try_collect().await?;
        for (record, kept) in sequences {
            let saved = stack.decode(&kept.key, kept.read().await?.0).await?.bytes().await?;
            match record.raise(store, Some(&saved[..]), 0).await {
                // The value has the header of the layer Atomic, or the form of a member's layer.
                Err(error) if error.kind() == ErrorKind::Corrupt => record.raise(store, None, 0).await?,
                result => result?,
            }
        }
    }
    Ok(())
}

/// Returns the number of records that were raised.
pub(crate) async fn raise(store: &Store, margin: u64) -> Result<u64> {
    let (mut entries, mut namespaces, mut raised) = (store.list("").stream(), BTreeSet::new(), 0);
    while let Some(entry) = entries.try_next().await? {
        let Some(record) = SequenceRecord::at(&entry.key) else { continue };
        namespaces.extend(SequenceRecord::namespace_of(&entry.key).map(str::to_owned));
        if !record.is_unknown() {
            record.raise(store, None, margin).await?;
            raised += 1;
        }
    }
    // Only a record that was read shows that `store` has the layers of the programs, such as
    // Encrypt.
    for namespace in namespaces {
        SequenceRecord::unknown_in(&namespace).raise(store, None, margin).await?;
    }
    store.flush().await.map(|()| raised)
}
