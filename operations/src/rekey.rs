//! Replaces old encryption keys, and reports what still needs them.

mod findings;

use std::{
    collections::BTreeSet,
    future::ready,
    sync::atomic::{AtomicU64, Ordering::Relaxed},
};

use futures_util::TryStreamExt;
use leasehold_core::{
    Error, ErrorKind, Result, Store, async_trait,
    safety::{Gate, SNAPSHOT_CATALOG},
};
use leasehold_stack::{Stack, check_age, rekey_among};

use crate::{
    Context, Emit, Operation, Plan, Progress,
    error::failed,
    explain,
    logs::{addresses::absolute, found::block_stores},
    stores::{
        roles::{check_has_all_replicas, counts_as_clone, refuse_member},
        traces::is_trace_of_job,
    },
    text::values,
};
pub use findings::{KeyFindings, Needed};

/// The operation of `leasehold rekey`.
#[derive(Debug, Default)]
#[expect(missing_docs, reason = "the fields are flags of the command")]
pub struct Rekey {
    pub url: Option<String>,
    pub repositories: Vec<String>,
}

/// The plan of [`Rekey`].
pub struct RekeyPlan {
    /// All stacks that are encrypted again, starting with the store.
    stacks: Vec<Stack>,
    /// The URLs of those that have snapshots.
    repositories: Vec<String>,
    store_encrypts: bool,
}

#[async_trait(?Send)]
impl Operation for Rekey {
    type Plan = RekeyPlan;

    async fn plan(self, _: &Context) -> Result<RekeyPlan> {
        let Self { url, mut repositories } = self;
        let stacks: Vec<_> =
            url.iter().chain(&repositories).map(|url| Stack::from_url(url)).collect::<Result<_>>()?;
        if !stacks.iter().any(Stack::encrypts) {
            return Err(Error::invalid_input(
                "the store has no layer encrypt; use the stack file that has the keys",
            ));
        }
        let blocks = named_block_stores(url.as_deref(), &repositories).await;
        let are_repositories =
            url.iter().map(|_| false).chain(repositories.iter().map(|it| !blocks.contains(it)));
        for (stack, is_repository) in stacks.iter().zip(are_repositories) {
            // A primary has all values, but does not show which keys its replicas need.
            refuse_member(stack).await?;
            check_has_all_replicas(stack).await?;
            check_age(stack).await?;
            refuse_empty(stack, is_repository).await?;
        }
        repositories.retain(|url| !blocks.contains(url));
        Ok(RekeyPlan { store_encrypts: url.is_some() && stacks[0].encrypts(), stacks, repositories })
    }
}

#[async_trait(?Send)]
impl Plan for RekeyPlan {
    type Report = KeyFindings;

    async fn execute(self, cx: &Context, emit: Emit<'_, KeyFindings>) -> Result<()> {
        let (mut findings, mut first_error) = (KeyFindings::default(), None);
        for stack in &self.stacks {
            let checked = AtomicU64::new(0);
            let rekey = rekey_among(stack, &self.stacks, cx.is_dry_run(), &checked);
            let report = cx.track(rekey, || Progress::Keys(checked.load(Relaxed), "values checked")).await;
            let mut report = report.map_err(explain_missing_store)?;
            first_error = first_error.or(report.first_error.take());
            findings.add(report);
        }
        findings.add_block_stores(cx, &self.stacks).await?;
        for repository in &self.repositories {
            findings.add_snapshots(cx, repository, self.store_encrypts).await?;
        }
        findings.add_unchecked(&self.stacks);
        let missed = values(findings.failed);
        emit(findings);
        let Some(error) = first_error else { return Ok(()) };
        Err(failed(format!("{missed} cannot be encrypted again: {}", explain(&error))))
    }
}

/// Refuses a store whose URL may be mistyped. It is no evidence that a key is unused.
async fn refuse_empty(stack: &Stack, is_repository: bool) -> Result<()> {
    let store = stack.open_existing().await?.store;
    let is_repository = is_repository && owners_of_blocks(&store).await.is_empty();
    let (prefix, content) = if is_repository { (SNAPSHOT_CATALOG, "snapshots") } else { ("", "keys") };
    match store.list(prefix).all().stream().try_any(|entry| ready(!is_trace_of_job(&entry.key))).await? {
        true => Ok(()),
        false => Err(Error::invalid_input(format!(
            "{store} has no {content}, so nothing was written; check its URL and its namespace"
        ))),
    }
}

/// Replaces the advice to create a store. The stack has opened, so an underlying store is missing.
fn explain_missing_store(error: Error) -> Error {
    match error.kind() {
        ErrorKind::StoreNotFound => failed(
            "an underlying store is missing; check its URL, and that its file system is mounted, with `leasehold check`",
        ),
        _ => error,
    }
}

/// Returns those of the `named` stores that the logs of the store at `url` name as block stores.
///
/// A clone names none, because its block stores are those of the original.
async fn named_block_stores(url: Option<&str>, named: &[String]) -> Vec<String> {
    let addresses = async {
        let stack = Stack::from_url(url.filter(|_| !named.is_empty())?).ok()?.without_writes();
        let store = stack.open_existing().await.ok()?.store;
        match counts_as_clone(&stack, &store).await {
            Ok(false) => block_stores(&store).await.ok(),
            _ => None,
        }
    };
    let addresses = addresses.await.unwrap_or_default();
    named.iter().filter(|url| addresses.contains(&absolute(url))).cloned().collect()
}

/// Returns the names of the stores that have their blocks in `store`.
async fn owners_of_blocks(store: &Store) -> BTreeSet<String> {
    // The command itself reports records that this key cannot read.
    BTreeSet::from_iter(Gate::last_deciders(store, Gate::OF_LOG).await.unwrap_or_default())
}
