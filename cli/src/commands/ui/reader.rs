//! [`StatusReader`]: reads all sections of the page, so that one failure hides no other section.

use std::{
    fs,
    path::Path,
    time::{Duration, SystemTime},
};

use futures_util::{FutureExt, TryFutureExt, future::join_all};
use leasehold::{
    Clock, OpenStack, Stack, Store, SystemClock, coordination::membership::Members,
    snapshots::SnapshotRepository,
};
use leasehold_operations::{
    health::{Health, Section, Survey, composites, snapshots, times::within},
    stores::{open::shared_stack, paths::databases},
};
use tokio::sync::OnceCell;

use super::{
    namespaces::{self, NamespaceSearch},
    parts::{cluster, locks},
    records::RecordCache,
};
use crate::exit::{CliError, EXIT_FAILED, EXIT_USAGE};

/// The time limit for each step of an update.
const READ_TIMEOUT: Duration = Duration::from_secs(5);

/// The sources of the page, as the command line names them. The stacks refuse writes.
pub(super) struct Sources {
    pub(super) stack: Stack,
    /// The path of the stack file, if there is one.
    pub(super) file: Option<String>,
    pub(super) snapshots: Option<Stack>,
    /// The name of the series in `snapshots`, if the store does not record it.
    pub(super) series: Option<String>,
    #[cfg(feature = "raft")]
    pub(super) group: Option<crate::raft_member::NodeFile>,
    /// The age from which a snapshot, a sync or a tier run gives a warning.
    pub(super) max_age: Duration,
    /// The time between two updates of an open page.
    pub(super) interval: Duration,
}

/// The result of one update.
pub(super) struct Status {
    /// The name of the store. It never contains credentials, which a URL can.
    pub(super) name: String,
    /// The time at which the update started.
    pub(super) time: SystemTime,
    pub(super) sections: Vec<Section>,
}

pub(super) struct StatusReader {
    sources: Sources,
    /// The content of the stack file at the last update.
    file_content: Option<Vec<u8>>,
    opened: Option<OpenStack>,
    /// Kept between updates, because it measures the time between heartbeats.
    members: OnceCell<Members>,
    cache: RecordCache,
    namespaces: NamespaceSearch,
}

impl StatusReader {
    /// Checks the sources. A store that is down is no error, because the page shows that.
    ///
    /// # Errors
    /// Exit code 2 if a URL is invalid, or if a single store does not exist.
    pub(super) async fn start(sources: Sources) -> Result<Self, CliError> {
        for stack in sources.snapshots.iter().chain([&sources.stack]) {
            if stack.members().is_empty()
                && let Err(error) = open(stack, false).await
                && error.code == EXIT_USAGE
            {
                return Err(error);
            }
        }
        Ok(Self {
            sources,
            file_content: None,
            opened: None,
            members: OnceCell::new(),
            cache: RecordCache::default(),
            namespaces: NamespaceSearch::default(),
        })
    }

    pub(super) async fn read(&mut self) -> Status {
        let (time, reloaded) = (SystemClock.wall(), self.reload());
        let Survey { stores, migrations, open_may_write, .. } =
            Survey::of(&self.sources.stack, READ_TIMEOUT).await;
        let stack = &self.sources.stack;
        let is_single = stack.members().is_empty();
        // An open file stays readable after a move. The survey opens underlying stores itself.
        let is_file = is_single && (!stack.directories().is_empty() || databases(stack).next().is_some());
        let is_current = !open_may_write && !is_file && stores.findings.is_empty();
        let opened = match (reloaded, self.opened.take().filter(|_| is_current)) {
            (Err(error), _) => Err(error),
            (_, Some(opened)) => Ok(opened),
            _ => open(&self.sources.stack, open_may_write).await,
        };
        let name = self.sources.file.clone().or(opened.as_ref().ok().map(|opened| opened.store.to_string()));
        let (mut sections, others) = match opened {
            Ok(opened) => {
                let (mut sections, others) =
                    tokio::join!(self.read_store(&opened), self.read_others(Some(&opened.store)));
                let is_of_programs =
                    |it: &&Section| matches!(it.title, "Nodes" | "Shards" | "Leaders" | "Locks" | "Logs");
                if sections.iter().filter(is_of_programs).all(Section::is_empty) {
                    // An empty store is also what a mistyped prefix shows.
                    let needs_values =
                        is_single && self.cache.is_empty() && others.iter().all(Section::is_empty);
                    let search = self.namespaces.read(&opened.store, needs_values).err_into();
                    sections
                        .extend(Some(section(namespaces::TITLE, search).await).filter(|it| !it.is_empty()));
                }
                // A store that was replaced, by a restore or by `set-copies`, must be opened again.
                let may_be_replaced = |section: &Section| match section.title {
                    "Nodes" => section.failure.is_some(),
                    "Mirrors" => section.findings.iter().any(|finding| finding.health == Health::Problem),
                    _ => false,
                };
                match sections.iter().any(may_be_replaced) {
                    true => self.members = OnceCell::new(),
                    false => self.opened = Some(opened),
                }
                (sections, others)
            }
            Err(error) => {
                self.members = OnceCell::new();
                (vec![Section::failed("The store", error.message)], self.read_others(None).await)
            }
        };
        if !is_single {
            sections.extend([stores].into_iter().chain((!migrations.rows.is_empty()).then_some(migrations)));
        }
        sections.extend(others);
        Status { name: name.unwrap_or_default(), time, sections }
    }

    /// Reads the stack file again if it has changed.
    fn reload(&mut self) -> Result<(), CliError> {
        let Some(file) = self.sources.file.as_ref().filter(|file| Path::new(file).is_file()) else {
            return Ok(());
        };
        let content = fs::read(file).ok();
        if content != self.file_content {
            self.sources.stack = shared_stack(file)?.without_writes();
            (self.file_content, self.opened, self.members) = (content, None, OnceCell::new());
        }
        Ok(())
    }

    async fn read_store(&self, opened: &OpenStack) -> Vec<Section> {
        let (cache, max_age) = (&self.cache, self.sources.max_age);
        let max_pause = 2 * (self.sources.interval + READ_TIMEOUT);
        let store = &cache.update(&opened.store, max_pause, READ_TIMEOUT).await;
        let members = async {
            let members = self.members.get_or_try_init(|| Members::observe(store.clone())).await?;
            cluster::Nodes::read(members, store, cache).await
        };
        let mut reads = vec![
            section("Leaders", cluster::leaders(store, cache)).boxed_local(),
            section("Locks", locks::read(store, cache)).boxed_local(),
        ];
        // Logs need linearizable reads, so other stores have none that could be shown.
        if store.capabilities().supports(leasehold::Capability::Linearizable) {
            reads.push(section("Logs", super::parts::logs::read(store, &opened.store, cache)).boxed_local());
        }
        if !opened.mirrors.is_empty() {
            reads.push(
                section("Mirrors", composites::mirrors(&opened.mirrors, max_age).err_into()).boxed_local(),
            );
        }
        if !opened.tiered.is_empty() {
            reads.push(section("Tiers", composites::tiers(&opened.tiered, max_age).err_into()).boxed_local());
        }
        if !opened.partitioned.is_empty() {
            reads.push(
                section("Partitions", composites::partitions(&opened.partitioned).err_into()).boxed_local(),
            );
        }
        let (members, shards, others) =
            tokio::join!(in_time(members), in_time(cluster::Shards::read(store)), join_all(reads));
        let shards = match shards {
            Ok(shards) => shards.section(members.as_ref().ok().map(|nodes| &*nodes.members)),
            Err(error) => Section::failed("Shards", error.message),
        };
        let nodes =
            members.map_or_else(|error| Section::failed("Nodes", error.message), |nodes| nodes.section());
        [nodes, shards].into_iter().chain(others).collect()
    }

    /// Reads the sections of other sources. `store` is `None` if it could not be opened.
    async fn read_others(&self, store: Option<&Store>) -> Vec<Section> {
        let mut reads = Vec::new();
        #[cfg(feature = "raft")]
        if let Some(file) = &self.sources.group {
            // Each request of an inspection has its own time limit.
            let read = crate::raft_member::Inspection::of(file).map(|inspection| {
                inspection.map_or_else(
                    |error| Section::failed("Raft cluster", error.message),
                    |group| group.section(),
                )
            });
            reads.push(read.boxed_local());
        }
        if let Some((stack, store)) = self.sources.snapshots.as_ref().zip(store) {
            let read = async {
                let repository = SnapshotRepository::new(open_store(stack).await?)?;
                Ok(snapshots::read(&repository, store, self.sources.series.as_deref(), self.sources.max_age)
                    .await?)
            };
            reads.push(section("Snapshots", read).boxed_local());
        }
        join_all(reads).await
    }
}

/// Runs `read` with a time limit.
fn in_time<T>(read: impl Future<Output = Result<T, CliError>>) -> impl Future<Output = Result<T, CliError>> {
    within(READ_TIMEOUT, read)
}

fn section(
    title: &'static str,
    read: impl Future<Output = Result<Section, CliError>>,
) -> impl Future<Output = Section> {
    in_time(read).map(move |result| result.unwrap_or_else(|error| Section::failed(title, error.message)))
}

/// Returns the store of `stack`.
pub(super) async fn open_store(stack: &Stack) -> Result<Store, CliError> {
    Ok(open(stack, Survey::of(stack, READ_TIMEOUT).await.open_may_write).await?.store)
}

/// Opens `stack`, unless that needs a write.
async fn open(stack: &Stack, open_may_write: bool) -> Result<OpenStack, CliError> {
    if open_may_write {
        let message = "opening it would combine its stores, and this page writes nothing; it appears when \
                       another process has used the stack file";
        return Err(CliError::new(EXIT_FAILED, message));
    }
    let mut opened = in_time(async { Ok(stack.open_existing().await?) }).await?;
    opened.store = leasehold_operations::Handle::LatestIfOffered.of(opened.store);
    Ok(opened)
}
