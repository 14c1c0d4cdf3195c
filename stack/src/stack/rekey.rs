//! Encrypts all values of a stack with the current key, and finds what still needs an old one.

mod level;
mod rewrite;
mod scan;

use std::{
    collections::{BTreeMap, BTreeSet},
    future::ready,
    slice,
    sync::atomic::AtomicU64,
};

use futures_util::stream::{StreamExt, TryStreamExt};
use leasehold_core::{
    Error, ErrorKind, Key, Prefix, Result, Store,
    safety::{InternalFolder, KeyId, Membership},
};

use self::level::EncryptedLevel;
use super::{Job, Stack, check_job, merge_regions, record_layers, settings::LayerSettings, source::Source};

/// The result of [`Stack::rekey`].
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct RekeyReport {
    /// The number of values that were encrypted again, or would be in a dry run.
    pub rewritten: u64,
    /// The number of values that could not be encrypted again. They can need any key.
    pub failed: u64,
    /// The reason for one of these values.
    pub first_error: Option<Error>,
    /// The ids of the keys that a layer of the stack has only to decrypt.
    pub old_keys: Vec<String>,
    /// The values that needed one of these keys at the end.
    pub remaining: Vec<OldKeyUse>,
    /// The parts of the stack that could not be checked, each as a phrase.
    pub unchecked: Vec<String>,
}

/// The values of one kind in one store that need an old key.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct OldKeyUse {
    /// The id of the encryption key.
    pub key_id: String,
    /// The URL of the store.
    pub store: String,
    /// `values`, `values with two encryptions`, `kept values`, `siblings`, `snapshot objects` or
    /// `records`.
    pub kind: &'static str,
    /// The number of values.
    pub values: u64,
    /// The key of the first one.
    pub first: Key,
}

/// The number of values, and the first one, for each encryption key and kind of value.
type Uses = BTreeMap<(KeyId, &'static str), (u64, Key)>;

impl RekeyReport {
    /// Adds those of the `uses` in `store` that need an old key.
    fn add_uses(&mut self, store: &Store, uses: Uses) {
        for ((id, kind), (values, first)) in uses {
            if self.old_keys.iter().any(|old| old == id.as_str()) {
                self.remaining.push(OldKeyUse {
                    key_id: id.into(),
                    store: store.to_string(),
                    kind,
                    values,
                    first,
                });
            }
        }
    }
}

impl Stack {
    /// Encrypts each value that has an old key with the first key of its layer `encrypt`.
    ///
    /// This includes Leasehold's own records, the snapshots of a repository, and underlying stores
    /// with a layer of their own. Then all underlying stores are searched for values that still
    /// need an old key. `checked` counts the values whose key was read.
    ///
    /// Programs can continue if they have the new key. Each write is conditional, so none of their
    /// writes is lost. But a value receives a new version, and a cold value returns to the hot
    /// store.
    ///
    /// # Errors
    /// - [`InvalidInput`](ErrorKind::InvalidInput) if the stack is only one part of a combined
    ///   store, or a clone that may share underlying stores with its original, or if the first key
    ///   does not decrypt all values that have its id.
    /// - The errors of [`open_existing`](Self::open_existing), and the first one of a store.
    ///
    /// # Cancel safety
    /// The next call continues. If the future is dropped between the two records that recognise
    /// copies, the store counts as a clone until it is adopted.
    ///
    /// # Cost
    /// Two reads of a few bytes of each value, two of its first chunk, and one in each
    /// replica. A whole read and a write of each value that has an old key.
    pub async fn rekey(&self, is_dry_run: bool, checked: &AtomicU64) -> Result<RekeyReport> {
        rekey_among(self, slice::from_ref(self), is_dry_run, checked).await
    }

    /// Searches for values whose content is the ciphertext of an old key, after a copy without it.
    async fn find_encrypted_twice(&self, checked: &AtomicU64, report: &mut RekeyReport) -> Result<()> {
        if report.old_keys.is_empty() {
            return Ok(());
        }
        let store = self.clone().without_writes().open_as_member().await?.store;
        let entries =
            store.list("").all().stream().try_filter(|entry| ready(InternalFolder::of(&entry.key).is_none()));
        let (mut values, mut uses) = (scan::encrypted_values(&store, entries.boxed(), checked), Uses::new());
        while let Some(value) = values.next().await {
            match value {
                Ok((entry, id)) => {
                    uses.entry((id, "values with two encryptions")).or_insert((0, entry.key)).0 += 1
                }
                Err(error) if scan::is_unreadable(&error) => {}
                Err(error) => return Err(error),
            }
        }
        report.add_uses(&store, uses);
        Ok(())
    }

    /// Returns the store or the combined store of this stack, without the layers above it.
    #[must_use]
    pub fn below_all_layers(&self) -> Self {
        Self { layers: Vec::new(), ..self.clone() }
    }

    fn encrypted_levels(&self) -> Vec<EncryptedLevel<'_>> {
        let mut levels = Vec::new();
        self.find_encrypted(false, &mut levels);
        levels
    }

    /// Adds the layers `encrypt` of this stack and its underlying stores to `found`, the outer ones
    /// first.
    fn find_encrypted<'a>(&'a self, is_frozen: bool, found: &mut Vec<EncryptedLevel<'a>>) {
        let is_frozen = is_frozen || self.is_read_only();
        for (position, (_, layer)) in self.layers.iter().enumerate() {
            if let LayerSettings::Encrypt(settings) = layer {
                found.push(EncryptedLevel { stack: self, position, settings, is_frozen });
            }
        }
        for (index, member) in self.source.members().into_iter().enumerate() {
            member.find_encrypted(
                is_frozen || index == 0 && matches!(self.source, Source::Migration(_)),
                found,
            );
        }
    }

    /// Returns this stack and all stack files in it.
    pub(super) fn with_descendants(&self) -> Vec<&Self> {
        [self].into_iter().chain(self.source.members().into_iter().flat_map(Self::with_descendants)).collect()
    }

    /// Returns `true` for a namespace with values, if a route leaves all its keys in `store`.
    ///
    /// A repository or a block store can be older than the route around it.
    async fn is_namespace_within(&self, store: &Store, member: &Membership) -> Result<bool> {
        let prefix = self.key_prefix();
        Ok(!prefix.is_empty()
            && !self.has_atomic()
            && member.unfinished_command().is_none()
            && member.has_all_of(&Prefix::new(prefix.as_str())?)
            && store.list(prefix).all().stream().try_next().await?.is_some())
    }

    /// Returns the roles that the store has below the layers of this stack, and above them.
    async fn memberships(&self) -> Result<Vec<(Store, Membership)>> {
        let mut found = Vec::new();
        let below = (!self.layers.is_empty()).then(|| self.below_all_layers());
        for stack in below.iter().chain([self]) {
            let store = stack.open_as_member().await?.store;
            let member = if_readable(Membership::read_outermost(&store).await)?.flatten();
            found.extend(member.map(|member| (store, member)));
        }
        Ok(found)
    }
}

/// Works like [`rekey`](Stack::rekey), and searches for the old keys of all `stacks`.
///
/// A key that one stack file has replaced can still be the first one in another file.
///
/// # Errors
/// The errors of [`rekey`](Stack::rekey).
pub async fn rekey_among(
    stack: &Stack,
    stacks: &[Stack],
    is_dry_run: bool,
    checked: &AtomicU64,
) -> Result<RekeyReport> {
    let mut report = RekeyReport { old_keys: old_keys(stacks), ..RekeyReport::default() };
    let levels = stack.encrypted_levels();
    if levels.is_empty() {
        return Ok(report);
    }
    match is_dry_run {
        true => check_is_whole(stack).await?,
        false => Box::pin(check_job(stack, Job::Rewrite)).await?,
    }
    if let Some((store, _)) = stack.memberships().await?.iter().find(|(_, member)| member.is_current()) {
        report.unchecked.push(format!("the replicas of {store}; run it with the stack file of the mirror"));
    }
    if !is_dry_run {
        Box::pin(merge_regions(stack)).await?;
    }
    let mut rewriters = Vec::new();
    // A stack file that lags behind that of the store would return to the old key.
    let replaced = old_keys(&stacks[..stacks.len().min(1)]);
    for level in
        levels.iter().filter(|level| !level.is_frozen && !replaced.contains(&level.settings.keys[0].id))
    {
        let rewriter = level.rewriter(is_dry_run, checked).await?;
        Box::pin(rewriter.check_current_key()).await?;
        rewriters.push(rewriter);
    }
    if !is_dry_run && !stack.is_read_only() {
        // No program may have written with the new key yet.
        Box::pin(record_layers(&stack.open_as_member().await?, false)).await?;
    }
    for rewriter in rewriters {
        Box::pin(rewriter.run(&mut report)).await?;
    }
    for level in &levels {
        level.find_remaining(checked, &mut report).await?;
    }
    Box::pin(stack.find_encrypted_twice(checked, &mut report)).await?;
    Ok(report)
}

/// Refuses an underlying store, because writes to it alone would bypass its combined store.
///
/// # Errors
/// Also the errors of [`open_existing`](Stack::open_existing).
pub async fn check_is_whole(stack: &Stack) -> Result<()> {
    for (store, member) in stack.memberships().await? {
        if !member.has_all_values() && !stack.is_namespace_within(&store, &member).await? {
            let message = format!("the store is {member}; use the stack file that the programs use");
            return Err(Error::invalid_input(message).with_store(&store));
        }
    }
    Ok(())
}

/// Returns the ids of the keys that a layer in `stacks` has only to decrypt.
fn old_keys(stacks: &[Stack]) -> Vec<String> {
    let levels = Vec::from_iter(stacks.iter().flat_map(Stack::encrypted_levels));
    let keys = levels.iter().flat_map(|level| level.settings.keys.iter().skip(1));
    let ids = keys.map(|key| key.id.clone()).chain(renamed_old_keys(&levels));
    Vec::from_iter(ids.collect::<BTreeSet<_>>())
}

/// Returns the ids under which some of the `levels` still encrypt with an old key of another one.
fn renamed_old_keys(levels: &[EncryptedLevel<'_>]) -> Vec<String> {
    let (mut current, mut old) = (Vec::new(), Vec::new());
    // The caller reports a key that cannot be read.
    for ring in levels.iter().filter_map(|level| level.settings.key_ring().ok()) {
        let mut keys = ring.ids().map(|id| (id.to_owned(), ring.fingerprint(id)));
        let Some((id, first)) = keys.next() else { continue };
        // A key that has only received a new id is still in use.
        old.extend(keys.map(|(_, key)| key).filter(|key| *key != first));
        current.push((id, first));
    }
    current.into_iter().filter(|(_, key)| old.contains(key)).map(|(id, _)| id).collect()
}

/// Returns `None` for a record that was written through other layers.
pub(super) fn if_readable<T>(record: Result<T>) -> Result<Option<T>> {
    match record {
        Err(error) if scan::is_unreadable(&error) || error.kind() == ErrorKind::InvalidInput => Ok(None),
        record => record.map(Some),
    }
}
