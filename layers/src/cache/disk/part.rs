//! The names of parts on the disk. A name depends on everything that determines the content.

use std::ops::Range;

use leasehold_core::{Capability, Environment, Key, Metadata, Prefix, StorageAdapter};
use sha2::{Digest, Sha256};

/// The default size of a part. The last part of a value can be smaller.
pub(super) const PART_BYTES: u64 = 4 << 20;

/// Identifies a key of a store. All parts of the key have names with the same prefix.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct KeyId(pub(super) u64);

/// Identifies one version of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct ValueId {
    pub(super) key: KeyId,
    /// A hash of the store, the key and the version.
    pub(super) version: u128,
}

/// Identifies a part of a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct PartId {
    pub(super) value: ValueId,
    pub(super) number: u64,
}

/// Names the parts of one store and divides its values.
#[derive(Debug)]
pub(super) struct Partition {
    /// The identity of the store.
    store: String,
    pub(super) part_bytes: u64,
}

impl Partition {
    pub(super) fn new(store: &dyn StorageAdapter, part_bytes: u64, environment: &Environment) -> Self {
        let mut identity = store.to_string();
        if !store.capabilities().supports(Capability::Durable) {
            // The store can lose its values and then assign their versions again. So no later
            // process may find parts of this one.
            identity.push_str(&environment.random_id());
        }
        Self { store: identity, part_bytes }
    }

    pub(super) fn key_id(&self, key: &Key) -> KeyId {
        KeyId(hash([&self.store, key.as_str()]) as u64)
    }

    pub(super) fn value_id(&self, key: &Key, metadata: &Metadata) -> ValueId {
        // Programs with different layers below can see different content in the same version. They
        // also see different sizes.
        let sizes = format!("{} {}", metadata.size, self.part_bytes);
        let version = hash([&self.store, key.as_str(), metadata.version.as_str(), &sizes]);
        ValueId { key: self.key_id(key), version }
    }

    /// Returns the number of the part that contains the byte at `offset`.
    pub(super) fn part_number(&self, offset: u64) -> u64 {
        offset / self.part_bytes
    }

    /// Returns the position of a part in a value of `size` bytes.
    pub(super) fn part_range(&self, number: u64, size: u64) -> Range<u64> {
        let start = number * self.part_bytes;
        start..(start + self.part_bytes).min(size)
    }
}

impl KeyId {
    /// Returns the prefix of the names of all parts of the key.
    pub(super) fn prefix(self) -> Prefix {
        Prefix::new(format!("{:016x}/", self.0)).expect("hexadecimal digits are a valid prefix")
    }
}

impl PartId {
    /// Returns the key of the part on the disk.
    pub(super) fn name(&self) -> Key {
        let Self { value: ValueId { key: KeyId(key), version }, number } = self;
        Key::new(format!("{key:016x}/{version:032x}.{number}")).expect("hexadecimal digits are a valid key")
    }

    /// Returns `None` if `name` is not the name of a part.
    pub(super) fn parse(name: &Key) -> Option<Self> {
        let (key, rest) = name.split_once('/')?;
        let (version, number) = rest.split_once('.')?;
        let key = KeyId(u64::from_str_radix(key, 16).ok()?);
        let value = ValueId { key, version: u128::from_str_radix(version, 16).ok()? };
        let part = Self { value, number: number.parse().ok()? };
        // Other spellings of the same numbers are not names of parts.
        (part.name() == *name).then_some(part)
    }
}

/// Returns a hash that is the same in all processes. Two keys with the same hash cannot be found.
fn hash<const N: usize>(fields: [&str; N]) -> u128 {
    let mut hasher = Sha256::new();
    for field in fields {
        // Without the lengths, "ab" and "c" would have the same hash as "a" and "bc".
        hasher.update((field.len() as u64).to_le_bytes());
        hasher.update(field);
    }
    let digest: [u8; 32] = hasher.finalize().into();
    u128::from_le_bytes(*digest.first_chunk().expect("the digest has 32 bytes"))
}

#[cfg(test)]
mod tests {
    use leasehold_core::Version;
    use leasehold_memory::Memory;

    use super::*;

    #[test]
    fn part_name_is_parsed_and_others_are_not() {
        let partition = Partition::new(&Memory::new(), PART_BYTES, &Environment::default());
        let value = partition.value_id(&Key::new("k").unwrap(), &Metadata::new(Version::new("1"), 5));
        let part = PartId { value, number: 17 };
        let name = part.name();
        assert_eq!(PartId::parse(&name), Some(part));
        assert!(name.starts_with(value.key.prefix().as_str()));
        for other in [name.to_uppercase(), format!("{name}0x"), format!("0{name}"), "notes.txt".into()] {
            assert_eq!(PartId::parse(&Key::new(other).unwrap()), None);
        }
    }

    #[test]
    fn value_id_depends_on_key_version_and_size() {
        let partition = Partition::new(&Memory::new(), PART_BYTES, &Environment::default());
        let id = |key: &str, version: &str, size| {
            partition.value_id(&Key::new(key).unwrap(), &Metadata::new(Version::new(version), size)).version
        };
        let ids = [id("k", "1", 5), id("k", "2", 5), id("k", "1", 6), id("k1", "", 5), id("k1", "1", 5)];
        let distinct: std::collections::HashSet<_> = ids.iter().collect();
        assert_eq!(distinct.len(), ids.len());
    }
}
