//! The layers and the underlying stores of which a [`Store`] consists.

use std::sync::Arc;

use crate::{Capabilities, Capability, Error, Result, Store};

/// One level of a [`Store`]: the store without layers, or a layer.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Level {
    /// The [name of the layer](crate::Layer::describe), or the URL of the store. `route`, `tiered`,
    /// `migration`, `mirror`, `geo` or `partitions` if several stores are combined.
    pub name: String,
    /// The capabilities of the store up to this level.
    pub capabilities: Capabilities,
    /// The capabilities that the level below has and this level does not. If several stores are
    /// combined, those that all of them have.
    pub weakened: Vec<Capability>,
    /// The stores that this level combines. Empty for a single store and for other layers.
    pub members: Vec<MemberStore>,
}

impl Level {
    /// The name of the level of a served store whose server decrypts its values.
    pub const ENCRYPT_ON_SERVER: &str = "encrypt (on the server)";
}

/// One of several stores that a [`Level`] combines.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct MemberStore {
    /// Its part: the patterns of its keys, `other keys`, `hot`, `cold`, `old`, `new`, `home`,
    /// `copy 1`, `store 1` or the name of its region.
    pub role: String,
    /// Its levels from the bottom to the top.
    pub levels: Vec<Level>,
}

/// The name of the top level of a store, and what is below it.
pub(super) enum Parts {
    Layer(&'static str, Store),
    Combined(&'static str, Vec<(String, Store)>),
}

impl Store {
    /// Returns the levels from the bottom to the top: the store without layers, then each layer.
    ///
    /// An adapter that was passed to [`new`](Self::new) is one level, also if it wraps a store.
    ///
    /// ```
    /// # use leasehold_core::Store;
    /// let store = Store::new(leasehold_memory::Memory::new()).namespace("acme")?;
    /// let store = store.layer(|inner| inner);
    /// let names = Vec::from_iter(store.levels().into_iter().map(|level| level.name));
    /// assert_eq!(names, ["mem:", "namespace", "unknown"]);
    /// # Ok::<(), leasehold_core::Error>(())
    /// ```
    pub fn levels(&self) -> Vec<Level> {
        let (mut levels, mut members) = (Vec::new(), Vec::new());
        let (name, below) = match self.parts.as_deref() {
            None => (self.to_string(), None),
            Some(Parts::Layer(name, below)) => {
                levels = below.levels();
                (name.to_string(), Some(below.capabilities()))
            }
            Some(Parts::Combined(name, stores)) => {
                members.extend(
                    stores.iter().map(|(role, it)| MemberStore { role: role.clone(), levels: it.levels() }),
                );
                (
                    name.to_string(),
                    stores.iter().map(|(_, it)| it.capabilities()).reduce(Capabilities::intersection),
                )
            }
        };
        let capabilities = self.capabilities();
        let weakened = below.iter().flat_map(Capabilities::iter).filter(|it| !capabilities.supports(*it));
        // A namespace can be added segment by segment.
        levels.pop_if(|below| below.name == "namespace" && name == "namespace");
        levels.push(Level { name, capabilities, weakened: weakened.collect(), members });
        levels
    }

    /// Declares that this store is the level `name`, which combines stores that each have a role.
    #[must_use]
    pub fn combining(self, name: &'static str, members: impl IntoIterator<Item = (String, Self)>) -> Self {
        Self { parts: Some(Arc::new(Parts::Combined(name, members.into_iter().collect()))), ..self }
    }

    /// Returns `true` if the store returns values that are only stored encrypted.
    ///
    /// An encrypted replica or cold store does not count, because its values come from a plain one.
    pub fn decrypts(&self) -> bool {
        match self.parts.as_deref() {
            None => false,
            Some(Parts::Layer(name, below)) => {
                matches!(*name, "encrypt" | Level::ENCRYPT_ON_SERVER) || below.decrypts()
            }
            Some(Parts::Combined("mirror" | "tiered", members)) => {
                members.iter().take(1).any(|(_, it)| it.decrypts())
            }
            Some(Parts::Combined(_, members)) => members.iter().any(|(_, it)| it.decrypts()),
        }
    }

    /// Lets this store receive the values of one that [decrypts](Self::decrypts), as plain text.
    ///
    /// Without it, this store cannot start to be a replica, a repository or another destination of
    /// such values. A stack file without `encrypt` has the same effect.
    #[must_use]
    pub fn allow_plain_text(self) -> Self {
        Self { allows_plain_text: true, ..self }
    }

    /// Checks that this store may start to receive copies of the values of `source`.
    ///
    /// # Errors
    /// Returns [`InvalidInput`](crate::ErrorKind::InvalidInput) if they are encrypted there, and
    /// this store neither encrypts them nor [allows plain text](Self::allow_plain_text).
    pub fn check_plain_text_from(&self, source: &Self) -> Result<()> {
        if self.allows_plain_text || !source.decrypts() || self.decrypts() {
            return Ok(());
        }
        Err(Error::invalid_input(format!(
            "the values are encrypted, but {self} would receive them as plain text, so nothing was copied; add the \
             layer Encrypt to that store (or call `allow_plain_text`, to store plain text on purpose)"
        )))
    }
}
