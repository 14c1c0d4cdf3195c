//! Which stores a log has for its blocks, and which of them get a block.

use std::cmp::Reverse;

use leasehold_core::{Error, ErrorKind, Result, safety::StoreId};
use serde::{Deserialize, Serialize};
use siphasher::sip::SipHasher13;

/// The limit of the block stores of a log.
const MAX_STORES: usize = 16;
/// The number of copies unless the caller sets it, or has fewer stores.
const DEFAULT_COPIES: usize = 3;

/// The other stores in which a log keeps its segments, for
/// [`CreateLog::block_stores`](crate::CreateLog::block_stores).
///
/// A segment in such a store is a *block*. A single store is a cold tier. With several, a block
/// survives while one of its copies does. The store of the log still decides the order, and the log
/// is lost with it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BlockStores {
    pub(crate) addresses: Vec<String>,
    copies: Option<usize>,
    write_quorum: Option<usize>,
    placement: Placement,
}

/// Which blocks have their copies in the same stores.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Placement {
    /// All blocks of a partition. If too many stores are lost, few partitions have gaps.
    #[default]
    Partition,
    /// None in particular. Even a single partition fills all stores evenly.
    Block,
}

impl BlockStores {
    /// Names 1 to 16 stores. An [`Opener`](crate::Opener) receives these addresses.
    ///
    /// The addresses are stored in the log and appear in errors, so they must contain no secret.
    pub fn new(addresses: impl IntoIterator<Item = impl Into<String>>) -> Self {
        let addresses = addresses.into_iter().map(Into::into).collect();
        Self { addresses, copies: None, write_quorum: None, placement: Placement::default() }
    }

    /// Sets the number of stores that get each block. The default is all, but at most 3.
    #[must_use]
    pub fn copies(self, count: usize) -> Self {
        Self { copies: Some(count), ..self }
    }

    /// Sets the number of copies without which a compaction fails. The default is a majority.
    #[must_use]
    pub fn write_quorum(self, count: usize) -> Self {
        Self { write_quorum: Some(count), ..self }
    }

    /// Sets how the stores of a block are chosen.
    #[must_use]
    pub fn placement(self, placement: Placement) -> Self {
        Self { placement, ..self }
    }

    /// Returns the layout without its stores, which must be opened first.
    pub(crate) fn empty_layout(&self) -> Result<Layout> {
        let stores = self.addresses.len();
        let copies = self.copies.unwrap_or(stores.min(DEFAULT_COPIES));
        let write_quorum = self.write_quorum.unwrap_or(copies / 2 + 1);
        if !are_possible(write_quorum, copies, stores) {
            return Err(Error::invalid_input(format!(
                "a write quorum of {write_quorum} with {copies} copies in {stores} stores is impossible; use \
                 1 <= quorum <= copies <= stores <= {MAX_STORES}"
            )));
        }
        Ok(Layout { stores: Vec::new(), copies, write_quorum, placement: self.placement })
    }

    pub(crate) fn matches(&self, layout: &Layout) -> bool {
        self.addresses.iter().eq(layout.stores.iter().map(|member| &member.address))
            && self.empty_layout().is_ok_and(|own| own == Layout { stores: Vec::new(), ..*layout })
    }
}

/// The block stores in the settings of a log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Layout {
    pub(crate) stores: Vec<Member>,
    pub(crate) copies: usize,
    pub(crate) write_quorum: usize,
    pub(crate) placement: Placement,
}

/// One block store.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Member {
    pub(crate) address: String,
    pub(crate) id: StoreId,
}

impl Layout {
    pub(crate) fn is_valid(&self) -> bool {
        are_possible(self.write_quorum, self.copies, self.stores.len())
    }

    /// Returns the indexes of all stores, ordered by a rendezvous hash of the block `key`.
    ///
    /// The hash uses the index of a store, so a replacement gets the same blocks.
    pub(crate) fn ranked(&self, key: &str) -> Vec<usize> {
        let name = match self.placement {
            Placement::Partition => key.rsplit_once('/').map_or(key, |(folder, _)| folder),
            Placement::Block => key,
        };
        let mut indexes = Vec::from_iter(0..self.stores.len());
        indexes
            .sort_by_key(|index| Reverse(SipHasher13::new_with_keys(*index as u64, 0).hash(name.as_bytes())));
        indexes
    }

    /// Returns the indexes of the stores that must have a copy of the block `key`.
    pub(crate) fn chosen(&self, key: &str) -> impl Iterator<Item = usize> + use<> {
        self.ranked(key).into_iter().take(self.copies)
    }
}

impl Member {
    /// Returns the error for a failure of this store.
    ///
    /// It is never `Corrupt`, because no block is known to be lost. It is never `StoreNotFound`,
    /// because that advises to create the store again.
    pub(crate) fn unusable(&self, cause: Error) -> Error {
        let message = format!(
            "block store {:?} cannot be used; mount or start it, or see docs/block-stores.md",
            self.address
        );
        Error::new(ErrorKind::Unavailable, message).retryable(cause.is_transient()).with_source(cause)
    }
}

fn are_possible(write_quorum: usize, copies: usize, stores: usize) -> bool {
    [1, write_quorum, copies, stores, MAX_STORES].is_sorted()
}
