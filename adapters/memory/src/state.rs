//! [`State`]: the content of a store and the operations on it, without locks and notifications.

use std::{collections::BTreeMap, ops::Bound, time::SystemTime};

use leasehold_core::{
    Attributes, BatchStep, Body, Bytes, Entry, Error, ErrorKind, GetOptions, GetResult, Key, ListOptions,
    Metadata, Object, Outcome, PutOptions, Result, Version, all_or_none,
};

/// The content of a store in memory.
///
/// The results depend only on the state and the arguments. So several copies stay equal if they
/// perform the same operations in the same order.
#[derive(Clone, Debug)]
pub struct State {
    values: BTreeMap<Key, StoredValue>,
    /// The number of writes so far. The next one determines the next version.
    writes: u64,
    /// The size of all values and attributes, in bytes.
    bytes: u64,
    /// The maximum of `bytes`.
    max_bytes: u64,
    /// The wrapping sum of the hashes of all values.
    checksum: u32,
    hash: fn(&Key, &StoredValue) -> u32,
}

/// A value and its metadata.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredValue {
    /// The content.
    pub bytes: Bytes,
    /// The attributes.
    pub attributes: Attributes,
    /// The version, which no other value of the store ever had.
    pub version: Version,
    /// The time of the write.
    pub modified: SystemTime,
}

impl StoredValue {
    /// Returns the metadata without the attributes, as lists do.
    fn list_metadata(&self) -> Metadata {
        Metadata::new(self.version.clone(), self.bytes.len() as u64).modified_at(self.modified)
    }

    fn metadata(&self) -> Metadata {
        self.list_metadata().attributes(self.attributes.clone())
    }

    /// Returns the number of bytes that count towards the capacity.
    fn size(&self) -> u64 {
        (self.bytes.len() + self.attributes.bytes()) as u64
    }
}

impl State {
    /// Creates an empty store for at most `max_bytes` of values and attributes.
    pub fn new(max_bytes: u64) -> Self {
        Self::restore(Vec::new(), 0, max_bytes)
    }

    /// Creates a store from the [`values`](Self::values) and [`writes`](Self::writes) of another
    /// one.
    pub fn restore(
        values: impl IntoIterator<Item = (Key, StoredValue)>,
        writes: u64,
        max_bytes: u64,
    ) -> Self {
        let values: BTreeMap<_, _> = values.into_iter().collect();
        let bytes = values.values().map(StoredValue::size).sum();
        Self { values, writes, bytes, max_bytes, checksum: 0, hash: |_, _| 0 }
    }

    /// Enables the [`checksum`](Self::checksum). Each write then hashes the old and the new value.
    #[must_use]
    pub fn with_checksum(self, hash: fn(&Key, &StoredValue) -> u32) -> Self {
        let checksum = self.values().map(|(key, value)| hash(key, value)).fold(0, u32::wrapping_add);
        Self { checksum, hash, ..self }
    }

    /// Returns a number that is equal for stores with equal values. Returns 0 unless
    /// [`with_checksum`](Self::with_checksum) was called.
    pub fn checksum(&self) -> u32 {
        self.checksum
    }

    /// Returns all values in the order of their keys.
    pub fn values(&self) -> impl Iterator<Item = (&Key, &StoredValue)> {
        self.values.iter()
    }

    /// Returns the number of values.
    pub fn len(&self) -> usize {
        self.values.len()
    }

    /// Returns `true` if there are no values.
    pub fn is_empty(&self) -> bool {
        self.values.is_empty()
    }

    /// Returns the number of writes so far.
    pub fn writes(&self) -> u64 {
        self.writes
    }

    /// Returns the size of all values and their attributes, in bytes.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(crate) fn set_capacity(&mut self, max_bytes: u64) {
        self.max_bytes = max_bytes;
    }

    /// Returns the metadata of a value, or `None` if it does not exist.
    pub fn head(&self, key: &Key) -> Option<Metadata> {
        self.values.get(key).map(StoredValue::metadata)
    }

    /// Returns a value.
    ///
    /// # Errors
    /// Returns [`InvalidInput`](ErrorKind::InvalidInput) if the range is outside of the value.
    pub fn get(&self, key: &Key, options: &GetOptions) -> Result<GetResult> {
        let Some(stored) = self.values.get(key) else { return Ok(GetResult::NotFound) };
        if options.if_none_match.as_ref() == Some(&stored.version) {
            return Ok(GetResult::NotModified);
        }
        let range = options.range.resolve(stored.bytes.len() as u64)?;
        let part = stored.bytes.slice(range.start as usize..range.end as usize);
        Ok(GetResult::Found(Object::new(stored.metadata(), range, Body::from_bytes(part))))
    }

    /// Performs an operation at the time `now`. Changes nothing on an error.
    ///
    /// # Errors
    /// - [`Conflict`](ErrorKind::Conflict) if the precondition does not hold.
    /// - [`StorageFull`](ErrorKind::StorageFull) if the store has no capacity for the value.
    pub fn perform(&mut self, key: &Key, step: BatchStep, now: SystemTime) -> Result<Outcome> {
        match step {
            BatchStep::Get(options) => match options.condition() {
                Some(condition) => {
                    condition.check(self.values.get(key).map(|stored| &stored.version))?;
                    Ok(Outcome::Got(GetResult::NotModified))
                }
                None => self.get(key, &options).map(Outcome::Got),
            },
            BatchStep::Put(bytes, options) => {
                options.precondition.check(self.values.get(key).map(|stored| &stored.version))?;
                let version = Version::new((self.writes + 1).to_string());
                let attributes = options.attributes;
                let stored = StoredValue { bytes, attributes, version: version.clone(), modified: now };
                let freed = self.values.get(key).map_or(0, StoredValue::size);
                if self.bytes - freed + stored.size() > self.max_bytes {
                    let message =
                        format!("the store is limited to {} bytes; delete something first", self.max_bytes);
                    return Err(Error::new(ErrorKind::StorageFull, message));
                }
                self.writes += 1;
                self.replace(key, Some(stored));
                Ok(Outcome::Put(version))
            }
            BatchStep::Delete(options) => {
                options.precondition().check(self.values.get(key).map(|stored| &stored.version))?;
                self.replace(key, None);
                Ok(Outcome::Deleted)
            }
        }
    }

    /// Performs the operations of a batch. Returns the results and the keys that were changed.
    ///
    /// If `atomic` is set and an operation fails, all of them fail and nothing is changed.
    pub fn perform_batch(
        &mut self,
        steps: Vec<Result<(Key, BatchStep)>>,
        atomic: bool,
        now: SystemTime,
    ) -> (Vec<Result<Outcome>>, Vec<Key>) {
        let (mut results, mut replaced) = (Vec::with_capacity(steps.len()), Vec::new());
        for step in steps {
            results.push(step.and_then(|(key, step)| {
                let is_write = !matches!(step, BatchStep::Get(_));
                let old = self.values.get(&key).filter(|_| is_write && atomic).cloned();
                let outcome =
                    self.perform(&key, step, now).map_err(|error| error.with_context("batch", &key))?;
                if is_write {
                    replaced.push((key, old));
                }
                Ok(outcome)
            }));
        }
        if !atomic || results.iter().all(Result::is_ok) {
            return (results, replaced.into_iter().map(|(key, _)| key).collect());
        }
        for (key, old) in replaced.into_iter().rev() {
            self.replace(&key, old);
        }
        (all_or_none(results), Vec::new())
    }

    /// Adds `delta` to the number in a value, and returns the sum.
    ///
    /// # Errors
    /// - [`InvalidInput`](ErrorKind::InvalidInput) if the value is no number, or the sum too large.
    /// - [`StorageFull`](ErrorKind::StorageFull) if the store has no capacity for the value.
    pub fn increment(&mut self, key: &Key, delta: i64, now: SystemTime) -> Result<i64> {
        let current = self.values.get(key);
        let sum = leasehold_core::apply_delta(current.map(|stored| &*stored.bytes), delta)?;
        let attributes = current.map(|stored| stored.attributes.clone()).unwrap_or_default();
        let options = PutOptions::default().attributes(attributes);
        self.perform(key, BatchStep::Put(sum.to_string().into(), options), now)?;
        Ok(sum)
    }

    /// Returns the first `max_entries` entries of a list.
    pub fn page(&self, options: &ListOptions, max_entries: usize) -> Vec<Entry> {
        let prefix = options.prefix.as_str();
        let start = match &options.start_after {
            Some(key) if key.as_str() >= prefix => Bound::Excluded(key.as_str()),
            _ => Bound::Included(prefix),
        };
        self.values
            .range::<str, _>((start, Bound::Unbounded))
            .take_while(|(key, _)| key.starts_with(prefix))
            .take(max_entries)
            .map(|(key, stored)| Entry::new(key.clone(), stored.list_metadata()))
            .collect()
    }

    /// Stores or deletes a value, and updates the size and the checksum of the store.
    fn replace(&mut self, key: &Key, value: Option<StoredValue>) {
        self.bytes += value.as_ref().map_or(0, StoredValue::size);
        let added = value.as_ref().map_or(0, |value| (self.hash)(key, value));
        let old = match value {
            Some(value) => self.values.insert(key.clone(), value),
            None => self.values.remove(key),
        };
        let removed = old.as_ref().map_or(0, |old| (self.hash)(key, old));
        self.checksum = self.checksum.wrapping_add(added).wrapping_sub(removed);
        self.bytes -= old.map_or(0, |old| old.size());
    }
}

#[cfg(test)]
mod tests {
    use leasehold_core::DeleteOptions;

    use super::*;

    #[test]
    fn failed_atomic_batch_restores_all_values() {
        let mut state = State::new(1_000).with_checksum(|_, value| value.bytes[0].into());
        let now = SystemTime::UNIX_EPOCH;
        let [a, b, c] = ["a", "b", "c"].map(|key| Key::new(key).unwrap());
        let put = |text: &'static str| BatchStep::Put(text.into(), PutOptions::default());
        state.perform(&a, put("old"), now).unwrap();
        state.perform(&b, put("old"), now).unwrap();
        let before: Vec<_> = state.values().map(|(key, value)| (key.clone(), value.clone())).collect();
        let steps = vec![
            Ok((a.clone(), put("new"))),
            Ok((a.clone(), put("newer"))),
            Ok((b, BatchStep::Delete(DeleteOptions::default()))),
            Ok((c, put("new"))),
            Ok((a, BatchStep::Put("x".into(), PutOptions::from(leasehold_core::Precondition::Absent)))),
        ];
        let (results, changed) = state.perform_batch(steps, true, now);
        assert!(results.iter().all(|result| result.as_ref().unwrap_err().is_conflict()));
        assert!(changed.is_empty());
        let after: Vec<_> = state.values().map(|(key, value)| (key.clone(), value.clone())).collect();
        assert_eq!((after, state.bytes()), (before, 6));
        assert_eq!(state.checksum(), 2 * u32::from(b'o'));
    }
}
