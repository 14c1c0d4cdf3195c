//! The evidence that a value is an old fenced value, and does not only look like one.
//!
//! A fenced value can have any key. But its lease exists permanently, has at least its fencing
//! token, and was used by an old program.

use std::collections::{HashMap, HashSet};

use leasehold_core::{Error, Result};

use super::records::{FencedHeader, Kind};

/// The leases, locks and shards of a store, by name.
#[derive(Debug, Default)]
pub(super) struct Holders {
    by_name: HashMap<String, Vec<Holder>>,
    /// The namespaces in which an old program has used coordination.
    old_namespaces: HashSet<String>,
    /// The leases in other stores that the caller has named.
    trusted: HashSet<String>,
}

#[derive(Debug)]
struct Holder {
    namespace: String,
    token: u64,
    has_old_format: bool,
}

impl Holders {
    pub(super) fn trust(&mut self, lease: String) {
        self.trusted.insert(lease);
    }

    /// Adds the fencing tokens in a record.
    pub(super) fn add(&mut self, kind: Kind<'_>, record: &[u8]) {
        match kind {
            Kind::Preflight { namespace } => drop(self.old_namespaces.insert(namespace.to_owned())),
            Kind::Lease { namespace, .. } | Kind::ShardMap { namespace } => {
                let has_old_format = kind.convert(record).is_some();
                for (name, token) in kind.tokens(record).unwrap_or_default() {
                    let holder = Holder { namespace: namespace.to_owned(), token, has_old_format };
                    self.by_name.entry(name).or_default().push(holder);
                }
            }
            _ => {}
        }
    }

    /// Returns an error unless a holder can have written a value with this header.
    pub(super) fn check(&self, header: &FencedHeader) -> Result<()> {
        let FencedHeader { lease, token } = header;
        let is_writer = |holder: &Holder| {
            holder.token >= *token
                && (holder.has_old_format || self.old_namespaces.contains(&holder.namespace))
        };
        if self.trusted.contains(lease) || self.by_name.get(lease).into_iter().flatten().any(is_writer) {
            return Ok(());
        }
        Err(Error::invalid_input(format!(
            "the value looks like an old fenced value, but this store has no old lease {lease:?} with fencing token \
             {token}; if that lease is in another store, repeat with --lease {}",
            shlex::try_quote(lease).unwrap_or("NAME".into())
        )))
    }
}
