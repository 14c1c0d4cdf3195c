//! Checks each store of a stack on its own, and whether the stack can be opened without a write.
//!
//! The first process that opens a combined store writes records into its underlying stores. For a
//! migration, that makes the old store refuse writes. A check must never be that process.

use std::time::Duration;

use futures_util::future::join_all;
use leasehold_composites::{Migration, Release, is_member};
use leasehold_core::{
    Clock, ErrorKind, Result, Store, SystemClock,
    safety::{Kind, Membership},
};
use leasehold_stack::Stack;

use super::{
    section::{Health, Section},
    times::within,
};
use crate::{error::error_of_member, explain, stores::standing::StoredRole};

/// The state of the stores that a stack combines.
pub struct Survey {
    /// The response of each underlying store.
    pub stores: Section,
    /// The state of each migration.
    pub migrations: Section,
    /// Whether opening the stack could write to a store.
    pub open_may_write: bool,
    /// The time limit for each store.
    timeout: Duration,
}

/// The response of one underlying store.
struct Probe {
    store: Store,
    is_member: bool,
    latency: Duration,
}

impl Survey {
    /// Asks each store of `stack`, which has the time `timeout` to respond.
    pub async fn of(stack: &Stack, timeout: Duration) -> Self {
        let mut survey = Self {
            stores: Section::new("Stores", &["Role", "State", "Store", "Response"]),
            migrations: Section::new("Migrations", &["Old store", "State"]),
            open_may_write: false,
            timeout,
        };
        survey.add_members(stack, "").await;
        survey
    }

    async fn add_members(&mut self, stack: &Stack, parent: &str) {
        let members = stack.members();
        for (role, member) in &members {
            Box::pin(self.add_members(member, &format!("{parent}{role} / "))).await;
        }
        // The probe of an underlying store that is combined itself would open it.
        if self.open_may_write {
            return;
        }
        let mut probes =
            join_all(members.iter().map(|(_, member)| within(self.timeout, probe(member)))).await;
        if let [old, Ok(new)] = &*probes
            && stack.kind() == Some(Kind::Migration)
            && match old {
                Ok(old) => Migration::new(old.store.clone(), new.store.clone()).has_lost_old_store().await,
                Err(_) => {
                    StoredRole::read(&new.store).await.is(Membership::has_replaced_another).if_unknown(false)
                }
            }
        {
            // The old store is not needed any more.
            return self.add_store(format!("{parent}new"), probes.remove(1), true);
        }
        let has_ended = match (stack.kind(), probes.first()) {
            (Some(Kind::Migration), Some(Ok(probe))) => self.add_migration(&probe.store).await,
            _ => false,
        };
        for ((role, _), probe) in members.iter().zip(probes) {
            self.add_store(format!("{parent}{role}"), probe, has_ended);
        }
    }

    fn add_store(&mut self, role: String, probe: Result<Probe>, has_ended: bool) {
        let Probe { store, is_member, latency } = match probe {
            Ok(probe) => probe,
            Err(error) => {
                let health = self.stores.problem(format!("Store “{role}” cannot be read"), explain(&error));
                return self.stores.row(health, [role.as_str(), "failed", "", ""]);
            }
        };
        let (health, state) = if is_member || has_ended {
            (Health::Good, "responds")
        } else {
            self.open_may_write = true;
            let fact = format!("Store “{role}” is not part of the combined store");
            (
                self.stores.problem(fact, "it is new, empty or released; check its URL and its mount"),
                "not combined",
            )
        };
        let latency = format!("{} ms", latency.as_millis());
        self.stores.row(health, [role, state.to_owned(), store.to_string(), latency]);
    }

    /// Adds the migration from `old`. Returns `true` if it has ended.
    async fn add_migration(&mut self, old: &Store) -> bool {
        let name = old.to_string();
        let (health, state) = match within(self.timeout, Release::plan(old, false)).await {
            // The old store cannot be released while processes use the migration.
            Err(error) if error.kind() == ErrorKind::InvalidInput => (Health::Good, "running"),
            Ok(Some(release)) if !release.cancels() => {
                self.migrations.row(Health::Good, [name.as_str(), "ended"]);
                return true;
            }
            Ok(_) => {
                self.open_may_write = true;
                let fact = format!("No process uses the migration from {name}");
                (self.migrations.warning(fact, "see leasehold migrate --help"), "not in use")
            }
            Err(_) => {
                self.open_may_write = true;
                (self.migrations.problem(format!("The migration from {name} cannot be read"), ""), "unknown")
            }
        };
        self.migrations.row(health, [name.as_str(), state]);
        false
    }
}

async fn probe(member: &Stack) -> Result<Probe> {
    let store = member.open_as_member().await.map_err(error_of_member)?.store;
    let start = SystemClock.monotonic();
    let is_member = is_member(&store).await.map_err(error_of_member)?;
    Ok(Probe { store, is_member, latency: SystemClock.monotonic().saturating_sub(start) })
}
