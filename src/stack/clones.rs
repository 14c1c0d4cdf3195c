//! Finds the clones in a stack, and protects the stores that they share with their originals.

mod later_writes;

use std::{path::Path, pin::pin, time::Duration};

use futures_util::future::{Either, join_all, select};
use leasehold_composites::check_clone_ids;
use leasehold_core::{
    BoxFuture, Clock, Error, ErrorKind, Result, Store, SystemClock,
    safety::{Encoding, Gate, Identity, Membership},
    store_url::StoreUrl,
};

use super::{
    Stack,
    open::CHANGING_LAYERS,
    rekey::if_readable,
    settings::{LayerSettings, NamespaceSettings},
    source::Source,
};

/// The time for which the start of a process waits for the records of clones on a server.
pub(super) const MAX_SERVER_WAIT: Duration = Duration::from_secs(3);

/// A store whose original still exists, or cannot be checked.
struct Cloned {
    clone: Store,
    original: String,
    is_adopted: bool,
    /// Both have the same role in the same combined store.
    has_same_role: bool,
}

impl Stack {
    /// Returns `true` if a store of this stack is a clone that was neither adopted nor detached.
    ///
    /// # Errors
    /// The errors of [`open_existing`](Self::open_existing), and the first one of a store.
    #[doc(hidden)]
    pub async fn has_copy(&self) -> Result<bool> {
        let all = self.with_descendants();
        let is_old = |member: &Self| {
            all.iter().any(|it| {
                matches!(it.source, Source::Migration(_)) && std::ptr::eq(it.source.members()[0], member)
            })
        };
        // The single stores come first, because a combined store may refuse a clone.
        for &member in all.iter().rev() {
            for (stack, is_below) in [(&member.below_all_layers(), true), (member, false)] {
                let store = match stack.open_as_member().await {
                    // It is deleted at some time after its migration.
                    Err(error) if error.kind() == ErrorKind::StoreNotFound && is_old(member) => continue,
                    opened => opened?.store,
                };
                // Such a store would read the records of the layers above it, and not decode them.
                if is_below && Encoding::of(&store).changes_records() {
                    continue;
                }
                if if_readable(Identity::is_clone(&store).await)? == Some(true) {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    /// Refuses a takeover of `shared` stores, if a store of this stack has an original that exists.
    ///
    /// Only files on this machine, and buckets at the service of their clone, are found. The
    /// original of an underlying store also counts if it is at another service. An adopted store
    /// counts if `includes_adopted` is set.
    ///
    /// # Errors
    /// Also the errors of [`open_existing`](Self::open_existing), and the first one of a store.
    #[doc(hidden)]
    pub async fn check_originals_are_gone(&self, shared: &str, includes_adopted: bool) -> Result<()> {
        for stack in self.with_descendants() {
            if let Some(Cloned { clone, original, is_adopted, .. }) = stack.find_original(self, None).await?
                && (includes_adopted || !is_adopted)
            {
                return Err(Error::invalid_input(format!(
                    "{clone} is a clone of {original}, which still exists or cannot be checked, and may use {shared}, \
                     so nothing was changed; for staging, restore a snapshot instead; after a move or a restore, \
                     rename the original first, or see `leasehold adopt --help`"
                )));
            }
        }
        Ok(())
    }

    /// Refuses two underlying stores, if only one of them is a clone and its original exists.
    ///
    /// A store that cannot be read is accepted, because the caller reports its error.
    ///
    /// # Errors
    /// Returns [`InvalidInput`](ErrorKind::InvalidInput) for such a pair.
    #[doc(hidden)]
    pub async fn check_is_no_partial_clone(&self, peer: &Self) -> Result<()> {
        for (one, other) in [(self, peer), (peer, self)] {
            if let Ok(Some(Cloned { has_same_role: true, .. })) = one.find_original(one, None).await
                && other.has_copy().await.is_ok_and(|is_copy| !is_copy)
            {
                one.check_originals_are_gone("the other store", false).await?;
            }
        }
        Ok(())
    }

    /// Records the names of the underlying files and directories, so that later clones find them.
    ///
    /// Stores that fail, or refuse the write, are skipped.
    #[doc(hidden)]
    pub async fn follow_renames(&self) {
        for stack in self.with_descendants().into_iter().skip(1) {
            if matches!(&stack.source, Source::Url(url) if is_local(url))
                && let Ok(opened) = stack.open_as_member().await
            {
                _ = Identity::follow_rename(&opened.store).await;
            }
        }
    }

    /// Returns this stack with the layer `namespace` on top.
    #[doc(hidden)]
    #[must_use]
    pub fn in_namespace(&self, name: &str) -> Self {
        let mut stack = self.clone();
        stack.layers.push((0, LayerSettings::Namespace(NamespaceSettings { name: name.to_owned() })));
        stack
    }

    /// Returns this stack, in which the stores that a clone shares with its original refuse writes.
    pub(super) async fn protecting_originals(&self) -> Self {
        let mut stack = self.clone();
        if self.with_descendants().into_iter().any(Self::has_peers) {
            stack.protect_peers(self).await;
        }
        stack
    }

    /// Protects the peers of each clone. Returns a clone that has keys of this stack, if any.
    fn protect_peers<'a>(&'a mut self, whole: &'a Self) -> BoxFuture<'a, Option<Cloned>> {
        Box::pin(async move {
            let members = self.source.members_mut().into_iter();
            let clones = join_all(members.map(|member| member.protect_peers(whole))).await;
            let Some(found) = clones.into_iter().flatten().next_back() else {
                if let Some(name) = Box::pin(self.find_misnamed_peer()).await {
                    let message = format!(
                        "an underlying store is missing, and the others are used with {name}, so nothing was written; \
                         check all URLs, and restart this process"
                    );
                    for member in self.source.members_mut() {
                        member.refuse_writes(ErrorKind::InvalidInput, &message);
                    }
                }
                // If the store fails or hangs, the keys of other stores must stay available.
                let found = self.find_original(whole, Some(MAX_SERVER_WAIT)).await.unwrap_or_default();
                return found.filter(|found| found.has_same_role && !found.is_adopted);
            };
            let message = format!(
                "{} is a clone of {}, which still exists or cannot be checked, and may use this store, so nothing \
                 was written; for staging, clone all stores; after a move, rename the original or see `leasehold \
                 adopt --help`, and restart this process",
                found.clone, found.original
            );
            let has_peers = self.has_peers();
            for member in self.source.members_mut().into_iter().filter(|_| has_peers) {
                if !member.has_copy().await.unwrap_or(false) {
                    member.refuse_writes(ErrorKind::InvalidInput, &message);
                }
            }
            Some(found)
        })
    }

    /// Returns the name of an original on this machine, if a missing path has taken its place.
    ///
    /// That is no outage. The path can be that of a clone, whose peers must refuse writes.
    async fn find_misnamed_peer(&self) -> Option<String> {
        let is_missing = |member: &&Self| match &member.first_single().source {
            Source::Url(url) => is_local(url) && !Path::new(StoreUrl(url).file_path()).exists(),
            _ => false,
        };
        let (missing, peers): (Vec<_>, Vec<_>) = self.source.members().into_iter().partition(is_missing);
        let missing = missing.first().filter(|_| self.has_peers())?;
        let role_of_original = async |stack: &Self, is_nested: bool| {
            let read = async {
                let store = stack.with_changing_layers().open_as_member().await?.store;
                let is_clone = Identity::is_clone(&store).await?;
                let mut role = Membership::read(&store).await?.filter(|it| it.is_current() && !is_clone);
                if is_nested && role.is_some() {
                    role = Membership::read_enclosing(&store).await?.filter(Membership::is_current);
                }
                Ok(role.zip(Some(store)))
            };
            stack.within(Some(MAX_SERVER_WAIT), read).await.ok().flatten()
        };
        let mut named = Vec::new();
        for peer in peers {
            named.push(role_of_original(peer, false).await?);
        }
        let (first, peer) = named.first()?;
        let deciders = self.last_deciders().await;
        for name in deciders.iter().filter(|name| is_local(name)).flat_map(|name| possible_first_urls(name)) {
            let recorded = Self { source: Source::Url(name.to_owned()), ..missing.first_single().clone() };
            if let Some((role, store)) = role_of_original(&recorded, !missing.members().is_empty()).await
                && role.id() == first.id()
                && !named.iter().any(|(other, _)| other.has_role_of(&role))
                && check_clone_ids(&[peer.clone(), store]).await.is_ok()
                // Otherwise the original is the missing store itself, which has just returned.
                && is_missing(missing)
            {
                return Some(name.to_owned());
            }
        }
        None
    }

    /// Returns the first store at any depth that combines no others, such as a primary.
    fn first_single(&self) -> &Self {
        match (&self.source, self.source.members().first()) {
            // The old store is deleted at some time after its migration.
            (Source::Migration(_), _) | (_, None) => self,
            (_, Some(first)) => first.first_single(),
        }
    }

    /// Returns `true` if callers write to other underlying stores than the first one.
    ///
    /// A cold store and a replica only follow the first store, and have a deletion guard.
    #[doc(hidden)]
    pub fn has_peers(&self) -> bool {
        matches!(self.source, Source::Route(_) | Source::Partitioned(_) | Source::Migration(_))
            || self.has_regions()
    }

    /// Returns the result of a `read` of this store, or a timeout if a server exceeds the `limit`.
    pub(super) async fn within<T>(
        &self,
        limit: Option<Duration>,
        read: impl Future<Output = Result<T>>,
    ) -> Result<T> {
        let is_on_server = !matches!(&self.source, Source::Url(url) if is_local(url));
        let Some(limit) = limit.filter(|_| is_on_server) else { return read.await };
        match select(pin!(read), SystemClock.sleep(limit)).await {
            Either::Left((result, _)) => result,
            Either::Right(_) => Err(Error::new(ErrorKind::Timeout, "the server has not responded in time")),
        }
    }

    /// Looks for the original of a single store of `whole`, below its layers and above them.
    ///
    /// `limit` is the time for the requests to each of the two.
    async fn find_original(&self, whole: &Self, limit: Option<Duration>) -> Result<Option<Cloned>> {
        if !matches!(&self.source, Source::Url(url) if is_local(url) || is_bucket(url) || is_served(url)) {
            return Ok(None);
        }
        let layered = self.with_changing_layers();
        if !layered.layers.is_empty()
            && let Some(found) = Box::pin(layered.read_original(whole, limit)).await?
        {
            return Ok(Some(found));
        }
        Box::pin(self.below_all_layers().read_original(whole, limit)).await
    }

    fn with_changing_layers(&self) -> Self {
        let mut stack = self.clone();
        stack.layers.retain(|(_, layer)| CHANGING_LAYERS.contains(&layer.name()));
        stack
    }

    async fn read_original(&self, whole: &Self, limit: Option<Duration>) -> Result<Option<Cloned>> {
        use ErrorKind::{Corrupt, PermissionDenied, Throttled, Timeout, Unavailable};
        let read_name = async {
            let clone = self.open_as_member().await?.store;
            // The store may be read-only, and the next process tries again.
            _ = Identity::follow_rename(&clone).await;
            let name = if_readable(Identity::name_of_original(&clone).await)?.flatten();
            Ok(name.filter(|name| *name != clone.to_string()).map(|name| (clone, name)))
        };
        let Some((clone, original)) = self.within(limit, read_name).await? else { return Ok(None) };
        let read_role = async {
            let role = if_readable(Membership::read(&clone).await)?.flatten().filter(Membership::is_current);
            Ok((!Identity::is_clone(&clone).await?, role))
        };
        let (is_adopted, own) = self.within(limit, read_role).await?;
        let is_elsewhere = self.url_of_original(&original, &clone.to_string()).is_none();
        let has_same_role =
            match self.within(limit, self.compare_roles(&clone, own.as_ref(), &original)).await {
                _ if may_exist_without_url(&original) => Some(own.is_some()),
                // Only `adopt` shows that an original at another service is not used any more.
                _ if is_elsewhere && !is_adopted && own.is_some() => Some(true),
                // Layers or permissions can make the records of an existing store unreadable.
                Err(error) if matches!(error.kind(), Corrupt | PermissionDenied) => Some(own.is_some()),
                // The service has responded for the clone, so it would report a deleted bucket.
                Err(error)
                    if is_bucket(&original) && matches!(error.kind(), Throttled | Timeout | Unavailable) =>
                {
                    Some(own.is_some())
                }
                compared => compared.unwrap_or_default(),
            };
        if let Some(has_same_role) = has_same_role {
            return Ok(Some(Cloned { clone, original, is_adopted, has_same_role }));
        }
        // The original may have been renamed since it was cloned.
        for original in if is_adopted { Vec::new() } else { whole.last_deciders().await } {
            if let Ok(Some(true)) = self.compare_roles(&clone, own.as_ref(), &original).await {
                return Ok(Some(Cloned { clone, original, is_adopted, has_same_role: true }));
            }
        }
        Ok(None)
    }

    /// Returns whether the store `name` has the `role` of `clone`, or `None` if it is no original.
    async fn compare_roles(
        &self,
        clone: &Store,
        role: Option<&Membership>,
        name: &str,
    ) -> Result<Option<bool>> {
        let Some(url) = self.url_of_original(name, &clone.to_string()) else { return Ok(None) };
        let store = Self { source: Source::Url(url), ..self.clone() }.open_as_member().await?.store;
        let (identity, member) = (Identity::read(&store).await?, Membership::read(&store).await?);
        // A trial restore has the role of its original, but in a mirror of its own.
        let is_derived = Identity::read(clone).await?.is_derived();
        let is_same = |(role, member): (&Membership, Membership)| {
            role.has_role_of(&member) || is_derived && role.role() == member.role()
        };
        // A bucket also opens after its keys were deleted.
        Ok(identity.is_original().then(|| role.zip(member).is_some_and(is_same)))
    }

    /// Returns the names of the stores that have made checkpoints in the stores of this stack.
    async fn last_deciders(&self) -> Vec<String> {
        let mut names = Vec::new();
        for stack in self.with_descendants() {
            if stack.members().is_empty() {
                let stack = stack.with_changing_layers();
                let read = async { Gate::last_deciders(&stack.open_as_member().await?.store, "").await };
                names.extend(stack.within(Some(MAX_SERVER_WAIT), read).await.unwrap_or_default());
            }
        }
        names
    }

    /// Returns the URL of the store with the name `original`. This store has the name `own`.
    ///
    /// Each process that can write to the store can choose the name. So it never selects a server.
    fn url_of_original(&self, original: &str, own: &str) -> Option<String> {
        let (Source::Url(url), prefix) = (&self.source, self.key_prefix()) else { return None };
        let [original, own] = [original, own].map(|name| {
            StoreUrl(name.strip_suffix(prefix.trim_end_matches('/')).unwrap_or(name).trim_end_matches('/'))
        });
        if is_local(url) || is_served(url) {
            return is_local(original.0).then(|| original.0.to_owned());
        }
        let (address, service) = original.split_query();
        let is_at_same_service = (original.scheme(), service) == (own.scheme(), own.split_query().1);
        let parameters = &url[StoreUrl(url).split_query().0.len()..];
        (is_at_same_service && !address.contains('@')).then(|| format!("{address}{parameters}"))
    }
}

/// Returns the starts of the name of a store that can be a URL, because a path can contain spaces.
fn possible_first_urls(name: &str) -> Vec<&str> {
    name.match_indices(' ').map(|(space, _)| &name[..space]).chain([name]).collect()
}

fn is_local(url: &str) -> bool {
    matches!(StoreUrl(url).scheme(), None | Some("fs" | "sqlite"))
}

/// Returns `true` if no URL can name the local store with this name, and it is not seen to be gone.
fn may_exist_without_url(name: &str) -> bool {
    is_local(name)
        && (name.contains(char::REPLACEMENT_CHARACTER)
            || name.contains('?') && name.split_once(':').is_some_and(|(_, path)| Path::new(path).exists()))
}

fn is_served(url: &str) -> bool {
    StoreUrl(url).scheme() == Some("leasehold")
}

fn is_bucket(url: &str) -> bool {
    matches!(StoreUrl(url).scheme(), Some("s3" | "r2" | "gs" | "az"))
}

#[cfg(test)]
mod tests;
