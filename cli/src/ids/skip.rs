//! Skips the ids that were allocated after the state to which a store has gone back.

use std::{future::ready, time::SystemTime};

use clap::Args;
use futures_util::stream::TryStreamExt;
use leasehold::{
    Entry, ErrorKind, Key, OpenStack, Result, Stack, Store,
    coordination::{IdSkip, SequenceRecord},
    layers::KeptCopy,
    memory::Memory,
    safety::{Encoding, Frame, Identity, Kind, Membership, Role},
};

use super::sequences::Sequences;
use crate::{
    exit::{CliError, EXIT_FAILED},
    output,
    snapshot::ID_FLOOR,
    store,
};

const ADVICE: &str = "before programs use this store, run `leasehold adopt` with a stack file that \
                      has it and all their layers";
/// Half of the range of a counter.
const MAX_MARGIN: u64 = 1 << 62;

#[derive(Args, Clone, Copy, Debug)]
pub(crate) struct SkipIds {
    /// The number of ids that each sequence and counter skips [default: continue at a number from
    /// the clock, which is above those of earlier recoveries]
    #[arg(long = "skip-ids", value_name = "N", value_parser = parse_margin)]
    pub(crate) margin: Option<u64>,
}

impl SkipIds {
    /// Checks that the values in `store` have the layers `encrypt` and `verify` of `above`.
    ///
    /// With other layers, the programs could not read the raised ids.
    pub(crate) async fn check(self, store: &Store, above: Option<&Stack>) -> Result<(), CliError> {
        let layers = match above {
            Some(stack) => Encoding::of(&stack.open_over(Store::new(Memory::new())).await?.store),
            None => Encoding::PLAIN,
        };
        let is_missing = |frame: Frame| frame.changes_records() && !layers.has(frame);
        match Frame::find(store, is_missing).await?.filter(|_| self.skips()) {
            None => Ok(()),
            // Some programs have no layers, and others use a namespace with layers.
            Some(_) if above.is_none() && Sequences::find(store).await?.has_plain_root() => Ok(()),
            Some((key, layer)) => Err(CliError::usage(format!(
                "{key:?} was written through the layer {layer}, so nothing was changed; name a stack file with \
                 the layers of the programs, or add --skip-ids 0, and {ADVICE}"
            ))),
        }
    }

    /// Raises all sequences and counters of `store`, also those whose record is lost.
    ///
    /// Leaves out a part of a store, and each namespace whose programs have further layers. They
    /// could not read the new records. That is an error if such a namespace has a sequence.
    pub(crate) async fn raise(self, store: &Store) -> Result<(), CliError> {
        if !self.skips() {
            return Ok(());
        }
        let incomplete = format!("ids may be allocated twice; {ADVICE}");
        if is_part(store).await {
            output::print_error(&format!("warning: {incomplete}"));
            return Ok(());
        }
        let (skip, how) = match self.margin {
            None => (IdSkip::at(store.environment().clock.wall()), "to at least"),
            Some(margin) => (IdSkip::by(margin), "by"),
        };
        if self.margin.is_none() && skip == IdSkip::at(SystemTime::UNIX_EPOCH) {
            warn_of_clock();
        }
        let (sequences, lacks_layer) = Box::pin(raise_readable(store, skip)).await.map_err(failed)?;
        match (sequences.first_encoded(), lacks_layer || sequences.has_foreign) {
            (Some(key), _) => {
                return Err(CliError::new(
                    EXIT_FAILED,
                    format!("{key:?} needs another layer or key, or is damaged, so {incomplete}"),
                ));
            }
            (None, true) => output::print_error(&format!(
                "warning: programs with other layers use this store, so {incomplete}"
            )),
            (None, false) => output::print_note(&format!(
                "raised all sequences and counters {how} {} (--skip-ids)",
                skip.after(0)
            )),
        }
        Ok(())
    }

    /// Raises the ids of a clone before it stops being one, in case the command is killed then.
    ///
    /// The caller raises them again at its end, and reports failures. A margin counts only once.
    pub(crate) async fn raise_early(self, stack: &Stack) {
        if self.margin.is_none()
            && let Ok(OpenStack { store, .. }) = stack.open_as_member().await
            && !is_part(&store).await
        {
            _ = Box::pin(raise_readable(&store, IdSkip::at(store.environment().clock.wall()))).await;
        }
    }

    /// Works like [`raise`](Self::raise), and opens the store first.
    pub(crate) async fn raise_in(self, stack: &Stack) -> Result<(), CliError> {
        self.raise(&stack.open_as_member().await.map_err(failed)?.store).await
    }

    /// Works like [`raise_in`](Self::raise_in), for a store whose original may stay in use.
    ///
    /// Even if no id is skipped, it leaves the record by which a prune recognises such a store.
    pub(crate) async fn raise_in_clone(self, stack: &Stack) -> Result<(), CliError> {
        let store = stack.open_as_member().await.map_err(failed)?.store;
        match Frame::find(&store, Frame::changes_records).await {
            Ok(None) if !self.skips() => {
                _ = Box::pin(raise_readable(&store, IdSkip::by(0))).await.map_err(failed)?
            }
            // The programs could not read that record, but they need not read those of an adoption.
            Ok(Some(_)) => _ = Identity::adopt(&store).await?,
            _ => {}
        }
        self.raise(&store).await
    }

    /// Works like [`raise`](Self::raise), but starts from the states that the replicas keep.
    ///
    /// An older primary may not know a namespace at all.
    pub(crate) async fn raise_above_kept(self, stack: &Stack, opened: &OpenStack) -> Result<(), CliError> {
        let caught_up = if self.skips() { Box::pin(catch_up(stack, opened)).await } else { Ok(()) };
        self.raise(&opened.store).await.and(caught_up.map_err(failed))
    }

    /// Names the next step for other namespaces. Each is adopted by itself, so that is no failure.
    pub(crate) async fn warn_of_other_namespaces(self, stack: &Stack) {
        if let Err(error) = Box::pin(self.check_other_namespaces_in(stack)).await {
            output::print_error(&format!("warning: {}", error.message));
        }
    }

    /// Opens the store, and calls [`check_other_namespaces`](Self::check_other_namespaces).
    pub(crate) async fn check_other_namespaces_in(self, stack: &Stack) -> Result<(), CliError> {
        if !self.skips() || stack.key_prefix().is_empty() {
            return Ok(());
        }
        self.check_other_namespaces(stack, &stack.below_all_layers().open_as_member().await?.store).await
    }

    /// Fails if the recovered store `stored` has any key outside of the namespace of `stack`.
    ///
    /// The sequences of its programs may be lost, and those programs can have other layers or keys.
    pub(crate) async fn check_other_namespaces(self, stack: &Stack, stored: &Store) -> Result<(), CliError> {
        let (prefix, mut entries) = (stack.key_prefix(), stored.list("").stream());
        while self.skips()
            && !prefix.is_empty()
            && let Some(Entry { key, .. }) = entries.try_next().await?
        {
            if !key.starts_with(&prefix) && shows_programs(&key) {
                let message = format!(
                    "the store was recovered, but ids outside of {prefix:?} can repeat, such as those beside {key:?}; \
                     before their programs start, run `leasehold adopt` with the stack file of each namespace"
                );
                return Err(CliError::new(EXIT_FAILED, message));
            }
        }
        Ok(())
    }

    fn skips(self) -> bool {
        self.margin != Some(0)
    }
}

/// Warns that the ids are raised by a clock that shows a time before the backup.
pub(crate) fn warn_of_clock() {
    output::print_error(
        "warning: the clock seems to be behind, so the ids of an earlier recovery can repeat; if it is, set it, and \
         run `leasehold adopt` before programs use this store",
    );
}

/// Returns `true` if only the combined store around `store` knows where the records of ids belong.
async fn is_part(store: &Store) -> bool {
    let Ok(Some(member)) = Membership::read(store).await else { return false };
    let floor = Key::new(ID_FLOOR).expect("the key is valid");
    let lacks_floor = |outer: Membership| match outer.kind() {
        _ if !outer.is_current() => false,
        Some(Kind::Partitions) => *outer.role() != Role::Store(1),
        _ => outer.routes_elsewhere(&floor),
    };
    !member.has_all_values()
        || Membership::read_enclosing(store).await.is_ok_and(|it| it.is_some_and(lacks_floor))
}

/// Raises the sequences that `store` can read. Also returns whether values need another layer.
async fn raise_readable(store: &Store, skip: IdSkip) -> Result<(Sequences, bool)> {
    let mut sequences = Box::pin(Sequences::find(store)).await?;
    let lacks_layer = Frame::find(store, Frame::changes_records).await?.is_some();
    if lacks_layer {
        sequences.keep_namespaces_with_plain_records();
    }
    Box::pin(sequences.raise(store, skip)).await.map(|()| (sequences, lacks_layer))
}

/// Returns `false` for the keys that jobs, layers and combined stores write by themselves.
fn shows_programs(key: &Key) -> bool {
    !store::is_trace_of_job(key)
        && !key.contains("_cluster/atomic/")
        && !key.contains("_cluster/commits/")
        && SequenceRecord::at(key).is_none_or(|record| !record.is_unknown())
}

async fn catch_up(stack: &Stack, opened: &OpenStack) -> Result<()> {
    let (store, prefix) = (&opened.store, stack.key_prefix());
    let sequence = |kept: KeptCopy| {
        let record = kept.key.strip_prefix(prefix.as_str()).and_then(SequenceRecord::at);
        ready(Ok(record.map(|record| (record, kept))))
    };
    // The programs could not read a record that is written without their layer.
    let lacks_layer = Frame::find(store, Frame::changes_records).await?.is_some();
    for mirror in &opened.mirrors {
        // The writes below can add values to the trash.
        let sequences: Vec<(SequenceRecord, KeptCopy)> =
            mirror.kept().try_filter_map(&sequence).try_collect().await?;
        for (record, kept) in sequences {
            let saved = stack.decode(&kept.key, kept.read().await?.0).await?.bytes().await?;
            if lacks_layer && Frame::of(&saved).is_some_and(Frame::changes_records) {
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
fn failed(error: leasehold::Error) -> CliError {
    let message = match error.kind() {
        // Its advice is to move the record away, but the record is probably intact.
        ErrorKind::Corrupt => format!(
            "ids were not raised (a value is damaged, or needs other layers or keys); if values are lost, see \
             --replace-damaged in `leasehold snapshot restore --help`; {ADVICE}"
        ),
        _ => format!("ids were not raised ({error}); {ADVICE}"),
    };
    CliError::new(EXIT_FAILED, message)
}

/// Parses the value of `--skip-ids`. No command can lower a sequence again.
pub(crate) fn parse_margin(text: &str) -> Result<u64, String> {
    match text.parse::<u64>().map_err(|error| error.to_string())? {
        margin @ ..=MAX_MARGIN => Ok(margin),
        _ => Err(format!("too few ids would remain; skip at most {MAX_MARGIN}")),
    }
}
