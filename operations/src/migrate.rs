//! Replaces a store with another one.

mod former_role;
pub mod release;
mod report;

use futures_util::StreamExt;
use leasehold_composites::{MigratingStore, Migration, MigrationPlan, Verification};
use leasehold_coordination::records::live_holder;
use leasehold_core::{Error, ErrorKind, Key, Result, Store, async_trait};
use leasehold_log::backup::BLOCKS;
use leasehold_stack::{Job, Stack, check_job, exposes, open_stand_in, refuse_plain_text};

use self::former_role::FormerRole;
use crate::{
    Context, Emit, Operation, Plan, Progress,
    error::failed,
    ids::SkipIds,
    stores::{
        open::{open_existing, open_or_create},
        paths::check_new_paths,
        roles::{check_hidden_keys, refuse_released},
        standing::is_member,
        traces::is_used,
    },
    text::count,
};
pub use report::MigrationReport;

/// The operation of `leasehold migrate`.
#[derive(Debug, Default)]
#[expect(missing_docs, reason = "the fields are flags of the command")]
pub struct Migrate {
    pub old: String,
    pub new: String,
    pub finish: bool,
    pub offline: bool,
    pub verify: bool,
    pub skip_foreign: bool,
    pub ignore_old_writes: bool,
    pub skip_ids: SkipIds,
}

/// The plan of [`Migrate`].
pub struct MigratePlan {
    request: Migrate,
    old: Store,
    new_stack: Stack,
    /// `None` if the migration creates the store.
    new: Option<Store>,
    former_role: Option<FormerRole>,
    planned: MigrationPlan,
}

#[async_trait(?Send)]
impl Operation for Migrate {
    type Plan = MigratePlan;

    async fn plan(self, cx: &Context) -> Result<MigratePlan> {
        let (old_stack, new_stack) = (Stack::from_url(&self.old)?, Stack::from_url(&self.new)?);
        let old = self.open_old(cx, &old_stack, &new_stack).await?;
        if new_stack.has_atomic() {
            return Err(failed(
                "the new store cannot have the layer atomic; name both stores by their URLs, and keep the layers \
                 in the stack file of the programs",
            ));
        }
        // A refused migration must not leave an empty store behind.
        let (target, exists) = match new_stack.open_existing().await {
            Err(error) if error.kind() == ErrorKind::StoreNotFound => {
                check_new_paths(&new_stack)?;
                (open_stand_in(&new_stack).await?, false)
            }
            opened => (cx.register(opened?).store, true),
        };
        let former_role = FormerRole::find(&old_stack, &old).await?;
        let source = former_role.as_ref().map_or(&old, |role| &role.store_without);
        let planned = self.migration(source, target.clone()).plan().await?;
        if !planned.has_started && exposes(&old_stack, &new_stack).await {
            return Err(refuse_plain_text(&new_stack));
        }
        if planned.has_ended && !self.verify && !self.offline {
            refuse_released(&old).await?;
        }
        self.check_foreign(cx, &planned)?;
        if !planned.has_started && planned.remaining.omitted == 0 && !is_used(&old).await? {
            return Err(Error::invalid_input(
                "the old store has no keys, so there is nothing to migrate; check its URL, and that its file system \
                 is mounted",
            ));
        }
        if planned.has_ended && self.offline && planned.marks == 0 {
            return Err(Error::conflict(
                "the migration has ended before, so nothing was copied or compared; --verify without --offline \
                 reports later changes of the old store",
            ));
        }
        if self.offline && !planned.has_ended {
            refuse_live_holder(
                cx,
                &old_stack.without_writes().open_as_member().await?.store,
                "--offline copies nothing",
            )
            .await?;
        }
        Ok(MigratePlan { request: self, old, new_stack, new: exists.then_some(target), former_role, planned })
    }
}

#[async_trait(?Send)]
impl Plan for MigratePlan {
    type Report = MigrationReport;

    async fn execute(self, cx: &Context, emit: Emit<'_, MigrationReport>) -> Result<()> {
        let Self { request, old, new_stack, new, former_role, planned } = self;
        let MigrationPlan { has_started, has_ended: had_ended, .. } = planned;
        let mut report = MigrationReport::new(planned, request.finish || request.offline);
        if cx.is_dry_run() {
            emit(report);
            return Ok(());
        }
        let new = if let Some(new) = new { new } else { open_or_create(cx, &new_stack).await? };
        let migration = request.migration(&old, new);
        if let Some(role) = former_role {
            role.delete().await?;
        }
        let opened = migration.clone().open().await?;
        report.is_nested = is_member(opened.store()).await.if_unknown(false);
        let result = request.run(cx, &opened, &mut report).await;
        (report.stats, report.is_complete) = (opened.progress(), result.is_ok());
        if result.is_err() && request.offline && !has_started && report.stats.copied == 0 {
            cancel(cx, &migration).await;
        }
        let has_ended = report.has_ended;
        emit(report);
        result?;
        if let Some(skip_ids) = request.skip_ids.if_needed(false).filter(|_| has_ended && !had_ended) {
            skip_ids.raise_in(cx, &new_stack).await?;
        }
        if has_ended && opened.store().list(BLOCKS).stream().next().await.is_some() {
            cx.note(
                "the store has blocks, or logs with block stores; if it replaces the old one, see --replace and --adopt \
                 in `leasehold log repair --help`",
            );
        }
        Ok(())
    }
}

impl Migrate {
    /// Checks that the two stacks fit together, and opens the old one.
    async fn open_old(&self, cx: &Context, old_stack: &Stack, new_stack: &Stack) -> Result<Store> {
        if old_stack.stores() == new_stack.stores() {
            return Err(Error::invalid_input(
                "the old and the new store are the same; give two different ones",
            ));
        }
        let old = open_existing(cx, &self.old).await?;
        check_job(old_stack, Job::Copy).await?;
        check_hidden_keys(cx, old_stack, self.skip_foreign).await.map(|()| old)
    }

    fn migration(&self, old: &Store, new: Store) -> Migration {
        let mut migration = Migration::new(old.clone(), new);
        if self.offline {
            migration = migration.offline();
        }
        if self.skip_foreign {
            migration = migration.skip_foreign();
        }
        if self.ignore_old_writes {
            migration = migration.ignore_old_writes();
        }
        migration
    }

    fn check_foreign(&self, cx: &Context, plan: &MigrationPlan) -> Result<()> {
        if plan.remaining.omitted == 0 {
            return Ok(());
        }
        let names =
            count(plan.remaining.omitted, "file, directory or object", "files, directories or objects");
        if self.skip_foreign {
            cx.note(&format!(
                "skipping {names} without a valid key; keep the old store if you need that data"
            ));
            return Ok(());
        }
        let message = format!(
            "the old store has {names} without a valid key, which cannot be copied; keep the old store, and add \
             --skip-foreign"
        );
        Err(failed(message))
    }

    /// Copies, compares and ends, as far as the request asks for it.
    async fn run(
        &self,
        cx: &Context,
        migration: &MigratingStore,
        report: &mut MigrationReport,
    ) -> Result<()> {
        let progress =
            || Progress::Bytes(migration.progress().copied_bytes, Some(report.planned.remaining.bytes));
        if let missed @ 1.. = cx.track(migration.copy(), progress).await?.failed {
            let missed = count(missed, "value was", "values were");
            return Err(failed(format!(
                "{missed} not copied; run the command again, with --verbose for the reasons"
            )));
        }
        if self.verify {
            require_equal(cx, report.verified.insert(migration.verify().await?), self.ignore_old_writes)?;
        }
        if self.finish || self.offline {
            let progress = || Progress::Keys(migration.progress().deleted_marks, "tombstones deleted");
            cx.track(migration.finish(), progress).await?;
            report.has_ended = true;
            if self.ignore_old_writes && !self.verify {
                cx.warn(
                    "only the old store has the changes that other programs made there; keep it, and list them \
                     with --verify",
                );
            }
        }
        Ok(())
    }
}

/// Refuses an old store that has a live holder, because the new store would get a second one.
pub(crate) async fn refuse_live_holder(cx: &Context, old: &Store, result: &str) -> Result<()> {
    let (key, holder) = match live_holder(&old.latest()).await {
        Ok(Some(found)) => found,
        Err(error) if !matches!(error.kind(), ErrorKind::Unsupported(_)) => return Err(error),
        _ => return Ok(()),
    };
    let message = format!(
        "{holder} holds {key:?} in the old store, so {result}; stop all programs of that store, \
         and retry when their leases have ended"
    );
    if !cx.is_dry_run() {
        return Err(Error::invalid_input(message));
    }
    cx.warn(&message);
    Ok(())
}

/// Fails if the new store lacks something that the old one has.
fn require_equal(cx: &Context, result: &Verification, ignores_old_writes: bool) -> Result<()> {
    let (problem, keys) = if result.different > 0 {
        (count(result.different, "value differs", "values differ"), &result.different_keys)
    } else if result.changed_in_old > 0 {
        let keys = count(result.changed_in_old, "key", "keys");
        (format!("another program has changed {keys} in the old store"), &result.changed_in_old_keys)
    } else {
        return Ok(());
    };
    let keys: Vec<_> = keys.iter().take(10).map(|key: &Key| format!("{key:?}")).collect();
    let found = format!("{problem}, such as {}", keys.join(", "));
    let advice = "read each key in both stores, and put the right value into the new one";
    let message = match (result.different > 0, ignores_old_writes) {
        (true, _) => format!("{found}; {advice}"),
        (false, false) => format!("{found}; stop it, {advice} (--ignore-old-writes accepts the others)"),
        (false, true) => {
            cx.warn(&format!("{found}; only the old store has these changes"));
            return Ok(());
        }
    };
    Err(failed(message))
}

/// Removes the records of a migration that has copied nothing, so that they block no other command.
async fn cancel(cx: &Context, migration: &Migration) {
    let cancel = async {
        match migration.plan_release().await? {
            Some(release) if release.cancels() => release.apply().await,
            _ => Ok(()),
        }
    };
    if let Err(error) = cancel.await {
        cx.note(&format!("the old store refuses writes until you run migrate OLD --release: {error}"));
    }
}
