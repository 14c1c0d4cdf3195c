//! The free IDs of a sequence, without input or output.

use leasehold_core::{Error, ErrorKind, Result};
use serde::{Deserialize, Serialize};

use crate::cas_record::State;

/// The maximum number of released ranges. Beyond it the smallest is dropped, which leaves a gap.
const MAX_FREE_RANGES: usize = 1000;

/// The first ID, and the first ID after it that is not included.
pub(crate) type Piece = (u64, u64);

/// The free IDs of a sequence.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) struct Pool {
    /// This ID and all greater ones were never allocated.
    next: u64,
    /// Released ranges in ascending order. They do not touch each other.
    free: Vec<Piece>,
    /// The random number with which the receipts of this store start.
    ///
    /// A program that does not know the field drops it. Earlier ranges then leave gaps.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) tag: Option<u32>,
}

impl Pool {
    /// Returns the first ID that was never allocated.
    pub(crate) fn next(&self) -> u64 {
        self.next
    }

    /// Drops the released ranges, and continues at `at_least` or later. Returns the next ID.
    pub(crate) fn skip(&mut self, at_least: u64) -> u64 {
        self.free.clear();
        self.next = self.next.max(at_least);
        self.next
    }

    /// Allocates the first free range of `count` IDs.
    ///
    /// # Errors
    /// `InvalidInput` if `count` is 0, and `StorageFull` if there are not enough IDs left.
    pub(crate) fn take(&mut self, count: u64) -> Result<Piece> {
        if count == 0 {
            return Err(Error::invalid_input("a range has at least one id"));
        }
        if let Some(position) = self.free.iter().position(|(start, end)| end - start >= count) {
            let (start, end) = self.free[position];
            if start + count == end {
                self.free.remove(position);
            } else {
                self.free[position].0 += count;
            }
            return Ok((start, start + count));
        }
        let start = self.next;
        self.next = start.checked_add(count).ok_or_else(|| {
            Error::new(
                ErrorKind::StorageFull,
                format!("there are no {count} ids left; begin another sequence"),
            )
        })?;
        Ok((start, self.next))
    }

    /// Releases a range.
    ///
    /// # Errors
    /// `InvalidInput` if one of the IDs is not allocated.
    pub(crate) fn put_back(&mut self, (start, end): Piece) -> Result<()> {
        let position = self.free.partition_point(|piece| piece.0 < start);
        let overlaps_previous = position > 0 && self.free[position - 1].1 > start;
        let overlaps_next = self.free.get(position).is_some_and(|piece| piece.0 < end);
        if start >= end || end > self.next || overlaps_previous || overlaps_next {
            return Err(Error::invalid_input(format!("the ids {start} to {end} are not allocated")));
        }
        self.free.insert(position, (start, end));
        self.free = std::mem::take(&mut self.free).into_iter().fold(Vec::new(), |mut merged, piece| {
            match merged.last_mut() {
                Some(last) if last.1 == piece.0 => last.1 = piece.1,
                _ => merged.push(piece),
            }
            merged
        });
        if self.free.last().is_some_and(|last| last.1 == self.next) {
            self.next = self.free.pop().map_or(self.next, |last| last.0);
        }
        if self.free.len() > MAX_FREE_RANGES
            && let Some(smallest) =
                (0..self.free.len()).min_by_key(|index| self.free[*index].1 - self.free[*index].0)
        {
            self.free.remove(smallest);
        }
        Ok(())
    }
}

impl State for Pool {
    const KIND: &'static str = "id-pool";

    fn check(&self) -> Result<(), &'static str> {
        let mut previous_end = 0;
        for (start, end) in &self.free {
            if *start < previous_end || start >= end || *end > self.next {
                return Err("its free ids are out of order");
            }
            previous_end = *end;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cas_record::assert_stored_as;

    #[test]
    fn pool_format_matches_the_sample() {
        let pool = Pool { next: 20, free: vec![(3, 7)], tag: None };
        assert_stored_as(&pool, r#"{"next":20,"free":[[3,7]]}"#);
        assert_stored_as(&Pool { tag: Some(5), ..pool }, r#"{"next":20,"free":[[3,7]],"tag":5}"#);
    }

    #[test]
    fn pool_never_allocates_an_id_twice() {
        for seed in 0..200 {
            let mut random = fastrand::Rng::with_seed(seed);
            let mut pool = Pool::default();
            let mut out: Vec<Piece> = Vec::new();
            for _ in 0..200 {
                if out.is_empty() || random.bool() {
                    let piece = pool.take(random.u64(1..20)).unwrap();
                    assert!(out.iter().all(|other| other.1 <= piece.0 || piece.1 <= other.0), "seed {seed}");
                    out.push(piece);
                } else {
                    let piece = out.swap_remove(random.usize(..out.len()));
                    // The first IDs of the range were used.
                    let from = random.u64(piece.0..piece.1);
                    pool.put_back((from, piece.1)).unwrap();
                    assert!(pool.put_back((from, piece.1)).is_err(), "seed {seed}: twice");
                    if from > piece.0 {
                        out.push((piece.0, from));
                    }
                }
                pool.check().unwrap();
            }
            let used: u64 = out.iter().map(|piece| piece.1 - piece.0).sum();
            let free: u64 = pool.free.iter().map(|piece| piece.1 - piece.0).sum();
            assert_eq!(used + free, pool.next, "seed {seed}: IDs were lost");
        }
    }

    #[test]
    fn pool_rejects_ids_that_are_not_allocated() {
        let mut pool = Pool::default();
        pool.take(10).unwrap();
        for piece in [(5, 11), (10, 11), (5, 5), (7, 6)] {
            assert!(pool.put_back(piece).is_err(), "{piece:?}");
        }
        assert_eq!(pool.take(u64::MAX).unwrap_err().kind(), ErrorKind::StorageFull);
        assert_eq!(pool.take(0).unwrap_err().kind(), ErrorKind::InvalidInput);
    }

    #[test]
    fn pool_limits_free_ranges() {
        let mut pool = Pool::default();
        pool.take(10_000).unwrap();
        for start in 0..2000 {
            pool.put_back((start * 2, start * 2 + 1)).unwrap();
        }
        assert_eq!(pool.free.len(), MAX_FREE_RANGES);
    }
}
