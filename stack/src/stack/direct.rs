//! Variants of a stack, mostly for programs that check or maintain its stores.

use leasehold_core::{
    Body, DeleteOptions, Error, ErrorKind, Key, Middleware, Operation, Outcome, PutOptions, Result,
    StorageAdapter, Store, Version, async_trait,
};

use super::{Stack, settings::LayerSettings, source::Source};
use crate::guard::{Frames, Named};

impl Stack {
    /// Replaces an environment variable for the stores of this stack on S3, R2 and PostgreSQL.
    ///
    /// Use it to pass credentials, such as `AWS_SECRET_ACCESS_KEY` or `PGPASSWORD`, without
    /// changing the environment of the process. `None` hides the variable.
    #[must_use]
    pub fn with_variable(mut self, name: &str, value: Option<&str>) -> Self {
        self.change_all(&|stack| _ = stack.variables.0.insert(name.to_owned(), value.map(str::to_owned)));
        self
    }

    /// Removes the layers `cache` and the setting `failover-reads`, also from all underlying
    /// stores.
    ///
    /// Reads then return what the stores contain, or fail.
    #[must_use]
    pub fn without_caches(mut self) -> Self {
        self.change_all(&|stack| {
            stack.layers.retain(|(_, layer)| !matches!(layer, LayerSettings::Cache(_)));
            if let Source::Replicated(source) = &mut stack.source {
                source.disable_failover();
            }
        });
        self
    }

    /// Works like [`without_caches`](Self::without_caches), and makes regions
    /// [read their primaries](leasehold_composites::Geo::read_primaries).
    #[must_use]
    pub fn without_replica_reads(mut self) -> Self {
        self.change_all(&|stack| {
            if let Source::Replicated(source) = &mut stack.source {
                source.reads_primaries = true;
            }
        });
        self.without_caches()
    }

    /// Works like [`without_caches`](Self::without_caches), and makes each store refuse writes.
    ///
    /// The layer `read-only` refuses only the writes of callers. This also refuses those of the
    /// layers, such as the records of a combined store. A write fails with
    /// [`PermissionDenied`](ErrorKind::PermissionDenied), and the capabilities remain. Cold values
    /// are not promoted.
    ///
    /// Open the result with [`open_existing`](Self::open_existing), which creates no store.
    #[must_use]
    pub fn without_writes(mut self) -> Self {
        let message =
            "this handle only reads, and the call needs a write; to combine new stores, run `leasehold init`";
        self.change_all(&|stack| {
            stack.no_writes = Some(NoWrites(message));
            // That layer removes capabilities which the readers of locks and snapshots require.
            stack.layers.retain(|(_, layer)| !matches!(layer, LayerSettings::ReadOnly(_)));
            if let Source::Tiered(source) = &mut stack.source {
                source.promote = None;
            }
        });
        self.without_caches()
    }

    /// Returns `true` if this stack file has the layer `read-only`.
    pub fn is_read_only(&self) -> bool {
        self.layers.iter().any(|(_, layer)| matches!(layer, LayerSettings::ReadOnly(_)))
    }

    /// Returns `true` if this stack file has the layer `encrypt`, and not only one that it names.
    #[doc(hidden)]
    pub fn has_own_encryption(&self) -> bool {
        self.layers.iter().any(|(_, layer)| layer.name() == "encrypt")
    }

    /// Returns the stack below the layer `atomic`, or `None` if this stack file lacks that layer.
    pub(super) fn below_atomic(&self) -> Option<Self> {
        let position = self.layers.iter().position(|(_, layer)| matches!(layer, LayerSettings::Atomic(_)))?;
        Some(Self { layers: self.layers[..position].to_vec(), ..self.clone() })
    }

    /// Makes `store` refuse writes if this stack does.
    pub(super) fn restrict(&self, store: Store) -> Store {
        match &self.no_writes {
            Some(no_writes) => store.layer(Named("", no_writes.clone().into_layer())),
            None => store,
        }
    }

    fn change_all(&mut self, change: &impl Fn(&mut Self)) {
        change(self);
        for member in self.source.members_mut() {
            member.change_all(change);
        }
    }
}

/// Lets `stack` refuse these `frames` of recorded layers, as the command and Python do.
pub fn checking_frames(stack: Stack, frames: Frames) -> Stack {
    Stack { frames, ..stack }
}

/// Makes an open `store` refuse the writes of callers, and keeps its capabilities.
pub fn for_observers(store: Store) -> Store {
    store.layer(NoWrites("this handle only reads").into_layer())
}

/// A layer that refuses writes with this message, as a store does for a client that may only read.
#[derive(Clone, Debug)]
pub(super) struct NoWrites(pub(super) &'static str);

impl NoWrites {
    fn error(&self) -> Error {
        Error::new(ErrorKind::PermissionDenied, self.0)
    }
}

#[async_trait]
impl Middleware for NoWrites {
    const ATOMIC_BATCHES: bool = true;

    async fn put(&self, _: &dyn StorageAdapter, _: &Key, _: Body, _: PutOptions) -> Result<Version> {
        Err(self.error())
    }

    async fn delete(&self, _: &dyn StorageAdapter, _: &Key, _: DeleteOptions) -> Result<()> {
        Err(self.error())
    }

    async fn atomic_batch(&self, _: &dyn StorageAdapter, operations: Vec<Operation>) -> Vec<Result<Outcome>> {
        operations.iter().map(|_| Err(self.error())).collect()
    }
}

/// Returns `true` if `stack`, or a stack file in it, has the layer `limit` or `timeout`.
pub fn limits_calls(stack: &Stack) -> bool {
    let mut layers = stack.with_descendants().into_iter().flat_map(|stack| &stack.layers);
    layers.any(|(_, layer)| matches!(layer, LayerSettings::Limit(_) | LayerSettings::Timeout(_)))
}
