//! Decides whether a list of the primary shows every later write of a value.

use std::time::{Duration, SystemTime};

use leasehold_core::{Capability, Metadata, Result};

use crate::mirror::replica::link::Link;

/// The time after a write from which the next write has another time. S3 counts seconds.
const RESOLUTION: Duration = Duration::from_secs(2);
/// The largest difference between the clocks of the primary and of this machine. S3 accepts no
/// larger one.
const MAX_SKEW: Duration = Duration::from_secs(15 * 60);

/// The clock of a primary.
///
/// If versions are derived from the content, a write that changes only the attributes changes only
/// the time in the list. A write in the same second changes nothing there.
pub(crate) struct PrimaryClock<'a> {
    link: &'a Link,
    /// A time that the primary had reached, and the monotonic time of this process then. `None` if
    /// the primary has unique versions.
    reference: Option<(SystemTime, Duration)>,
}

impl<'a> PrimaryClock<'a> {
    pub(crate) async fn read(link: &'a Link) -> Result<Self> {
        if link.primary.capabilities().supports(Capability::UniqueVersions) {
            return Ok(Self { link, reference: None });
        }
        let clock = &link.primary.environment().clock;
        let id = link.primary.head(link.id_key()).await?;
        let now = id.and_then(|id| id.modified?.checked_add(id.age?));
        let now = now.or_else(|| clock.wall().checked_sub(MAX_SKEW)).unwrap_or(SystemTime::UNIX_EPOCH);
        Ok(Self { link, reference: Some((now, clock.monotonic())) })
    }

    /// Returns `true` if each write from now on changes the entry `listed`.
    pub(crate) fn is_settled(&self, listed: &Metadata) -> bool {
        let Some((time, monotonic)) = self.reference else { return true };
        let now = time + self.link.primary.environment().clock.monotonic().saturating_sub(monotonic);
        listed
            .modified
            .and_then(|modified| now.duration_since(modified).ok())
            .is_some_and(|age| age > RESOLUTION)
    }
}
