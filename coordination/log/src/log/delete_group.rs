//! Deletes the offsets of a consumer group. Its leases stay, so that their fencing tokens never
//! restart.

use std::{collections::HashMap, time::Duration};

use leasehold_coordination::membership::{MemberState, Members};
use leasehold_core::{Error, Result};

use super::Log;
use crate::{
    progress::{group_namespace, progress_key, read_group},
    retry::retry,
    settings::{Settings, check_name},
};

/// The time for which members may be observed. Some stores do not report the age of a heartbeat.
const MAX_OBSERVATION: Duration = Duration::from_secs(35);
const OBSERVATION_INTERVAL: Duration = Duration::from_millis(500);

impl Log {
    /// Deletes the offsets and the states of a consumer group. No message is removed.
    ///
    /// If a member joins later, the group is new, and has the [start](crate::Join::start) of that
    /// member.
    ///
    /// # Errors
    /// - [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if the group does not exist.
    /// - [`Conflict`](leasehold_core::ErrorKind::Conflict) if it has a member. The call waits up to
    ///   35 s for the time to live of a dead one.
    ///
    /// # Cancel safety
    /// The group may have lost only some offsets. Call this again.
    pub async fn delete_group(&self, group: &str) -> Result<()> {
        check_name("group", group)?;
        let settings = self.settings().await?;
        let offsets = read_group(self, &settings, group).await?;
        if offsets.is_empty() {
            let name = self.name();
            return Err(Error::invalid_input(format!("log {name:?} has no group {group:?}; check the name")));
        }
        self.check_stopped(&settings, group).await?;
        for (generation, partition) in offsets.into_keys() {
            retry(&self.store, || self.store.delete(progress_key(self, generation, group, partition)))
                .await?;
        }
        Ok(())
    }

    /// Fails if the group has a member. Removes the records of dead ones.
    pub(super) async fn check_stopped(&self, settings: &Settings, group: &str) -> Result<()> {
        for generation in &settings.generations {
            self.check_no_member(generation.number, group).await?;
        }
        Ok(())
    }

    async fn check_no_member(&self, generation: u32, group: &str) -> Result<()> {
        let store = self.store.namespace(group_namespace(self, generation, group))?;
        let members = Members::observe(store).await?.verify_ages();
        let clock = &self.store.environment().clock;
        let deadline = clock.monotonic() + MAX_OBSERVATION;
        let mut silences = HashMap::new();
        // The list fails if there are too many records.
        if members.list().await.is_err() {
            members.remove_dead().await?;
        }
        loop {
            let view = members.list().await?;
            let Some(alive) = view.members.iter().find(|member| member.state != MemberState::Dead) else {
                return members.remove_dead().await;
            };
            let has_heartbeat = silences.insert(alive.node.clone(), alive.silent) > Some(alive.silent);
            if has_heartbeat || clock.monotonic() + alive.ttl.get().saturating_sub(alive.silent) > deadline {
                return Err(Error::conflict(format!(
                    "{} is a member of group {group:?}; stop it, or wait for its time to live",
                    alive.node.name()
                )));
            }
            clock.sleep(OBSERVATION_INTERVAL).await;
        }
    }
}
