//! Allocates ranges of unique IDs.

use std::fmt;

use leasehold_core::{Error, ErrorKind, Key, Result, Store};
use serde::{Deserialize, Serialize};

use super::{
    floor::{self, STORE_FLOOR},
    pool::Pool,
    range::{IdRange, Part, tagged_receipt},
};
use crate::{
    cas_record::{CasRecord, ChangeOptions, State, Transition},
    node::check_name,
    preflight,
};

/// The key prefix of all sequences of IDs.
const PREFIX: &str = "_cluster/ids";

/// Allocates unique IDs in ranges.
///
/// A process allocates, for example, a thousand IDs with one write, and then uses them without
/// further requests.
///
/// # Guarantee
/// No ID is allocated twice while it is in use. This holds if replies are lost, and if a range is
/// released twice, or split and then released. IDs that are not released, for example after a
/// crash, are lost: they leave a gap.
///
/// Each range has a receipt that identifies it permanently. A range can be split or released only
/// once. This is recorded in a record for its receipt, which is never deleted. A range that is used
/// up needs no such record. A range that is released in another store leaves a gap. A clone of a
/// store counts as the same one until its sequences are [raised](crate::SequenceRecord).
///
/// All records are under `_cluster/ids/<name>/`.
///
/// # Examples
///
/// ```
/// # use leasehold_coordination::IdAllocator;
/// # #[tokio::main(flavor = "current_thread")] async fn main() -> leasehold_core::Result<()> {
/// # let store = leasehold_core::Store::new(leasehold_memory::Memory::new());
/// let ids = IdAllocator::connect(store, "orders").await?;
/// let range = ids.allocate(1000).await?;
/// let mut parts = ids.split(range, 2).await?; // for two child processes
/// let mut part = parts.pop().expect("two parts");
/// assert_eq!(part.next(), Some(500));
/// ids.release(part).await?; // the unused IDs can be allocated again
/// # Ok(()) }
/// ```
pub struct IdAllocator {
    store: Store,
    name: String,
    pool: CasRecord<Pool>,
    /// The first ID of a new sequence.
    first: u64,
}

/// The state of a range: in use, split or released. It changes at most once.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum RangeState {
    /// In use. Not stored.
    #[default]
    InUse,
    /// Split into these parts.
    Split { into: Vec<Part> },
    /// Released: the IDs from `start` up to `end` were unused.
    Released { start: u64, end: u64 },
}

impl RangeState {
    /// Changes the state to `fate`, unless it was decided before.
    ///
    /// # Errors
    /// The earlier decision, as a word for the error message.
    pub(crate) fn decide(&mut self, fate: &Self) -> Result<(), &'static str> {
        match self {
            Self::InUse => fate.clone_into(self),
            Self::Split { .. } => return Err("split"),
            Self::Released { .. } => return Err("released"),
        }
        Ok(())
    }
}

impl State for RangeState {
    const KIND: &'static str = "id-range";

    fn check(&self) -> Result<(), &'static str> {
        if *self == Self::InUse { Err("the state of a range that is in use is not stored") } else { Ok(()) }
    }
}

impl IdAllocator {
    /// Connects to the sequence of IDs `name` in `store`. A new sequence starts at 0.
    ///
    /// In a store that was restored from a snapshot, it starts after the IDs that the restore has
    /// skipped.
    ///
    /// `name` has up to 128 bytes and contains no `/`. The store is checked first, as by
    /// [`Leases::connect`](crate::Leases::connect).
    ///
    /// # Errors
    /// [`InvalidInput`](ErrorKind::InvalidInput) if the name is not valid. Otherwise as for
    /// [`Leases::connect`](crate::Leases::connect).
    pub async fn connect(store: Store, name: impl AsRef<str> + Send) -> Result<Self> {
        let name = name.as_ref().to_owned();
        check_name("a sequence of ids", &name)?;
        if name.contains('/') {
            return Err(Error::invalid_input(format!(
                "{name:?} is not a sequence of ids: a name must not contain \"/\""
            )));
        }
        preflight::check_store(&store).await?;
        let pool = CasRecord::new(store.clone(), Key::new(format!("{PREFIX}/{name}/pool"))?);
        let first = floor::read(&store, STORE_FLOOR).await?;
        Ok(Self { store, name, pool, first })
    }

    /// Allocates `count` consecutive IDs.
    ///
    /// # Errors
    /// - [`InvalidInput`](ErrorKind::InvalidInput) if `count` is 0.
    /// - [`StorageFull`](ErrorKind::StorageFull) if the sequence has not enough IDs left.
    /// - [`Conflict`](ErrorKind::Conflict) if other processes allocated IDs during a hundred
    ///   attempts.
    /// - Any other error of the store. Transient errors are retried for 10 s. After an error with
    ///   [`is_indeterminate`](Error::is_indeterminate), the IDs may be lost.
    ///
    /// # Cancel safety
    /// If the future is dropped, the IDs may be lost.
    ///
    /// # Cost
    /// One conditional put if this handle changed the sequence last, otherwise one more read.
    /// Concurrent calls of this handle share them.
    pub async fn allocate(&self, count: u64) -> Result<IdRange> {
        let environment = self.store.environment();
        let (random, first) = (environment.random.clone(), self.first);
        let take = move |pool: &mut Pool| {
            let tag = *pool.tag.get_or_insert_with(|| random.next_u64() as u32);
            if pool.next() < first {
                pool.skip(first);
            }
            Ok(Transition::Write((pool.take(count)?, tag)))
        };
        let (ids, tag) = self.pool.change_together(ChangeOptions::default(), take).await?;
        Ok(IdRange::new(&*self.name, ids, tagged_receipt(tag, &environment.random_id())))
    }

    /// Splits the unused IDs of `range` into `parts` ranges of equal size, for example for child
    /// processes.
    ///
    /// If the IDs cannot be divided equally, the first ranges have one ID more.
    ///
    /// # Errors
    /// - [`InvalidInput`](ErrorKind::InvalidInput) if there are more parts than IDs or 40,000, or
    ///   the range belongs to another sequence, was split or released before, or is from before a
    ///   restore.
    /// - Any other error of the store. Transient errors are retried for 10 s. The IDs may be lost
    ///   then.
    ///
    /// # Cancel safety
    /// If the future is dropped, the IDs may be lost.
    ///
    /// # Cost
    /// One conditional put and two reads.
    pub async fn split(&self, range: IdRange, parts: u32) -> Result<Vec<IdRange>> {
        let into = range.cut(parts, || {
            let random = self.store.environment().random_id();
            range.tag().map(|tag| tagged_receipt(tag, &random)).unwrap_or(random)
        })?;
        if self.is_from_before_restore(&range).await? {
            return Err(Error::invalid_input(format!(
                "the ids {} to {} were allocated before the store was restored; allocate new ones",
                range.start(),
                range.end()
            )));
        }
        self.decide(&range, &RangeState::Split { into: into.clone() }).await?;
        let range = |part: Part| IdRange::new(range.sequence(), (part.start, part.end), part.receipt);
        Ok(into.into_iter().map(range).collect())
    }

    /// Returns the unused IDs of `range` to the sequence. They can be allocated again.
    ///
    /// A range of another store, or from before a restore, is dropped, and leaves a gap.
    ///
    /// # Errors
    /// - [`InvalidInput`](ErrorKind::InvalidInput) if the range belongs to another sequence, or was
    ///   split or released before.
    /// - Any other error of the store. Transient errors are retried for 10 s. The IDs may be lost
    ///   then.
    ///
    /// # Cancel safety
    /// If the future is dropped, the IDs may be lost.
    ///
    /// # Cost
    /// Two conditional puts and three reads. Nothing if all IDs are used.
    pub async fn release(&self, range: IdRange) -> Result<()> {
        let (start, end) = range.left();
        if start == end || self.is_from_before_restore(&range).await? {
            return Ok(());
        }
        self.decide(&range, &RangeState::Released { start, end }).await?;
        if range.sequence().is_empty() {
            // The range may be of another sequence, and then these IDs are in use here.
            return Ok(());
        }
        let tag = range.tag();
        let put_back = move |pool: &mut Pool| match tag {
            Some(tag) if pool.tag != Some(tag) => Ok(Transition::Keep(())),
            _ => pool.put_back((start, end)).map(Transition::Write),
        };
        self.pool.change_together(ChangeOptions::default(), put_back).await
    }

    /// Returns `true` if a restore may have lost the record of what was done with `range`.
    async fn is_from_before_restore(&self, range: &IdRange) -> Result<bool> {
        let first = match floor::read(&self.store, &format!("{PREFIX}/{}/floor", self.name)).await? {
            0 => self.first,
            first => first,
        };
        Ok(["", &*self.name].contains(&range.sequence()) && range.start() < first)
    }

    /// Records what is done with a range.
    ///
    /// # Errors
    /// `InvalidInput` if this was decided before, or the range belongs to another sequence.
    async fn decide(&self, range: &IdRange, fate: &RangeState) -> Result<()> {
        if range.sequence() != self.name && !range.sequence().is_empty() {
            return Err(Error::invalid_input(format!(
                "the ids {} to {} belong to the sequence {:?}, not to {:?}; use the name of their sequence",
                range.start(),
                range.end(),
                range.sequence(),
                self.name
            )));
        }
        let key = Key::new(format!("{PREFIX}/{}/ranges/{}", self.name, range.receipt()))?;
        let record = CasRecord::new(self.store.clone(), key);
        let change = record.change(|current: &mut RangeState| match current.decide(fate) {
            Ok(()) => Ok(Transition::Write(())),
            Err(problem) => Err(already_used(range, problem)),
        });
        change.await
    }
}

fn already_used(range: &IdRange, how: &str) -> Error {
    Error::new(
        ErrorKind::InvalidInput,
        format!("the ids {} to {} were {how} already; use each range once", range.start(), range.end()),
    )
}

impl fmt::Debug for IdAllocator {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "IdAllocator({:?} in {})", self.name, self.store)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cas_record::assert_stored_as;

    #[tokio::test]
    async fn range_released_in_another_store_repeats_no_id() {
        let connect = || IdAllocator::connect(Store::new(leasehold_memory::Memory::new()), "orders");
        let (own, other) = (connect().await.unwrap(), connect().await.unwrap());
        own.allocate(100).await.unwrap();
        let part = other.split(other.allocate(100).await.unwrap(), 2).await.unwrap().remove(0);
        own.release(part.clone()).await.unwrap();
        assert_eq!(own.allocate(1).await.unwrap().start(), 100);
        other.release(part).await.unwrap();
        assert_eq!(other.allocate(1).await.unwrap().start(), 0);
    }

    #[test]
    fn range_state_format_matches_the_sample() {
        let part = Part { start: 0, end: 5, receipt: "r".into() };
        assert_stored_as(
            &RangeState::Split { into: vec![part] },
            r#"{"split":{"into":[{"start":0,"end":5,"receipt":"r"}]}}"#,
        );
        assert_stored_as(&RangeState::Released { start: 5, end: 10 }, r#"{"released":{"start":5,"end":10}}"#);
    }
}
