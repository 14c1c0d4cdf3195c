//! Skips the ids that were allocated after the state to which a store has gone back.

mod sequences;

use std::future::ready;

use futures_util::TryStreamExt;
use leasehold_composites::KeptCopy;
use leasehold_coordination::{IdSkip, SequenceRecord, records::STORE_FLOOR};
use leasehold_core::{
    Clock, Error, ErrorKind, Key, Result, Store, SystemClock,
    safety::{Frame, Kind, Membership, Role},
};
use leasehold_stack::{OpenStack, Stack};

use self::sequences::Sequences;
use crate::{Context, error::failed, stores::standing::StoredRole};

const ADVICE: &str = "before programs use this store, run `leasehold adopt --accept-older` with a stack \
                      file that has it and all their layers";

/// The rule by which a recovery raises the ids of sequences and of `Counter::next`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SkipIds {
    /// The number of ids that each sequence and counter skips. With `None`, it continues at a
    /// number from the clock, which is above those of earlier recoveries.
    pub margin: Option<u64>,
}

impl SkipIds {
    /// Raises nothing.
    pub(crate) const NONE: Self = Self { margin: Some(0) };

    /// Returns this rule if the store `has_gone_back`, or if the operator has given a number.
    pub(crate) fn if_needed(self, has_gone_back: bool) -> Option<Self> {
        (has_gone_back || self.margin.is_some()).then_some(self)
    }

    /// Returns the step of a plan that raises the ids, or `None` if none is skipped.
    pub(crate) fn step(self) -> Option<String> {
        let how = match self.margin {
            Some(0) => return None,
            Some(margin) => format!("by {margin}"),
            None => format!("to about {} (--skip-ids 0 keeps them)", IdSkip::at(SystemClock.wall()).after(0)),
        };
        Some(format!("plan: raise all ids {how}"))
    }

    /// Raises all ids of `store`, also those whose record is lost. No counter changes its value.
    ///
    /// Leaves out a part of a store, and each namespace whose programs have further layers. They
    /// could not read the new records. That is an error if such a namespace has a sequence.
    pub(crate) async fn raise(self, cx: &Context, store: &Store) -> Result<()> {
        if !self.skips() {
            return Ok(());
        }
        let incomplete = format!("ids may be allocated twice; {ADVICE}");
        if is_part(store).await {
            cx.warn(&incomplete);
            return Ok(());
        }
        let (skip, how) = match self.margin {
            None => (IdSkip::at(store.environment().clock.wall()), "to at least"),
            Some(margin) => (IdSkip::by(margin), "by"),
        };
        let (sequences, lacks_layer) = raise_readable(store, skip).await.map_err(not_raised)?;
        match (sequences.first_encoded(), lacks_layer || sequences.has_foreign) {
            (Some(key), _) => {
                return Err(failed(format!(
                    "{key:?} needs another layer or key, or is damaged, so {incomplete}"
                )));
            }
            (None, true) => cx.warn(&format!("programs with other layers use this store, so {incomplete}")),
            (None, false) => cx.note(&format!("raised all ids {how} {} (--skip-ids)", skip.after(0))),
        }
        Ok(())
    }

    /// Works like [`raise`](Self::raise), and opens the store first.
    pub(crate) async fn raise_in(self, cx: &Context, stack: &Stack) -> Result<()> {
        self.raise(cx, &stack.open_as_member().await.map_err(not_raised)?.store).await
    }

    /// Works like [`raise`](Self::raise), but starts from the states that the replicas keep.
    ///
    /// An older primary may not know a namespace at all.
    pub(crate) async fn raise_above_trash(
        self,
        cx: &Context,
        stack: &Stack,
        opened: &OpenStack,
    ) -> Result<()> {
        let caught_up = if self.skips() { catch_up(stack, opened).await } else { Ok(()) };
        self.raise(cx, &opened.store).await.and(caught_up.map_err(not_raised))
    }

    fn skips(self) -> bool {
        self.margin != Some(0)
    }
}

/// Leaves the record by which a prune recognises a store whose original may stay in use.
pub(crate) async fn mark_as_restored(store: &Store) -> Result<()> {
    if store.list(STORE_FLOOR).await?.is_empty() && !is_part(store).await {
        raise_readable(store, IdSkip::by(0)).await.map_err(not_raised)?;
    }
    Ok(())
}

/// Returns `true` if only the combined store around `store` knows where the records of ids belong.
async fn is_part(store: &Store) -> bool {
    let role = StoredRole::read(store).await;
    let Some(member) = role.known() else { return false };
    let floor = Key::new(STORE_FLOOR).expect("the key is valid");
    let lacks_floor = |outer: &Membership| match outer.kind() {
        _ if !outer.is_current() => false,
        Some(Kind::Partitions) => *outer.role() != Role::Store(1),
        _ => outer.routes_elsewhere(&floor),
    };
    !member.has_all_values() || StoredRole::read_enclosing(store).await.is(lacks_floor).if_unknown(false)
}

/// Raises the sequences that `store` can read. Also returns whether values need another layer.
async fn raise_readable(store: &Store, skip: IdSkip) -> Result<(Sequences, bool)> {
    let mut sequences = Sequences::find(store).await?;
    let lacks_layer = Frame::find(store, Frame::changes_records).await?.is_some();
    if lacks_layer {
        sequences.keep_namespaces_with_plain_records();
    }
    sequences.raise(store, skip).await.map(|()| (sequences, lacks_layer))
}

async fn catch_up(stack: &Stack, opened: &OpenStack) -> Result<()> {
    let (store, prefix) = (&opened.store, stack.key_prefix());
    let sequence = |kept: KeptCopy| {
        let record = kept.key.strip_prefix(prefix.as_str()).and_then(SequenceRecord::at);
        ready(Ok(record.map(|record| (record, kept))))
    };
    for mirror in &opened.mirrors {
        // The writes below can add values to the trash.
        let sequences: Vec<(SequenceRecord, KeptCopy)> =
            mirror.kept().try_filter_map(&sequence).try_collect().await?;
        for (record, kept) in sequences {
            let saved = stack.decode(&kept.key, kept.read().await?.0).await?.bytes().await?;
            // The programs could not read a record that is written without their layer.
            if Frame::of(&saved).is_some_and(Frame::changes_records) {
                continue;
            }
            match record.raise(store, Some(&saved[..]), 0).await {
                // The value has the header of the layer Atomic, or the form of a layer of an
                // underlying store.
                Err(error) if error.kind() == ErrorKind::Corrupt => record.raise(store, None, 0).await?,
                result => result?,
            }
        }
    }
    Ok(())
}

#[expect(clippy::needless_pass_by_value, reason = "it is the argument of `map_err`")]
fn not_raised(error: Error) -> Error {
    let message = match error.kind() {
        // The error would advise to move the record away, although it may only need another key.
        ErrorKind::Corrupt => format!(
            "ids were not raised (a value is damaged, or needs other layers or keys); if values are lost, see \
             --replace-damaged in `leasehold snapshot restore --help`; {ADVICE}"
        ),
        _ => format!("ids were not raised ({error}); {ADVICE}"),
    };
    failed(message)
}
