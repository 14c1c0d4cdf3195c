//! The command `check`: finds what a store or its backup lacks, and changes nothing.

mod backup;
mod composites;
mod logs;
mod report;
mod trash;
mod values;

use std::time::Duration;

use clap::Args;
use leasehold::{Entry, OpenStack, Stack};

pub(crate) use self::values::require_readable;
use self::{
    backup::Backup,
    report::{Part, Report},
};
use crate::{
    contested::Contested,
    duration,
    exit::{CliError, EXIT_FAILED},
    health::{self, Survey},
    log::FoundLogs,
    output,
    snapshot::has_unfinished_restore,
    store::{self, StackArg},
};

/// The time limit for the first response of each store.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Args, Debug)]
#[command(after_help = "\
It compares the lists of all stores: cold values, replicas, partitions, logs and their blocks. \
With --repository, it verifies the newest snapshot of this store. It prints how much it has \
checked, and what it has not. It writes nothing, so it needs only the permission to read.

Exits with 4 if something is missing or could not be checked. Exits with 1 if there are only \
warnings, such as an old snapshot.

Examples:
  leasehold check stack.toml --repository s3://backup/data
  leasehold --store ./data check --read")]
pub(crate) struct CheckArgs {
    #[command(flatten)]
    file: StackArg,
    /// Also check that this repository has a complete snapshot of the store
    #[arg(long, value_name = "URL")]
    repository: Option<String>,
    /// The --name of the snapshots of a read-only store, which have no identity
    #[arg(long, requires = "repository")]
    name: Option<String>,
    /// Also read all values, replicas, messages and blocks, and the data of the snapshot
    #[arg(long)]
    read: bool,
    /// Warn if the last snapshot, sync or tier run is older than this
    #[arg(long, value_name = "DURATION", default_value = "2d", value_parser = duration::parse)]
    max_age: Duration,
    /// Print one line of JSON
    #[arg(long)]
    json: bool,
}

pub(crate) async fn run(arguments: CheckArgs, url: Option<String>) -> Result<u8, CliError> {
    let url = arguments.file.or(url)?;
    let stack = store::shared(&url)?.without_writes();
    let repository =
        arguments.repository.as_deref().map(store::shared).transpose()?.map(Stack::without_writes);
    let (mut report, mut stores) = (Report::default(), Part::new("Stores"));
    let opened = match Box::pin(open(&stack, &mut stores)).await {
        // For a single store, this is the usual error of a wrong URL or of a missing key file.
        Err(error) if stack.members().is_empty() => return Err(error),
        Err(error) => {
            stores.skip("everything else, because the store cannot be opened");
            report.add(stores, Err(error));
            return report.print(arguments.json);
        }
        Ok(opened) => opened,
    };
    if Box::pin(has_unfinished_restore(&stack)).await {
        stores.problem("A restore into the store has not ended".to_owned(), "run its command again");
    }
    let result = Box::pin(composites::divided(&mut stores, &stack)).await;
    report.add(stores, result);
    if repository.iter().chain([&stack]).any(store::has_server) {
        report.skip(store::BEHIND_SERVER);
    }
    Box::pin(arguments.check(&url, &opened, repository.as_ref(), &mut report)).await;
    report.print(arguments.json)
}

/// Opens `stack`, and checks that each of its stores responds and belongs to it.
async fn open(stack: &Stack, part: &mut Part) -> Result<OpenStack, CliError> {
    let Survey { stores, migrations, open_may_write, .. } = Survey::of(stack, RESPONSE_TIMEOUT).await;
    part.add(stores);
    part.add(migrations);
    if open_may_write {
        let message = "no process has combined these stores; check the stack file";
        return Err(CliError::new(EXIT_FAILED, message));
    }
    let opened = health::within(RESPONSE_TIMEOUT, async {
        let opened = stack.open_existing().await?;
        store::refuse_member(stack).await.map(|()| opened)
    });
    let opened = opened.await?;
    for error in &opened.failed_members {
        part.problem(
            "An underlying combined store cannot be checked".to_owned(),
            CliError::from(error.clone()).message,
        );
    }
    part.checked(output::count(stack.stores().len() as u64, "store", "stores"));
    Ok(opened)
}

impl CheckArgs {
    async fn check(&self, url: &str, opened: &OpenStack, repository: Option<&Stack>, report: &mut Report) {
        let store = &opened.store;
        let backup = match repository {
            Some(repository) => Some(Box::pin(Backup::find(repository, store, self.name.as_deref())).await),
            None => None,
        };
        let saved_before = backup.as_ref().and_then(|backup| backup.as_ref().ok()?.saved_before());
        let (mut part, mut logs, mut older) = (Part::new("Values"), FoundLogs::default(), 0);
        let visit = |entry: &Entry| {
            logs.add(&entry.key);
            older += u64::from(saved_before.is_some_and(|time| backup::must_contain(entry, time)));
        };
        let result = Box::pin(values::check(&mut part, store, self.read, visit)).await;
        if result.is_err() {
            part.skip("the values and logs that the list has not reached");
        }
        report.add(part, result);
        for tiered in &opened.tiered {
            let mut part = Part::new("Tiers");
            let result = Box::pin(composites::tiers(&mut part, tiered, self.max_age)).await;
            report.add(part, result);
        }
        for mirror in &opened.mirrors {
            let mut part = Part::new("Mirrors");
            let result = Box::pin(composites::mirror(&mut part, mirror, self.max_age, self.read)).await;
            let trash = Box::pin(trash::check(&mut part, mirror, url)).await;
            report.add(part, result.and(trash));
        }
        for partitioned in &opened.partitioned {
            let mut part = Part::new("Partitions");
            let result = Box::pin(composites::partitions(&mut part, partitioned)).await;
            report.add(part, result);
        }
        let mut contested = Contested::default();
        if let Some(part) = Box::pin(logs::check(store, &logs, self.read, &mut contested)).await {
            report.add(part, Ok(()));
        }
        Box::pin(contested.add_stack(opened)).await;
        if let Some((fact, advice)) = contested.note() {
            let mut part = Part::new("Clones");
            part.note(fact, advice);
            report.add(part, Ok(()));
        }
        let Some(backup) = backup else { return report.skip("the backup; add --repository") };
        let mut part = Part::new("Snapshots");
        let result = Box::pin(async { backup?.check(&mut part, self.max_age, self.read, older).await }).await;
        report.add(part, result);
        if let Some(repository) = repository.filter(|stack| !stack.members().is_empty()) {
            let mut part = Part::new("Repository");
            let result = Box::pin(self.check_repository(&mut part, repository)).await;
            report.add(part, result);
        }
    }

    /// Checks the stores of a combined repository, whose replicas a restore may need.
    async fn check_repository(&self, part: &mut Part, repository: &Stack) -> Result<(), CliError> {
        for mirror in open(repository, part).await?.mirrors {
            composites::mirror(part, &mirror, self.max_age, self.read).await?;
        }
        composites::omitted_replicas(part, repository).await;
        Ok(Box::pin(repository.check_age()).await?)
    }
}
