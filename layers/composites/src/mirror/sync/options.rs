//! The settings of one sync, or of one repair.

use std::time::Duration;

use leasehold_core::safety::GateOptions;

/// The settings of [`run_with`](crate::MirrorStore::run_with) and
/// [`heal_with`](crate::MirrorStore::heal_with).
#[derive(Clone, Copy, Debug, Default)]
#[must_use]
pub struct MirrorOptions {
    pub(crate) gate: GateOptions,
    pub(crate) accepts_older_primary: bool,
    pub(crate) replaces_foreign: bool,
}

impl MirrorOptions {
    /// Counts what would change, and writes nothing.
    pub fn dry_run(mut self) -> Self {
        self.gate.dry_run = true;
        self
    }

    /// Sets the age at which a sync deletes values from the [trash](crate::MirrorStore::kept). The
    /// default is 7 days.
    pub fn grace(mut self, grace: Duration) -> Self {
        self.gate.grace = grace;
        self
    }

    /// Deletes no value from the [trash](crate::MirrorStore::kept).
    ///
    /// Use it for a sync outside of the regular ones, whose [grace period](Self::grace) is unknown.
    pub fn keep_trash(self) -> Self {
        self.grace(Duration::MAX)
    }

    /// Makes the replicas follow a primary that was replaced by an older state of itself.
    ///
    /// The replicas keep their newer values in the [trash](crate::MirrorStore::kept) for the grace
    /// period. Another store than the previous primary is still refused, and so is a clone in
    /// another place.
    ///
    /// The older primary lacks the last unique ids. Skip them before you start processes again.
    pub fn accept_older_home(mut self) -> Self {
        self.accepts_older_primary = true;
        self
    }

    /// Also replaces values in the replicas that lack the attribute of a replicated value, as after
    /// `rsync -a`.
    ///
    /// The replicas keep them in the [trash](crate::MirrorStore::kept) for the grace period.
    /// Without this setting, such a value is only replaced by an equal one.
    pub fn replace_foreign(mut self) -> Self {
        self.replaces_foreign = true;
        self
    }
}
