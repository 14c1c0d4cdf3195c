//! The attributes that a combined store keeps for itself.

use leasehold_core::{Attributes, Error, Metadata, Result, Version};

use crate::{placeholders::PLACEHOLDER_BYTES, reserved_keys::ReservedKeys};

/// The size of the attributes that a combined store needs for itself, in bytes.
pub(crate) const ATTRIBUTE_BYTES: usize = 256;
/// The start of the names of all reserved attributes.
const PREFIX: &str = Attributes::RESERVED_PREFIX;
/// The attribute of a tombstone.
const TOMBSTONE: &str = "tombstone";
/// The attribute of a copied value: the combined store, and the version that the value had for
/// callers.
///
/// The copies of a migration keep it after its end. So other programs can read it and write it
/// back.
const COPIED_FROM: &str = "copied-from";
/// The length of the ID of a combined store in that attribute.
const ID_DIGITS: usize = 12;

/// The attributes with which a combined store remembers something about a value.
///
/// Callers never see them, and cannot use their names. A combined store can be part of another one.
/// The names of the outer one then have a longer prefix, and the inner one treats them as those of
/// a caller.
#[derive(Clone, Debug)]
pub(crate) struct ReservedAttributes {
    /// The start of the names of this combined store.
    prefix: String,
    /// The start of the marks of its copies.
    composite: String,
}

impl ReservedAttributes {
    /// Returns the attributes of the combined store with these keys.
    pub(crate) fn new(keys: &ReservedKeys) -> Self {
        let id = &keys.composite;
        let composite = format!("{} ", &id[..ID_DIGITS.min(id.len())]);
        Self { prefix: PREFIX.repeat(keys.depth()), composite }
    }

    /// Returns the attributes of a combined store that is in `depth - 1` others.
    #[cfg(test)]
    pub(crate) fn at_depth(depth: usize) -> Self {
        Self { prefix: PREFIX.repeat(depth), composite: String::new() }
    }

    pub(crate) fn get<'a>(&self, attributes: &'a Attributes, name: &str) -> Option<&'a str> {
        let is_searched = |full: &str| full.strip_prefix(&*self.prefix) == Some(name);
        attributes.iter().find(|(full, _)| is_searched(full)).map(|(_, value)| value)
    }

    /// Returns the attribute that makes a value a placeholder, if the value also has the size of
    /// one.
    ///
    /// `cp -a` overwrites an existing file in place, so a value can have the attribute of a
    /// placeholder.
    pub(crate) fn of_placeholder<'a>(&self, metadata: &'a Metadata, name: &str) -> Option<&'a str> {
        self.get(&metadata.attributes, name).filter(|_| metadata.size == PLACEHOLDER_BYTES)
    }

    /// Returns `attributes` with one more.
    ///
    /// # Errors
    /// Returns [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if `value` is not
    /// printable ASCII, or if the set becomes too large.
    pub(crate) fn add(&self, attributes: Attributes, name: &str, value: &str) -> Result<Attributes> {
        attributes.with(&format!("{}{name}", self.prefix), value)
    }

    /// Returns `attributes` with the mark of a copy. The value had `version` for callers.
    ///
    /// # Errors
    /// Those of [`add`](Self::add).
    pub(crate) fn add_copied_from(&self, attributes: Attributes, version: &Version) -> Result<Attributes> {
        self.add(attributes, COPIED_FROM, &format!("{}{version}", self.composite))
    }

    /// Returns the version that a copied value had for callers, or `None` if this combined store
    /// has not copied it.
    pub(crate) fn copied_from<'a>(&self, attributes: &'a Attributes) -> Option<&'a str> {
        self.get(attributes, COPIED_FROM)?.strip_prefix(&*self.composite)
    }

    /// Removes the attributes that callers do not see.
    pub(crate) fn remove_from(&self, attributes: &mut Attributes) {
        attributes.retain(|name| !self.is_reserved(name));
    }

    /// Checks that callers can use `attributes`. Accepts the attribute that a migration has left.
    ///
    /// # Errors
    /// Returns [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if a name is reserved.
    pub(crate) fn check(&self, attributes: &Attributes) -> Result<()> {
        let mut names = attributes.iter().map(|(name, _)| name);
        match names.find(|name| self.is_reserved(name) && !is_left_by_migration(name)) {
            None => Ok(()),
            Some(name) => {
                let message = format!(
                    "attribute names that start with {PREFIX:?} are reserved; rename {name:?}, or, if this store is \
                     part of another combined store, put no namespace between the two"
                );
                Err(Error::invalid_input(message))
            }
        }
    }

    /// Returns `true` if callers cannot use an attribute with this name.
    fn is_reserved(&self, name: &str) -> bool {
        let is_outer = name.strip_prefix(&*self.prefix).is_some_and(|rest| rest.starts_with(PREFIX));
        name.starts_with(PREFIX) && !is_outer
    }

    /// Returns the attributes of a tombstone.
    pub(crate) fn tombstone(&self) -> Attributes {
        self.add(Attributes::new(), TOMBSTONE, "1").expect("the name and the value are valid")
    }

    /// Returns `true` if the value is a tombstone.
    pub(crate) fn is_tombstone(&self, metadata: &Metadata) -> bool {
        self.of_placeholder(metadata, TOMBSTONE).is_some()
    }
}

/// Returns `true` for the attribute that copied values keep after their migration has ended.
pub(crate) fn is_left_by_migration(name: &str) -> bool {
    name.strip_prefix(PREFIX).is_some_and(|name| name.trim_start_matches(PREFIX) == COPIED_FROM)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn inner_composite_accepts_the_attributes_of_the_outer_one() {
        let (inner, outer) = (ReservedAttributes::at_depth(1), ReservedAttributes::at_depth(2));
        let user = Attributes::new().with("content-type", "text/plain").unwrap();
        let mut attributes = outer.add(user.clone(), "a", "1").unwrap();
        inner.check(&attributes).unwrap();
        outer.check(&attributes).unwrap_err();
        inner.remove_from(&mut attributes);
        assert_eq!((outer.get(&attributes, "a"), inner.get(&attributes, "a")), (Some("1"), None));
        attributes = inner.add(attributes, "a", "2").unwrap();
        assert_eq!((outer.get(&attributes, "a"), inner.get(&attributes, "a")), (Some("1"), Some("2")));
        inner.check(&attributes).unwrap_err();
        inner.remove_from(&mut attributes);
        outer.remove_from(&mut attributes);
        assert_eq!(attributes, user);
    }

    #[test]
    fn tombstone_is_recognized() {
        let (inner, outer) = (ReservedAttributes::at_depth(1), ReservedAttributes::at_depth(2));
        let metadata = Metadata::new(Version::new("1"), 42);
        assert!(!inner.is_tombstone(&metadata));
        let metadata = metadata.attributes(inner.tombstone());
        assert_eq!(metadata.attributes.get("leasehold-tombstone"), Some("1"));
        assert!(inner.is_tombstone(&metadata) && !outer.is_tombstone(&metadata));
        assert!(!inner.is_tombstone(&Metadata::new(Version::new("2"), 5).attributes(inner.tombstone())));
    }
}
