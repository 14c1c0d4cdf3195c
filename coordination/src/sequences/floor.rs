//! The number below which the IDs of a restored store may have been used.

use leasehold_core::{Key, Result, Store};
use serde::{Deserialize, Serialize};

use super::IdSkip;
use crate::cas_record::{CasRecord, State, Transition};

/// The key of the floor of all sequences and counters that have no record.
pub const STORE_FLOOR: &str = "_cluster/id-floor";

/// The first number that was certainly not used before the last restore.
///
/// It is not a field of the pool, because programs that do not know the field would drop it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Floor {
    pub(super) first: u64,
}

impl State for Floor {
    const KIND: &'static str = "id-floor";

    fn check(&self) -> Result<(), &'static str> {
        Ok(())
    }
}

/// Returns the floor in the record `key`, or 0 if there is none.
pub(super) async fn read(store: &Store, key: &str) -> Result<u64> {
    Ok(CasRecord::<Floor>::new(store.clone(), Key::from_stored(key)?).read().await?.first)
}

/// Sets the floor in the record `key` to `skip` above its current value or `at_least`.
pub(super) async fn raise(store: &Store, key: &str, at_least: u64, skip: IdSkip) -> Result<()> {
    let record = CasRecord::new(store.clone(), Key::from_stored(key)?);
    let raise = |floor: &mut Floor| {
        let first = skip.after(floor.first.max(at_least));
        // The record also shows that the store was restored, so a floor of 0 is written, too.
        Ok(match std::mem::replace(&mut floor.first, first) == first && first > 0 {
            true => Transition::Keep(()),
            false => Transition::Write(()),
        })
    };
    record.change(raise).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn floor_format_matches_the_sample() {
        crate::cas_record::assert_stored_as(&Floor { first: 7 }, r#"{"first":7}"#);
    }
}
