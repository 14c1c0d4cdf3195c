//! Increments: read a decimal integer, add to it, and replace it if no other writer did.

use leasehold_core::{Key, Precondition, PutOptions, Result, apply_delta};

use crate::{
    error::WriteError,
    locks::LockWait,
    read,
    root::{MAX_ATTEMPTS, attempts_exhausted},
    store::Inner,
};

impl Inner {
    /// Adds `delta` to the value of `key` and returns the sum.
    pub(crate) fn increment(&self, key: &Key, delta: i64, wait: &LockWait) -> Result<i64, WriteError> {
        let path = self.layout.path_encoding.key_path(key);
        let turn = self.locks.wait_for_turn(key, wait)?;
        for _ in 0..MAX_ATTEMPTS {
            let current = read::counter(&self.root, path.as_str())?;
            let sum = apply_delta(current.as_ref().map(|counter| &*counter.text), delta)?;
            let options = match current {
                Some(counter) => PutOptions::from(Precondition::Matches(counter.version.to_version()))
                    .attributes(counter.attributes.for_new_content()),
                None => Precondition::Absent.into(),
            };
            match self.put_unsynced(key, sum.to_string().as_bytes(), &options, wait) {
                Ok((_, pending)) => {
                    drop(turn);
                    self.sync_parent(pending)?;
                    return Ok(sum);
                }
                // Another writer was faster.
                Err(WriteError::Failed(error)) if error.is_conflict() => {}
                Err(error) => return Err(error),
            }
        }
        Err(attempts_exhausted().into())
    }
}
