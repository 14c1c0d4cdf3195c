//! Does all work that a store needs from a timer.

mod lease;
mod logs;
mod report;
mod sessions;

use std::time::Duration;

use leasehold_composites::{MirrorOptions, MoveOptions};
use leasehold_coordination::Lease;
use leasehold_core::{BoxFuture, Error, ErrorKind, Result, Store, safety::Identity};
use leasehold_stack::{OpenStack, Stack, check_age};
use tokio::time;

use self::lease::Turn;
use crate::{
    Context, Emit,
    contested::Contested,
    mirror::sync::sync,
    partitions::run_moves,
    stores::{
        roles::{check_has_all_replicas, refuse_member, refuse_read_only, refuse_uncombined},
        shape::{BEHIND_SERVER, divides_keys, has_peers, has_server},
    },
    tier::run_tier,
};
pub use report::{MaintainedPart, Task, Work};

/// The time limit for the release of the lease, which also ends by itself.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(5);

/// The plan of `leasehold maintain`.
///
/// Services spawn it, so its futures are `Send`, unlike those of a [`Plan`](crate::Plan).
pub struct Maintenance {
    stack: Stack,
    opened: OpenStack,
    sync_options: MirrorOptions,
}

impl Maintenance {
    /// Opens and checks `stack`. `grace` is the time for which replicas keep their trash.
    pub fn plan(cx: &Context, stack: Stack, grace: Option<Duration>) -> BoxFuture<'_, Result<Self>> {
        Box::pin(async move {
            if !stack.members().is_empty() {
                refuse_read_only(cx, &stack)?;
            }
            // The timer may be a leftover of a cancelled migration, or of a detached store.
            refuse_uncombined(&stack).await?;
            let stack = if cx.is_dry_run() { stack.without_writes() } else { stack.without_caches() };
            let opened = cx.register(stack.open_existing().await?);
            refuse_member(&stack).await?;
            let sync_options = grace.into_iter().fold(MirrorOptions::default(), MirrorOptions::grace);
            Ok(Self { stack, opened, sync_options })
        })
    }

    /// Runs all parts. If another process does that already, only returns its name.
    ///
    /// # Errors
    /// Fails if the lease ends, or after an interruption. All other errors are in the reports.
    pub fn execute<'a>(
        self,
        cx: &'a Context,
        emit: Emit<'a, MaintainedPart>,
    ) -> BoxFuture<'a, Result<Option<String>>> {
        Box::pin(async move {
            if cx.is_dry_run() {
                self.run_parts(cx, emit).await;
                return Ok(None);
            }
            self.record_identities().await;
            // The parts are safe without the lease, which only avoids repeated work. And a full hot
            // store accepts no lease until a tier run has freed space.
            let turn = async { Ok(lease::acquire(&self.stack, &self.opened.store).await) };
            match cx.until_interrupted(turn).await? {
                Ok(Turn::Own(lease)) => return self.run_with_lease(cx, lease, emit).await.map(|()| None),
                Ok(Turn::Taken(holder)) => return Ok(Some(holder)),
                Ok(Turn::Unsupported) => {
                    cx.note("the store has no leases, so other hosts may repeat this work")
                }
                Err(error) => emit(Task::Lease.ended(None, Err(error))),
            }
            self.run_parts(cx, emit).await;
            Ok(None)
        })
    }

    /// Writes the records by which a later clone recognises itself.
    ///
    /// The stores of an earlier release lack them, and a backup job may only be able to read. The
    /// parts report a store that fails.
    async fn record_identities(&self) {
        if self.stack.members().is_empty() {
            _ = Identity::record(&self.opened.store).await;
        } else if divides_keys(&self.stack) && has_peers(&self.stack) {
            for (_, member) in self.stack.members() {
                let Ok(member) = member.open_as_member().await else { continue };
                _ = Identity::record(&member.store).await;
            }
        }
    }

    async fn run_with_lease(&self, cx: &Context, lease: Lease, emit: Emit<'_, MaintainedPart>) -> Result<()> {
        let work = async {
            tokio::select! {
                () = Box::pin(self.run_parts(cx, emit)) => Ok(()),
                _ = lease.ended() => Err(Error::new(ErrorKind::Fenced, "the lease has ended; the next run continues")),
            }
        };
        let result = cx.until_interrupted(work).await;
        _ = time::timeout(RELEASE_TIMEOUT, lease.release()).await;
        result
    }

    async fn run_parts(&self, cx: &Context, emit: Emit<'_, MaintainedPart>) {
        let Self { stack, opened, sync_options } = self;
        for error in &opened.failed_members {
            emit(Task::Store.ended(None, Err(error.clone())));
        }
        if let Err(error) = check_has_all_replicas(stack).await {
            emit(Task::Mirror.ended(None, Err(error)));
        }
        let mut contested = Contested::default();
        // In a store that was set back, new segments would conflict with those that a recovery
        // returns. The later parts report such a store.
        if check_age(stack).await.is_ok() {
            logs::run(cx, &opened.store, &mut contested, emit).await;
        }
        for partitioned in &opened.partitioned {
            let result = run_moves(cx, partitioned, MoveOptions::default()).await.map(Work::Moved);
            emit(Task::Partitions.ended(name(partitioned.store(), &opened.partitioned), result));
        }
        let mut has_cold_values = true;
        for tiered in &opened.tiered {
            let result = run_tier(cx, tiered, false).await.map(Work::Tiered);
            let part = Task::Tier.ended(name(tiered.store(), &opened.tiered), result);
            has_cold_values &= part.problems().is_empty();
            emit(part);
        }
        // If the cold store is a mirror, its trash can have the last copy of a missing value.
        let options = if has_cold_values { *sync_options } else { sync_options.keep_trash() };
        // The mirrors come last, so that the replicas receive the changes of the other parts.
        for mirror in &opened.mirrors {
            let result = sync(cx, mirror, options).await.map(Work::Synced);
            emit(Task::Mirror.ended(name(mirror.store(), &opened.mirrors), result));
        }
        contested.note_with(cx, opened).await;
        if has_server(stack) {
            cx.note(&format!("not maintained: {BEHIND_SERVER}"));
        }
    }
}

/// Returns the name of `store` if there are several of its kind. Such names are long.
fn name<T>(store: &Store, all: &[T]) -> Option<String> {
    (all.len() > 1).then(|| store.to_string())
}
