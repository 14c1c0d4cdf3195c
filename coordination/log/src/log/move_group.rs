//! Sets the offsets of a consumer group that has no member.

use leasehold_core::Result;

use super::Log;
use crate::{Start, progress::Progress, settings::check_name, start::store_all};

impl Log {
    /// Sets where a consumer group continues, and creates it if it does not exist.
    ///
    /// [`Start::Position`] changes only one partition of an existing group. The attempts start
    /// again. The [states](crate::Batch::commit_with) stay, so they count a message again if the
    /// group moves back.
    ///
    /// # Errors
    /// - [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if the name is invalid, or the
    ///   log has no such position. Nothing is changed then.
    /// - [`Conflict`](leasehold_core::ErrorKind::Conflict) if the group has a member, as for
    ///   [`delete_group`](Self::delete_group).
    ///
    /// # Cancel safety
    /// Only some partitions may have moved. Call this again.
    pub async fn move_group(&self, group: &str, to: Start) -> Result<()> {
        check_name("group", group)?;
        let settings = self.settings().await?;
        let partitions = match to {
            Start::Position(position) => vec![self.partition_at(&settings, position)?],
            _ => self.all_partitions(&settings),
        };
        let positions = to.find(self, &settings, partitions).await?;
        self.check_stopped(&settings, group).await?;
        if let Start::Position(_) = to {
            to.record(self, &settings, group).await?;
        }
        store_all(self, group, &positions, |old, new| Progress {
            state: old.and_then(|old| old.state),
            ..new
        })
        .await
    }
}
