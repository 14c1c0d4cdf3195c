//! Finds what a store or its backup lacks, and changes nothing.

mod backup;
mod composites;
mod logs;
mod report;
mod trash;
pub(crate) mod values;

use std::time::Duration;

use leasehold_core::{BoxFuture, Entry, Result};
use leasehold_stack::{OpenStack, Stack, check_age, exposes, exposing_members};

use self::backup::Backup;
use crate::{
    Context,
    contested::Contested,
    error::failed,
    explain,
    health::{Survey, times::within},
    logs::found::FoundLogs,
    stores::{
        roles::refuse_member,
        shape::{BEHIND_SERVER, has_server, inner_first},
        traces::has_unfinished_restore,
    },
    text::count,
};
pub use report::{CheckReport, CheckedPart};

/// The time limit for the first response of each store.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(60);

/// The operation of `leasehold check`. It only reads, so it has no plan.
#[derive(Debug)]
#[expect(missing_docs, reason = "the fields are flags of the command")]
pub struct Audit {
    pub stack: Stack,
    /// The name of the stack in the commands that findings advise.
    pub stack_file: String,
    pub repository: Option<Stack>,
    pub name: Option<String>,
    pub read: bool,
    pub max_age: Duration,
}

impl Audit {
    /// Runs all checks.
    ///
    /// # Errors
    /// Fails if a single store does not open, as with a wrong URL. All other errors are findings.
    pub fn run(self, cx: &Context) -> BoxFuture<'_, Result<CheckReport>> {
        let (stack, repository) = (self.stack.without_writes(), self.repository.map(Stack::without_writes));
        Box::pin(Self { stack, repository, ..self }.check_all(cx))
    }

    async fn check_all(self, cx: &Context) -> Result<CheckReport> {
        let (mut report, mut stores) = (CheckReport::new(), CheckedPart::new("stores"));
        let opened = match open(&self.stack, &mut stores).await {
            Err(error) if self.stack.members().is_empty() => return Err(error),
            Err(error) => {
                stores.skip("everything else, because the store cannot be opened");
                report.add(stores, Err(error));
                return Ok(report);
            }
            Ok(opened) => opened,
        };
        if has_unfinished_restore(&self.stack).await {
            stores.problem("A restore into the store has not ended".to_owned(), "run its command again");
        }
        for stack in inner_first(&self.stack) {
            for index in exposing_members(stack).await {
                stores.plain_text(stack.members()[index].1);
            }
        }
        let result = composites::divided(&mut stores, &self.stack).await;
        report.add(stores, result);
        if self.repository.iter().chain([&self.stack]).any(has_server) {
            report.skip(BEHIND_SERVER);
        }
        self.check_contents(cx, &opened, &mut report).await;
        Ok(report)
    }

    async fn check_contents(&self, cx: &Context, opened: &OpenStack, report: &mut CheckReport) {
        let (store, repository) = (&opened.store, self.repository.as_ref());
        let backup = match repository {
            Some(repository) => Some(Backup::find(repository, store, self.name.as_deref()).await),
            None => None,
        };
        let saved_before = backup.as_ref().and_then(|backup| backup.as_ref().ok()?.saved_before());
        let (mut part, mut logs, mut older) = (CheckedPart::new("values"), FoundLogs::default(), 0);
        let visit = |entry: &Entry| {
            logs.add(&entry.key);
            older += u64::from(saved_before.is_some_and(|time| backup::must_contain(entry, time)));
        };
        let result = values::check(cx, &mut part, store, self.read, visit).await;
        if result.is_err() {
            part.skip("the values and logs that the list has not reached");
        }
        report.add(part, result);
        for tiered in &opened.tiered {
            let mut part = CheckedPart::new("tiers");
            let result = composites::tiers(&mut part, tiered, self.max_age).await;
            report.add(part, result);
        }
        for mirror in &opened.mirrors {
            let mut part = CheckedPart::new("mirrors");
            let result = composites::mirror(cx, &mut part, mirror, self.max_age, self.read).await;
            let trash = trash::check(&mut part, mirror, &self.stack_file).await;
            report.add(part, result.and(trash));
        }
        for partitioned in &opened.partitioned {
            let mut part = CheckedPart::new("partitions");
            let result = composites::partitions(&mut part, partitioned).await;
            report.add(part, result);
        }
        let mut contested = Contested::default();
        if let Some(part) = logs::check(cx, store, &logs, self.read, &mut contested).await {
            report.add(part, Ok(()));
        }
        contested.add_stack(opened).await;
        if let Some((fact, advice)) = contested.note() {
            let mut part = CheckedPart::new("clones");
            part.note(fact, advice);
            report.add(part, Ok(()));
        }
        let Some(backup) = backup else { return report.skip("the backup; add --repository") };
        let mut part = CheckedPart::new("snapshots");
        if let Some(repository) = repository
            && backup.as_ref().is_ok_and(Backup::has_plain_text)
            && exposes(&self.stack, repository).await
        {
            part.plain_text(repository);
        }
        let result = async { backup?.check(cx, &mut part, self.max_age, self.read, older).await }.await;
        report.add(part, result);
        if let Some(repository) = repository.filter(|stack| !stack.members().is_empty()) {
            let mut part = CheckedPart::new("repository");
            let result = self.check_repository(cx, &mut part, repository).await;
            report.add(part, result);
        }
    }

    /// Checks the stores of a combined repository, whose replicas a restore may need.
    async fn check_repository(&self, cx: &Context, part: &mut CheckedPart, repository: &Stack) -> Result<()> {
        for mirror in open(repository, part).await?.mirrors {
            composites::mirror(cx, part, &mirror, self.max_age, self.read).await?;
        }
        composites::omitted_replicas(part, repository).await;
        check_age(repository).await
    }
}

/// Opens `stack`, and checks that each of its stores responds and belongs to it.
async fn open(stack: &Stack, part: &mut CheckedPart) -> Result<OpenStack> {
    let Survey { stores, migrations, open_may_write, .. } = Survey::of(stack, RESPONSE_TIMEOUT).await;
    part.add(stores);
    part.add(migrations);
    if open_may_write {
        let message = "no process has combined these stores; check the stack file";
        return Err(failed(message));
    }
    let opened = within(RESPONSE_TIMEOUT, async {
        let opened = stack.open_existing().await?;
        refuse_member(stack).await.map(|()| opened)
    });
    let opened = opened.await?;
    for error in &opened.failed_members {
        part.problem("An underlying combined store cannot be checked".to_owned(), explain(error));
    }
    part.checked(count(stack.stores().len() as u64, "store", "stores"));
    Ok(opened)
}
