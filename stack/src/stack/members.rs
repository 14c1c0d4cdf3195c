//! Opens the underlying stores of a combined store, also while some of them are down or not
//! mounted.

use futures_util::{
    future::{MaybeDone, join_all, maybe_done, ready, select},
    stream::{FuturesUnordered, StreamExt},
};
use leasehold_composites::{Deferred, Migration, Partitioned, check_layers, is_member};
use leasehold_core::{
    Capabilities, Capability, Clock, Error, ErrorKind, Limits, Result, Store, SystemClock,
    safety::{Kind, Membership, Role},
    store_url::StoreUrl,
};

use super::{OpenStack, Stack, open::BuiltStack, source::Source};
use crate::{Registry, url::IfMissing};

impl Stack {
    /// Checks that each underlying store has the layers that its role was recorded through.
    ///
    /// It writes nothing, and skips a store that cannot be opened.
    ///
    /// # Errors
    /// The errors of [`check_layers`].
    pub async fn check_layers(&self) -> Result<()> {
        for stack in self.clone().without_writes().with_descendants() {
            for member in stack.source.members() {
                if let Ok(opened) = member.open_as_member().await {
                    check_layers(&[opened.store]).await?;
                }
            }
        }
        Ok(())
    }

    /// Returns the stores that this stack combines, each with its
    /// [role](leasehold_core::MemberStore::role).
    ///
    /// Returns nothing for a single store.
    pub fn members(&self) -> Vec<(String, &Self)> {
        let role = |index: usize| match &self.source {
            Source::Url(_) => String::new(),
            Source::Route(entries) if entries[index].patterns.is_empty() => "other keys".to_owned(),
            Source::Route(entries) => entries[index].patterns.join(", "),
            Source::Tiered(_) => ["hot", "cold"][index].to_owned(),
            Source::Migration(_) => ["old", "new"][index].to_owned(),
            Source::Replicated(source) => source.members[index].0.clone(),
            Source::Partitioned(_) => format!("store {}", index + 1),
        };
        self.source.members().into_iter().enumerate().map(|(index, stack)| (role(index), stack)).collect()
    }

    /// Returns how this stack combines its underlying stores, or `None` for a single store.
    #[doc(hidden)]
    pub fn kind(&self) -> Option<Kind> {
        Some(match &self.source {
            Source::Url(_) => return None,
            Source::Route(_) => Kind::Route,
            Source::Tiered(_) => Kind::Tiered,
            Source::Migration(_) => Kind::Migration,
            Source::Replicated(source) if source.has_regions() => Kind::Regions,
            Source::Replicated(_) => Kind::Mirror,
            Source::Partitioned(_) => Kind::Partitions,
        })
    }

    /// Returns `true` if this stack is a mirror with the setting `wait-for-copies`.
    #[doc(hidden)]
    pub fn waits_for_replicas(&self) -> bool {
        matches!(&self.source, Source::Replicated(source) if source.waits_for_replicas())
    }

    /// Returns this stack with `member` in place of its combined store, below the same layers.
    #[must_use]
    pub fn with_member_alone(&self, member: &Self) -> Self {
        Self { layers: [&*member.layers, &*self.layers].concat(), ..member.clone() }
    }

    /// Works like [`open_existing`](Self::open_existing), but ignores the role that the store has
    /// in a combined store.
    ///
    /// Reads return stubs and tombstones as they are stored. Use it in programs that repair a
    /// combined store, or serve an underlying store to other hosts.
    ///
    /// # Errors
    /// The errors of [`open_existing`](Self::open_existing).
    pub async fn open_as_member(&self) -> Result<OpenStack> {
        self.build().await?.open(IfMissing::Fail).await
    }

    /// Works like [`open_as_member`](Self::open_as_member), but creates a missing store.
    ///
    /// # Errors
    /// The errors of [`create`](Self::create).
    pub async fn create_as_member(&self) -> Result<OpenStack> {
        self.build().await?.open(IfMissing::Create).await
    }
}

/// Works like [`Stack::open_as_member`], but refuses values that lack a frame which the store
/// requires.
///
/// # Errors
/// The errors of [`Stack::open`].
pub async fn open_to_serve(stack: &Stack) -> Result<OpenStack> {
    let opened = stack.build().await?.open_without_role(IfMissing::Fail, stack.frames).await;
    opened.map_err(|error| stack.advise_creation(error))
}

/// Returns the underlying stores, without an old store that was deleted after its migration.
pub async fn members_in_use(stack: &Stack) -> Vec<&Stack> {
    let members = stack.source.members();
    let (Source::Migration(_), &[old, new]) = (&stack.source, &*members) else { return members };
    let Ok(OpenStack { store, .. }) = new.open_as_member().await else { return members };
    let is_deleted = match old.open_as_member().await {
        Ok(old) => Migration::new(old.store, store).has_lost_old_store().await,
        Err(error) => {
            error.kind() == ErrorKind::StoreNotFound
                && Membership::read(&store)
                    .await
                    .is_ok_and(|it| it.is_some_and(|it| it.has_replaced_another()))
        }
    };
    if is_deleted { vec![new] } else { members }
}

/// Opens `built`, the underlying stores of `stack`. Returns each with its role.
///
/// An underlying store that has failed is opened by its first call. A missing one is created only
/// if the combined store does not have it yet.
pub(super) async fn open_members(
    stack: &Stack,
    built: Vec<BuiltStack<'_>>,
    if_missing: IfMissing,
) -> Result<Vec<(String, OpenStack)>> {
    let mut attempts = try_to_open(stack, built).await;
    if let Some(error) =
        attempts.iter().filter_map(|it| it.as_ref().err()).find(|it| !Deferred::is_outage(it))
    {
        return Err(error.clone());
    }
    let has_failed = attempts.iter().any(Result::is_err);
    let is_known = match has_failed || if_missing == IfMissing::Create {
        true => find_known(stack, &mut attempts).await?,
        false => vec![true; attempts.len()],
    };
    let mut members = Vec::new();
    for (((role, member), attempt), is_known) in stack.members().into_iter().zip(attempts).zip(is_known) {
        let opened = match attempt {
            Ok(opened) => opened,
            Err(error) if is_known || error.kind() != ErrorKind::StoreNotFound => {
                let mut opened = member.build().await?.over_member(deferred(member, stack, &role));
                if !matches!(member.source, Source::Url(_)) {
                    let message = format!(
                        "an underlying store ({role}) is itself combined, and cannot be opened; check that its stores are \
                         running and mounted"
                    );
                    opened
                        .failed_members
                        .push(Error::new(ErrorKind::Unavailable, message).with_source(error));
                }
                opened
            }
            // A mistyped path of the old store must not create an empty one.
            Err(error) if if_missing == IfMissing::Fail || is_old(stack, members.len()) => return Err(error),
            Err(_) => member.build().await?.open(if_missing).await?,
        };
        members.push((role, opened));
    }
    Ok(members)
}

/// Opens all stores at the same time. A silent replica or region fails after the time of a read.
async fn try_to_open(stack: &Stack, built: Vec<BuiltStack<'_>>) -> Vec<Result<OpenStack>> {
    let mut attempts = Vec::from_iter(built.into_iter().map(|it| maybe_done(it.open(IfMissing::Fail))));
    let mut may_fail = vec![false; attempts.len()];
    if let Source::Replicated(source) = &stack.source {
        select(join_all(&mut attempts), SystemClock.sleep(source.read_timeout())).await;
        let opened = Vec::from_iter(attempts.iter().filter_map(|attempt| match attempt {
            MaybeDone::Done(Ok(opened)) => Some(opened.store.clone()),
            _ => None,
        }));
        if attempts.iter().any(|it| matches!(it, MaybeDone::Future(_))) && has_member(opened).await {
            // A combined store limits the wait for its own stores.
            may_fail = Vec::from_iter(source.members.iter().map(|(_, it)| it.kind().is_none()));
            may_fail[0] &= source.reads_copies();
        }
    }
    join_all(attempts.iter_mut().zip(may_fail).filter_map(|(it, may_fail)| (!may_fail).then_some(it))).await;
    let result = |attempt| match attempt {
        MaybeDone::Done(result) => result,
        _ => Err(Error::new(ErrorKind::Timeout, "the store does not respond; retry later")),
    };
    attempts.into_iter().map(result).collect()
}

/// Returns `true` as soon as one of `stores` shows that their combined store exists.
async fn has_member(stores: Vec<Store>) -> bool {
    let reads = FuturesUnordered::from_iter(stores.iter().map(is_member));
    reads.any(|is_member| ready(is_member.unwrap_or(false))).await
}

fn is_old(stack: &Stack, index: usize) -> bool {
    stack.kind() == Some(Kind::Migration) && index == 0
}

/// Returns for each underlying store whether the combined store may have it already.
///
/// Opening a bucket sends no request, so this also replaces the attempts of missing buckets.
async fn find_known(stack: &Stack, attempts: &mut [Result<OpenStack>]) -> Result<Vec<bool>> {
    // A silent replica or region must not delay the start.
    let opened = Vec::from_iter(attempts.iter().flatten().map(|opened| opened.store.clone()));
    if matches!(stack.source, Source::Replicated(_)) && has_member(opened).await {
        return Ok(vec![true; attempts.len()]);
    }
    let mut may_exist = false;
    for attempt in attempts.iter_mut() {
        let is_member = match attempt {
            Ok(opened) => is_member(&opened.store).await,
            Err(error) => Err(error.clone()),
        };
        match is_member {
            Ok(is_member) => may_exist |= is_member,
            Err(error) if error.kind() == ErrorKind::StoreNotFound => *attempt = Err(error),
            // A store that is down may have the record.
            Err(error) if Deferred::is_outage(&error) => may_exist = true,
            Err(error) => return Err(error),
        }
    }
    // The old store is deleted at some time, but an outer store must still name the migration.
    if let (Source::Migration(_), [Err(_), Ok(new)]) = (&stack.source, &*attempts) {
        may_exist |=
            Membership::read(&new.store).await.is_ok_and(|it| it.is_some_and(|it| *it.role() == Role::New));
    }
    let mut is_known = vec![may_exist; attempts.len()];
    // Stores can join a partitioned store at any time.
    if let (Source::Partitioned(_), Some(Ok(first))) = (&stack.source, attempts.first()) {
        let store = || first.store.clone();
        let partitioned = (1..attempts.len()).fold(Partitioned::new(store()), |all, _| all.store(store()));
        for (index, _) in attempts.iter().enumerate().filter(|(_, attempt)| attempt.is_err()) {
            is_known[index] = partitioned.uses(index).await?;
        }
    }
    Ok(is_known)
}

/// Returns a store that opens `member`, without its layers, at its first call. It has `role` in
/// `stack`.
fn deferred(member: &Stack, stack: &Stack, role: &str) -> Store {
    let command = stack.kind().expect("a stack with members is combined").command();
    let if_extended = match member.source {
        Source::Partitioned(_) => {
            "if you have added a store to it, run `leasehold init` with its own stack file; "
        }
        _ => "",
    };
    let missing = format!(
        "this underlying store ({role}) is missing; check its URL, and that its file system is \
         mounted ({if_extended}if it is lost, see `leasehold {command} --help`)"
    );
    let urls = member.stores().into_iter().map(StoreUrl);
    let (names, expected): (Vec<_>, Vec<_>) =
        urls.map(|url| (url.split_query().0, expected_capabilities(&member.registry, url))).unzip();
    let mut capabilities =
        expected.into_iter().reduce(Capabilities::intersection).expect("a stack has a store");
    if !matches!(member.source, Source::Url(_)) {
        // Stubs, and the layers of the inner underlying stores, change the sizes in lists. A batch
        // can span several stores.
        capabilities = capabilities.without(Capability::ExactListSizes).without(Capability::AtomicBatch);
    }
    for stack in member.with_descendants() {
        capabilities = match &stack.source {
            Source::Replicated(source) if source.writes_anywhere() => {
                capabilities.weakened("a store with multi-primary keys", [Capability::Linearizable])
            }
            Source::Replicated(source) if source.reads_copies() => {
                capabilities.relaxed("reading from replicas", [Capability::Linearizable])
            }
            _ => capabilities,
        };
    }
    let below_layers = Stack { layers: Vec::new(), ..member.clone() };
    let open = move || {
        let (below_layers, missing) = (below_layers.clone(), missing.clone());
        async move {
            let opened = below_layers.open_as_member().await.map(|opened| opened.store);
            opened.map_err(|error| match error.kind() {
                ErrorKind::StoreNotFound => Error::new(ErrorKind::Unavailable, missing),
                _ => error,
            })
        }
    };
    Store::new(Deferred::new(names.join(", "), capabilities, open).composite_depth(composite_depth(member)))
}

/// Returns the number of combined stores that contain each other below the layers of `stack`.
fn composite_depth(stack: &Stack) -> u8 {
    // A namespace moves the keys of callers away from the records of the stores below it.
    let depth_with_layers =
        |member: &Stack| match member.layers.iter().any(|(_, layer)| layer.name() == "namespace") {
            true => 0,
            false => composite_depth(member),
        };
    stack.source.members().into_iter().map(depth_with_layers).max().map_or(0, |depth| depth + 1)
}

/// Returns what a store of this kind offers. [`Deferred`] compares it at the first contact.
fn expected_capabilities(registry: &Registry, url: StoreUrl<'_>) -> Capabilities {
    let expected = registry.scheme_of(url.0).map_or(Capabilities::none(Limits::default()), |it| it.expected);
    match url.parameters().any(|parameter| parameter == ("durable", "false")) {
        true => expected.without(Capability::Durable),
        false => expected,
    }
}

#[cfg(all(test, unix, feature = "etcd", feature = "postgres", feature = "s3", feature = "sqlite"))]
mod tests;
