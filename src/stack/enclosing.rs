//! Finds the role of a store of which a stack names only a prefix.

use futures_util::{FutureExt, StreamExt, TryFutureExt, future::try_join_all};
use leasehold_core::{
    BoxFuture, Error, ErrorKind, Prefix, Result, Store,
    safety::{Frame, Membership, MissingKey, Role, SNAPSHOT_CATALOG, SNAPSHOT_HISTORY},
    store_url::StoreUrl,
};

use super::{OpenStack, Stack, clones::MAX_SERVER_WAIT, settings::LayerSettings, source::Source};

/// The folder in which `maintain` and snapshots write records through `encrypt` or `verify`.
const ENCODED_RECORDS: &str = "_leasehold/encoded/";

impl Stack {
    /// Refuses a namespace or a prefix in a store that was replaced, or that has only some of its
    /// keys. Also refuses an underlying store [in a replaced one](Self::check_outer_migrations).
    ///
    /// It ignores an outer store that cannot be read. A client can have access to only its prefix.
    ///
    /// # Errors
    /// Returns [`InvalidInput`](ErrorKind::InvalidInput) for such a stack.
    ///
    /// # Cost
    /// One or two reads for each segment of the prefix.
    #[doc(hidden)]
    pub async fn check_enclosing_stores(&self) -> Result<()> {
        for (outer, prefix) in self.enclosing() {
            let Ok(opened) = outer.without_writes().open_as_member().await else { continue };
            let (store, prefix) = (opened.store, Prefix::new(prefix)?);
            let lacks_keys = match Membership::read_outermost(&store).await {
                Ok(member) => member.is_some_and(|member| lacks_keys(&member, &prefix)),
                Err(_) => Membership::has_marker(&store).await.unwrap_or(false),
            };
            if lacks_keys {
                return Err(Error::invalid_input(format!(
                    "{store} was migrated, or is part of a combined store, so its prefix {:?} can lack values; use \
                     the stack file of the programs, with that prefix as the layer namespace (to use an old store again, \
                     see --release in `leasehold migrate --help`)",
                    prefix.as_str().trim_end_matches('/')
                )));
            }
        }
        self.check_outer_migrations_of_members().await
    }

    /// Refuses a stack with a namespace or a prefix of a replaced store, at any depth.
    ///
    /// It ignores an outer store that cannot be read.
    ///
    /// # Errors
    /// Returns [`InvalidInput`](ErrorKind::InvalidInput) for such a stack.
    #[doc(hidden)]
    pub async fn check_outer_migrations(&self) -> Result<()> {
        let namespaces = Some(self.key_prefix()).filter(|prefix| !prefix.is_empty());
        let below = namespaces.map(|prefix| (self.below_all_layers(), prefix));
        for (outer, prefix) in below.into_iter().chain(self.enclosing()) {
            let read = async {
                let store = outer.clone().without_writes().open_as_member().await?.store;
                Ok(Membership::read_outermost(&store).await?.filter(Membership::is_replaced).map(|_| store))
            };
            // The command may not need a replica or a block store that is down.
            if let Ok(Some(store)) = outer.within(Some(MAX_SERVER_WAIT), read).await {
                return Err(Error::invalid_input(format!(
                    "{store} was migrated, so the new store would lack later writes to its prefix {:?}; use that prefix \
                     of the new store (to use an old store again, see --release in `leasehold migrate --help`)",
                    prefix.trim_end_matches('/')
                )));
            }
        }
        self.check_outer_migrations_of_members().await
    }

    /// Makes this stack refuse writes if [that check](Self::check_outer_migrations) fails.
    #[doc(hidden)]
    pub async fn following_outer_migrations(mut self) -> Self {
        if let Err(error) = Box::pin(self.check_outer_migrations()).await {
            self.refuse_writes(error.kind(), error.message());
        }
        self
    }

    fn check_outer_migrations_of_members(&self) -> BoxFuture<'_, Result<()>> {
        // The old store of a migration receives no values.
        let members =
            self.source.members().into_iter().skip(matches!(self.source, Source::Migration(_)).into());
        try_join_all(members.map(Self::check_outer_migrations)).map_ok(drop).boxed()
    }

    /// Refuses an empty prefix of a bucket that is mirrored, divided, encrypted or verified.
    ///
    /// For a combined store, it also refuses one that has snapshots, which would become incomplete.
    ///
    /// # Errors
    /// Returns [`InvalidInput`](ErrorKind::InvalidInput) for such a store.
    #[doc(hidden)]
    pub async fn check_new_prefixes(&self) -> Result<()> {
        let enclosing = self.with_descendants().into_iter().flat_map(|it| it.below_all_layers().enclosing());
        for (outer, prefix) in Vec::from_iter(enclosing) {
            let Ok(OpenStack { store, .. }) = outer.without_writes().open_as_member().await else { continue };
            let is_saved = async { store.list(SNAPSHOT_HISTORY).await.is_ok_and(|it| !it.is_empty()) };
            let is_affected = match Membership::read(&store).await {
                Ok(Some(member)) if member.is_current() => {
                    matches!(member.role(), Role::Home | Role::Copy(_) | Role::Region(_))
                        || lacks_keys(&member, &Prefix::new(prefix.as_str())?)
                }
                _ => has_encoded_records(&store).await || !self.members().is_empty() && is_saved.await,
            };
            if is_affected && store.list(&prefix).stream().next().await.is_none() {
                return Err(Error::invalid_input(format!(
                    "{prefix:?} is inside of the store {store}, whose jobs would find the new keys; use another \
                     bucket or prefix"
                )));
            }
        }
        Ok(())
    }

    /// Refuses an empty namespace or prefix whose records the backup around it could not read.
    ///
    /// That backup saves values with further layers as they are. But it must decode ids and logs,
    /// so further layers are refused if the command `writes_ids`.
    ///
    /// # Errors
    /// Returns [`InvalidInput`](ErrorKind::InvalidInput) for such a stack.
    #[doc(hidden)]
    pub async fn check_outer_backups(&self, writes_ids: bool) -> Result<()> {
        // Each outer stack has the first layers of this one.
        let mut outer =
            Vec::from_iter(self.below_all_layers().enclosing().into_iter().map(|(outer, _)| outer));
        for (position, (_, layer)) in self.layers.iter().enumerate() {
            if matches!(layer, LayerSettings::Namespace(_)) {
                outer.push(Self { layers: self.layers[..position].to_vec(), ..self.clone() });
            }
        }
        for outer in outer {
            let changes_records = self.layers[outer.layers.len()..].iter().any(|(_, layer)| {
                matches!(
                    layer,
                    LayerSettings::Atomic(_) | LayerSettings::Encrypt(_) | LayerSettings::Verify(_)
                )
            });
            let outer = outer.without_writes();
            let Ok(OpenStack { store, .. }) = outer.open_as_member().await else { continue };
            if let Some(can_read) = has_layers_of_backup(&store).await
                && let Ok(own) = self.clone().without_writes().open_as_member().await
                && own.store.list("").stream().next().await.is_none()
                && (writes_ids && changes_records || !can_read || Box::pin(outer.has_unused_encoding()).await)
            {
                return Err(Error::invalid_input(format!(
                    "{store} is saved as a whole with other layers or keys, so its snapshots would fail, and nothing \
                     was written; check the URL and the layers, or use a store outside of it"
                )));
            }
        }
        Ok(())
    }

    /// Returns `true` for a new key or a layer `verify` that no program has used.
    async fn has_unused_encoding(&self) -> bool {
        matches!(self.check_keys_of_job().await, Ok(Some(_)))
            || self.check_verify_is_used().await.is_err_and(|error| error.kind() == ErrorKind::InvalidInput)
    }

    /// Returns the stacks around this one, each with the prefix that the keys have in it.
    ///
    /// The store below all layers is left out, because each command reads its role anyway.
    fn enclosing(&self) -> Vec<(Self, String)> {
        let (below, namespaces) = (self.below_all_layers(), self.key_prefix());
        let mut found = Vec::new();
        for (slash, _) in namespaces.trim_end_matches('/').match_indices('/') {
            found.push((below.in_namespace(&namespaces[..slash]), namespaces[slash + 1..].to_owned()));
        }
        if let Source::Url(url) = &self.source {
            for (url, prefix) in enclosing_urls(url) {
                found.push((Self { source: Source::Url(url), ..below.clone() }, prefix + &namespaces));
            }
        }
        found
    }
}

/// Returns `true` if jobs use `store` through further layers. Those of a server do not count.
async fn has_encoded_records(store: &Store) -> bool {
    for prefix in [ENCODED_RECORDS, SNAPSHOT_CATALOG] {
        if let Some(Ok(record)) = store.list(prefix).stream().next().await {
            return Frame::is_foreign(store, &record.key).await.unwrap_or(true);
        }
    }
    false
}

/// Returns whether `store` can read the record of its backup job, or `None` if none is found.
async fn has_layers_of_backup(store: &Store) -> Option<bool> {
    let record = match store.get(SNAPSHOT_HISTORY).await {
        Ok(record) => record?.bytes().await,
        Err(error) => Err(error),
    };
    match record {
        Ok(record) => Some(!Frame::of(&record).is_some_and(Frame::changes_records)),
        Err(error) => {
            (error.kind() == ErrorKind::Corrupt || MissingKey::of(&error).is_some()).then_some(false)
        }
    }
}

/// Returns `true` if the programs of the combined store can have keys with `prefix` elsewhere.
fn lacks_keys(member: &Membership, prefix: &Prefix) -> bool {
    // A prefix of these is a store of its own, or shows what it lacks by its stubs and tombstones.
    !matches!(member.role(), Role::Hot | Role::Cold | Role::Copy(_))
        && !member.has_all_values()
        && !member.has_all_of(prefix)
}

/// Returns `url` without one or more segments of its prefix, each with these segments.
fn enclosing_urls(url: &str) -> Vec<(String, String)> {
    let segments_of_bucket = match StoreUrl(url).scheme() {
        Some("s3" | "gs" | "az" | "etcd" | "leasehold") => 0,
        Some("r2") => 1,
        _ => return Vec::new(),
    };
    let (address, path) = (StoreUrl(url).split_query().0, StoreUrl(url).path());
    let (start, query) = (&address[..address.len() - path.len()], &url[address.len()..]);
    let segments = Vec::from_iter(path.split_terminator('/'));
    let split =
        |at: usize| (format!("{start}{}{query}", segments[..at].join("/")), segments[at..].join("/") + "/");
    (segments_of_bucket..segments.len()).map(split).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn enclosing_urls_end_at_the_bucket() {
        let pair = |url: &str, prefix: &str| (url.to_owned(), prefix.to_owned());
        assert_eq!(
            enclosing_urls("s3://b/x/y/?endpoint=http://e/"),
            [pair("s3://b/?endpoint=http://e/", "x/y/"), pair("s3://b/x?endpoint=http://e/", "y/")]
        );
        assert_eq!(enclosing_urls("r2://account/b/x"), [pair("r2://account/b", "x/")]);
        for url in ["s3://b", "s3://b/", "r2://account/b", "fs:/x/y"] {
            assert_eq!(enclosing_urls(url), [], "{url}");
        }
    }
}
