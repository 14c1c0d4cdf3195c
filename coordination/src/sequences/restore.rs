//! Continues sequences of IDs and counters after a restore.

use leasehold_core::{
    Error, ErrorKind, Key, Result, Store,
    safety::{InternalFolder, SNAPSHOT_HISTORY},
    versioned,
};
use serde::Deserialize;

use super::{
    IdSkip,
    counter::CounterState,
    floor::{self, Floor, STORE_FLOOR},
    pool::Pool,
};
use crate::cas_record::{CasRecord, State, Transition};

/// A record that says which numbers were used: that of an [`IdAllocator`](crate::IdAllocator), of
/// a [`Counter`](crate::Counter), or of all that have no record yet.
///
/// It is for programs that restore backups. Numbers were allocated after the backup, too, so such
/// a record must be [raised](Self::raise), and never copied.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SequenceRecord {
    key: String,
    kind: SequenceKind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum SequenceKind {
    Ids,
    Counter,
    Unknown,
}

impl SequenceRecord {
    /// Returns the record with this key, in any namespace. Returns `None` for other keys.
    pub fn at(key: &str) -> Option<Self> {
        let namespace = Self::namespace_of(key)?;
        let kind = match key[namespace.len()..].split('/').collect::<Vec<_>>()[..] {
            ["_cluster", "ids", _, "pool"] => SequenceKind::Ids,
            ["_cluster", "counters", _, ..] => SequenceKind::Counter,
            ["_cluster", "id-floor"] => SequenceKind::Unknown,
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

    /// Returns the name and the value of a counter, in `store` or else in its `saved` record.
    ///
    /// Returns `None` for any other record. The name starts with the namespace.
    ///
    /// # Errors
    /// Those of [`raise`](Self::raise).
    #[doc(hidden)]
    pub async fn counter(&self, store: &Store, saved: Option<&[u8]>) -> Result<Option<(String, i64)>> {
        if self.kind != SequenceKind::Counter {
            return Ok(None);
        }
        let stored = match store.get(&self.key).await? {
            Some(stored) => Some(stored.bytes().await?),
            None => None,
        };
        let value = parse::<CounterState>(stored.as_deref().or(saved))?.value;
        Ok(Some((self.key.replacen("_cluster/counters/", "", 1), value)))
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
            SequenceKind::Unknown => parse::<Floor>(Some(saved)).map(drop),
        }
    }

    /// Skips `margin` numbers after the last one that `store` or the `saved` record knows.
    ///
    /// Released ranges are dropped. Ranges that were allocated before are not allocated again if
    /// they are released, and cannot be split. No number becomes smaller.
    ///
    /// # Errors
    /// - [`Corrupt`](ErrorKind::Corrupt) if the saved or the stored value is not such a record.
    /// - [`InvalidInput`](ErrorKind::InvalidInput) if one of them has another format.
    /// - Any other error of the store. The call can be retried, and skips more numbers then.
    ///
    /// # Cost
    /// One read and one conditional put, and twice as many for a sequence of IDs.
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
            SequenceKind::Counter => {
                let saved = saved.map(|saved| parse::<CounterState>(Some(saved))).transpose()?;
                let is_new = store.head(&key).await?.is_none();
                let raise = |state: &mut CounterState| {
                    // The 0 of a counter without a record must not replace a negative number.
                    let current = (!is_new || state.value != 0).then_some(state.value);
                    let last = current.max(saved.as_ref().map(|saved| saved.value)).unwrap_or(0);
                    state.value = skip.after_signed(last);
                    Ok(Transition::Write(()))
                };
                CasRecord::new(store.clone(), key).change(raise).await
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

    #[tokio::test]
    async fn raised_counter_is_never_lowered() {
        let key = "_cluster/counters/c";
        for (saved, stored, expected) in [(5, None, 5), (5, Some(9), 9), (-5, None, -5), (-5, Some(0), 0)] {
            let [old, new] = [(); 2].map(|()| Store::new(Memory::new()));
            Counter::connect(old.clone(), "c").await.unwrap().add(saved).await.unwrap();
            let counter = Counter::connect(new.clone(), "c").await.unwrap();
            if let Some(stored) = stored {
                counter.add(stored).await.unwrap();
            }
            SequenceRecord::at(key).unwrap().raise(&new, Some(&bytes(&old, key).await), 100).await.unwrap();
            assert_eq!(counter.get().await.unwrap(), expected + 100);
        }
    }
}
