//! Continues sequences of IDs and counters after a restore.

use std::time::SystemTime;

use leasehold_core::{
    Error, ErrorKind, Key, Result, Store,
    safety::{InternalFolder, Record, SNAPSHOT_HISTORY},
    versioned,
};
use serde::Deserialize;

use super::{
    IdSkip,
    counter::{COUNTER_FLOORS, COUNTERS, CounterFloor, CounterState},
    floor::{self, Floor, STORE_FLOOR},
    pool::Pool,
};
use crate::cas_record::{CasRecord, State, Transition};

/// A record that says which numbers were used: that of an [`IdAllocator`](crate::IdAllocator), of
/// a [`Counter`](crate::Counter), or of all that have no record yet.
///
/// It is for programs that restore backups. Numbers were allocated after the backup, too, so such
/// a record must be [raised](Self::raise), and never copied. Raise records in the order of their
/// keys, because the floor of a counter would otherwise skip its margin twice.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SequenceRecord {
    key: String,
    kind: SequenceKind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum SequenceKind {
    Ids,
    Counter,
    CounterFloor,
    Unknown,
}

impl SequenceRecord {
    /// Returns the record with this key, in any namespace. Returns `None` for other keys.
    pub fn at(key: &str) -> Option<Self> {
        let namespace = Self::namespace_of(key)?;
        let kind = match Record::of(&key[namespace.len()..])?.1 {
            Record::IdPool => SequenceKind::Ids,
            Record::Counter => SequenceKind::Counter,
            Record::CounterFloor => SequenceKind::CounterFloor,
            Record::IdFloor => SequenceKind::Unknown,
            _ => return None,
        };
        Some(Self { key: key.to_owned(), kind })
    }

    /// Returns the record of all sequences in `namespace` that have no record of their own.
    ///
    /// `namespace` is empty, or ends with a slash.
    pub fn unknown_in(namespace: &str) -> Self {
        Self { key: format!("{namespace}{STORE_FLOOR}"), kind: SequenceKind::Unknown }
    }

    /// Returns the key of the record.
    pub fn key(&self) -> &str {
        &self.key
    }

    /// Returns the start of `key` before `_cluster/` or `_locks/`, or `None` if it has neither.
    pub fn namespace_of(key: &str) -> Option<&str> {
        let mut ends = key.match_indices('/').map(|(slash, _)| slash);
        let end = ends.find(|slash| InternalFolder::is_coordination(&key[..=*slash]))?;
        Some(&key[..key[..end].rfind('/').map_or(0, |slash| slash + 1)])
    }

    /// Returns the namespace of `key`, if it is a record that programs or backups have left there.
    ///
    /// The programs may have allocated their first ids after a backup of this namespace.
    #[doc(hidden)]
    pub fn namespace_shown_by(key: &str) -> Option<&str> {
        let saved = key.strip_suffix(SNAPSHOT_HISTORY).filter(|start| start.ends_with('/'));
        Self::namespace_of(key).or(saved).filter(|namespace| InternalFolder::of(namespace).is_none())
    }

    /// Returns `true` for the record that [`unknown_in`](Self::unknown_in) returns.
    pub fn is_unknown(&self) -> bool {
        self.kind == SequenceKind::Unknown
    }

    /// Returns `true` for the record of a sequence or a counter, and `false` for a floor.
    pub fn is_named(&self) -> bool {
        matches!(self.kind, SequenceKind::Ids | SequenceKind::Counter)
    }

    /// Returns the value of a counter in its `content`, or `None` for any other record.
    ///
    /// If a recovery has written the record since, also returns the time at which the value was
    /// written, in microseconds since 1970.
    ///
    /// # Errors
    /// Those of [`raise`](Self::raise) for the saved value.
    pub fn counter_value(&self, content: &[u8]) -> Result<Option<(i64, Option<u64>)>> {
        let state = (self.kind == SequenceKind::Counter).then(|| parse::<CounterState>(Some(content)));
        Ok(state.transpose()?.map(|state| (state.value, state.modified)))
    }

    /// Checks that a restore could [raise](Self::raise) this record with the `saved` value.
    ///
    /// # Errors
    /// Those of [`raise`](Self::raise) for the saved value.
    #[doc(hidden)]
    pub fn check(&self, saved: &[u8]) -> Result<()> {
        match self.kind {
            SequenceKind::Ids => parse::<Pool>(Some(saved)).map(drop),
            SequenceKind::Counter => parse::<CounterState>(Some(saved)).map(drop),
            SequenceKind::CounterFloor => parse::<CounterFloor>(Some(saved)).map(drop),
            SequenceKind::Unknown => parse::<Floor>(Some(saved)).map(drop),
        }
    }

    /// Skips `margin` numbers after the last one that `store` or the `saved` record knows.
    ///
    /// Released ranges are dropped. Ranges that were allocated before are not allocated again if
    /// they are released, and cannot be split. No number becomes smaller. A counter keeps its
    /// value, and only [`Counter::next`](crate::Counter::next) skips numbers.
    ///
    /// # Errors
    /// - [`Corrupt`](ErrorKind::Corrupt) if the saved or the stored value is not such a record.
    /// - [`InvalidInput`](ErrorKind::InvalidInput) if one of them has another format.
    /// - Any other error of the store. The call can be retried, and skips more numbers then.
    ///
    /// # Cost
    /// One read and one conditional put, and twice as many for a sequence or a counter.
    pub async fn raise(&self, store: &Store, saved: Option<&[u8]>, margin: u64) -> Result<()> {
        self.skip(store, saved, IdSkip::by(margin)).await
    }

    /// Works like [`raise`](Self::raise), with any rule. Recoveries should use [`IdSkip::at`].
    ///
    /// # Errors
    /// The errors of [`raise`](Self::raise).
    pub async fn skip(&self, store: &Store, saved: Option<&[u8]>, skip: IdSkip) -> Result<()> {
        let key = Key::from_stored(&self.key)?;
        match self.kind {
            SequenceKind::Unknown => floor::raise(store, &key, parse::<Floor>(saved)?.first, skip).await,
            SequenceKind::Counter => self.skip_in_counter(store, saved, skip, false).await,
            SequenceKind::CounterFloor => {
                let saved = parse::<CounterFloor>(saved)?.last;
                raise_floor(store, key, |last| last.max(saved).map(|last| skip.after_signed(last)))
                    .await
                    .map(drop)
            }
            SequenceKind::Ids => {
                let saved = parse::<Pool>(saved)?;
                let raise = |pool: &mut Pool| {
                    let first = skip.after(pool.next().max(saved.next()));
                    // The original of a clone would take the ranges of the clone for its own.
                    pool.tag = None;
                    Ok(Transition::Write(pool.skip(first)))
                };
                let first = CasRecord::new(store.clone(), key).change(raise).await?;
                let folder = self.key.strip_suffix("pool").expect("the key is that of a pool");
                floor::raise(store, &format!("{folder}floor"), first, IdSkip::by(0)).await
            }
        }
    }

    /// Works like [`skip`](Self::skip), and also gives a counter its `saved` value.
    ///
    /// # Errors
    /// The errors of [`raise`](Self::raise).
    pub async fn restore(&self, store: &Store, saved: &[u8], skip: IdSkip) -> Result<()> {
        match self.kind {
            SequenceKind::Counter => self.skip_in_counter(store, Some(saved), skip, true).await,
            _ => self.skip(store, Some(saved), skip).await,
        }
    }

    async fn skip_in_counter(
        &self,
        store: &Store,
        saved: Option<&[u8]>,
        skip: IdSkip,
        replaces: bool,
    ) -> Result<()> {
        let saved = saved.map(|saved| parse::<CounterState>(Some(saved)).map(|it| it.value)).transpose()?;
        let record = CasRecord::<CounterState>::new(store.clone(), Key::from_stored(&self.key)?);
        // The 0 of a counter without a record must not replace a negative number.
        let head = store.head(&self.key).await?;
        let stored = if head.is_some() { Some(record.read().await?.value) } else { None };
        let time = head.and_then(|head| head.modified?.duration_since(SystemTime::UNIX_EPOCH).ok());
        let modified = time.and_then(|time| time.as_micros().try_into().ok());
        let restored = saved.filter(|_| replaces);
        // A needless floor would change the sum of a program that calls `next` after a subtraction.
        let needed = stored.max(saved).map(|last| skip.after_signed(last));
        let needed = needed.filter(|needed| *needed > restored.or(stored).unwrap_or(0));
        // The floor comes first, so that no interruption leaves an old value without it.
        let floor_key = Key::from_stored(self.key.replacen(COUNTERS, COUNTER_FLOORS, 1))?;
        let floor = raise_floor(store, floor_key, |_| needed).await?;
        let change = |state: &mut CounterState| {
            let floor = state.floor.max(floor);
            *state = match restored {
                Some(value) => CounterState { value, floor, modified: None },
                None if floor == state.floor => return Ok(Transition::Keep(())),
                None => CounterState { value: state.value, floor, modified: state.modified.or(modified) },
            };
            Ok(Transition::Write(()))
        };
        record.change(change).await
    }
}

/// Raises the floor of a counter to the result of `to`, unless it is higher. Returns the floor.
async fn raise_floor(
    store: &Store,
    key: Key,
    to: impl Fn(Option<i64>) -> Option<i64> + Sync,
) -> Result<Option<i64>> {
    let raise = |floor: &mut CounterFloor| {
        let last = to(floor.last).max(floor.last);
        Ok(if std::mem::replace(&mut floor.last, last) == last {
            Transition::Keep(last)
        } else {
            Transition::Write(last)
        })
    };
    CasRecord::new(store.clone(), key).change(raise).await
}

/// Returns the state in a saved record, or that of a record that does not exist.
fn parse<S: State>(saved: Option<&[u8]>) -> Result<S> {
    #[derive(Deserialize)]
    struct Saved<S> {
        state: S,
    }

    let Some(saved) = saved else { return Ok(S::default()) };
    let Saved::<S> { state } =
        versioned::decode(format_args!("the saved record of this {}", S::KIND), saved, 1_u64)?;
    state.check().map_err(|problem| Error::new(ErrorKind::Corrupt, problem))?;
    Ok(state)
}

#[cfg(test)]
mod tests {
    use leasehold_memory::Memory;

    use super::*;
    use crate::{Counter, IdAllocator};

    const POOL: &str = "_cluster/ids/orders/pool";

    async fn bytes(store: &Store, key: &str) -> Vec<u8> {
        store.get(key).await.unwrap().unwrap().bytes().await.unwrap().into()
    }

    #[test]
    fn records_are_found_in_any_namespace() {
        for key in [POOL, "a/b/_cluster/counters/x/y", "a/_cluster/id-floor"] {
            assert!(SequenceRecord::at(key).is_some(), "{key}");
        }
        for key in
            ["ids/a/pool", "_cluster/ids/a/floor", "_locks/_cluster/counters/a", "x_cluster/counters/a"]
        {
            assert_eq!(SequenceRecord::at(key), None, "{key}");
        }
        assert_eq!(SequenceRecord::namespace_of("a/b/_locks/_cluster/c"), Some("a/b/"));
    }

    #[tokio::test]
    async fn raised_sequence_never_returns_earlier_ids() {
        let [old, new] = [(); 2].map(|()| Store::new(Memory::new()));
        let ids = IdAllocator::connect(old.clone(), "orders").await.unwrap();
        let (released, kept) = (ids.allocate(10).await.unwrap(), ids.allocate(10).await.unwrap());
        ids.release(released.clone()).await.unwrap();
        let saved = bytes(&old, POOL).await;
        ids.allocate(50).await.unwrap();
        let record = SequenceRecord::at(POOL).unwrap();
        for (store, first) in [(&new, 120), (&old, 170)] {
            record.raise(store, Some(&saved), 100).await.unwrap();
            let ids = IdAllocator::connect(store.clone(), "orders").await.unwrap();
            ids.release(released.clone()).await.unwrap();
            assert_eq!(ids.split(kept.clone(), 2).await.unwrap_err().kind(), ErrorKind::InvalidInput);
            let range = ids.allocate(1).await.unwrap();
            assert_eq!(range.start(), first);
            ids.release(range).await.unwrap();
            assert_eq!(ids.allocate(1).await.unwrap().start(), first);
        }
    }

    #[tokio::test]
    async fn unknown_sequences_start_at_the_floor() {
        let [old, new] = [(); 2].map(|()| Store::new(Memory::new()));
        let before = IdAllocator::connect(old, "late").await.unwrap().allocate(5).await.unwrap();
        SequenceRecord::unknown_in("").raise(&new, None, 100).await.unwrap();
        let ids = IdAllocator::connect(new.clone(), "late").await.unwrap();
        assert_eq!(ids.allocate(1).await.unwrap().start(), 100);
        ids.release(before).await.unwrap();
        assert_eq!(ids.allocate(1).await.unwrap().start(), 101);
        assert_eq!(Counter::connect(new.clone(), "late").await.unwrap().next().await.unwrap(), 101);
        assert_eq!(Counter::connect(new, "sum").await.unwrap().add(3).await.unwrap(), 3);
    }

    const COUNTER: &str = "_cluster/counters/c";

    async fn counter(store: &Store) -> Counter {
        Counter::connect(store.clone(), "c").await.unwrap()
    }

    async fn saved_counter(value: i64) -> Vec<u8> {
        let store = Store::new(Memory::new());
        counter(&store).await.add(value).await.unwrap();
        bytes(&store, COUNTER).await
    }

    #[tokio::test]
    async fn recovery_keeps_the_sum_and_next_skips_both_values() {
        let record = SequenceRecord::at(COUNTER).unwrap();
        for (saved, stored) in
            [(5, None), (5, Some(9)), (9, Some(5)), (-5, Some(0)), (0, Some(3)), (-5, None)]
        {
            for (margin, replaces) in [(0, false), (0, true), (100, false), (100, true)] {
                let (store, content) = (Store::new(Memory::new()), saved_counter(saved).await);
                if let Some(stored) = stored {
                    counter(&store).await.add(stored).await.unwrap();
                }
                match replaces {
                    true => record.restore(&store, &content, IdSkip::by(margin)).await.unwrap(),
                    false => record.raise(&store, Some(&content), margin).await.unwrap(),
                }
                let (counter, case) =
                    (counter(&store).await, format!("{saved} {stored:?} {margin} {replaces}"));
                let sum = if replaces { saved } else { stored.unwrap_or(0) };
                assert_eq!(counter.add(0).await.unwrap(), sum, "{case}");
                let last = stored.unwrap_or(saved).max(saved) + margin as i64;
                assert_eq!(counter.next().await.unwrap(), last.max(sum) + 1, "{case}");
            }
        }
    }

    #[tokio::test]
    async fn floor_reaches_running_and_later_handles() {
        let store = Store::new(Memory::new());
        let running = counter(&store).await;
        assert_eq!(running.next().await.unwrap(), 1);
        SequenceRecord::at(COUNTER).unwrap().raise(&store, None, 100).await.unwrap();
        assert_eq!(running.next().await.unwrap(), 102);
        // A program of release 0.1.4 writes the record without the copy of the floor.
        store.put(COUNTER, saved_counter(2).await).await.unwrap();
        assert_eq!(counter(&store).await.next().await.unwrap(), 102);
    }

    #[tokio::test]
    async fn restore_without_a_margin_leaves_no_needless_floor() {
        let (store, record) = (Store::new(Memory::new()), SequenceRecord::at(COUNTER).unwrap());
        record.restore(&store, &saved_counter(480).await, IdSkip::by(0)).await.unwrap();
        let seats = counter(&store).await;
        assert_eq!([seats.add(-80).await.unwrap(), seats.next().await.unwrap()], [400, 401]);
    }
}
