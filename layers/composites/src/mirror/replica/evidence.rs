//! Decides whether the value in a replica can be replaced without moving it to the trash.

use futures_util::stream::{self, StreamExt, TryStreamExt};
use leasehold_core::{
    Body, Error, ErrorKind, GetOptions, Key, Metadata, Object, Result,
    safety::{Evidence, SNAPSHOT_HISTORY},
};
use leasehold_formats::{log::BLOCKS, snapshots};

use super::{CopyRules, Replica, source_attribute::Stored};
use crate::{
    placeholders::{PLACEHOLDER_BYTES, is_placeholder},
    reserved_keys::FOLDER,
    same_value::{has_same_content, read_digest},
};

/// The size of the largest value that waits in memory while the one in the replica is read or moved
/// to the trash.
const MAX_BUFFERED_BYTES: u64 = 1 << 20;
/// The next step if other programs have their data inside a replica.
const MOVE_ADVICE: &str =
    "change the URL of the replica to a new, empty store, and run `leasehold mirror set-copies`";

impl Replica {
    /// Returns the evidence for replacing the copy of `copied` by `primary`, the value in the
    /// primary.
    ///
    /// Returns `None` if the primary has the older value, and the rules forbid to copy it.
    ///
    /// A later time in the primary proves nothing: `cp -r` gives new times to old values.
    pub(crate) async fn evidence(
        &self,
        key: &Key,
        copied: &Metadata,
        primary: &mut Object,
        rules: CopyRules<'_>,
    ) -> Result<Option<Evidence>> {
        let is_older =
            primary.metadata.modified.zip(copied.modified).is_some_and(|(primary, copied)| primary < copied);
        if rules.supersedes(copied) && !is_older {
            return Ok(Some(Evidence::Superseded));
        }
        self.release_connection(key, primary).await?;
        if self.is_redundant(key, copied, &primary.metadata, rules).await? {
            return Ok(Some(Evidence::Redundant));
        }
        self.check_primary_is_intact(key, copied, Some(&primary.metadata), rules).await?;
        // In a contested replica, the newer value can be a write of the other owner.
        let accepts_older = rules.own_write.is_some() || rules.accepts_older || rules.gate.is_contested();
        Ok((!is_older || accepts_older).then_some(Evidence::Unproven))
    }

    /// Returns the evidence for replacing a `stored` value that lacks the attribute of a replicated
    /// value.
    ///
    /// Tools that copy files without attributes leave such values. So do other programs.
    ///
    /// # Errors
    /// Returns [`InvalidInput`](ErrorKind::InvalidInput) if the value differs from the one in the
    /// primary, and the rules forbid to replace it.
    pub(crate) async fn evidence_for_foreign(
        &self,
        key: &Key,
        stored: &Metadata,
        primary: Option<&mut Object>,
        rules: CopyRules<'_>,
    ) -> Result<Evidence> {
        let has_same_size = primary.as_ref().is_some_and(|primary| primary.metadata.size == stored.size);
        if let Some(primary) = primary {
            self.release_connection(key, primary).await?;
        }
        self.check_is_not_nested(key, rules).await?;
        self.check_has_no_other_owner(key).await?;
        if stored.attributes.is_empty()
            && (has_same_size && has_same_content(&*self.primary, &*self.store, key).await?
                || self.is_bare_tombstone(key, stored.size).await?)
        {
            return Ok(Evidence::Redundant);
        }
        // Even a refused command on the replica leaves the result of its test of the store.
        if rules.replaces_foreign || leasehold_formats::Record::StoreTest.matches(key) {
            return Ok(Evidence::Unproven);
        }
        let message = "the replica has a value that was not copied from the primary, and keeps it; if no other program uses \
                       the replica, run `leasehold mirror run --replace-foreign`";
        Err(Error::invalid_input(message).with_context("copy", key).with_store(&self.store))
    }

    /// Returns `true` if a value of this size in the replica is a tombstone without its attribute.
    pub(crate) async fn is_bare_tombstone(&self, key: &Key, size: u64) -> Result<bool> {
        if size != PLACEHOLDER_BYTES {
            return Ok(false);
        }
        let Some(object) = self.store.get(key, GetOptions::default()).await?.found() else {
            return Ok(false);
        };
        Ok(is_placeholder(&object.bytes().await?))
    }

    /// Checks that `key` is not in an underlying store of another combined store, whose prefix is
    /// inside of the replica.
    ///
    /// The replicated values of all mirrors have the same attribute, so a value does not show its
    /// owner.
    pub(crate) async fn check_is_not_nested(&self, key: &Key, rules: CopyRules<'_>) -> Result<()> {
        // The records below these folders are those of this mirror, and of the stores around it.
        let folders = key.match_indices('/').map(|(slash, _)| &key[..=slash]);
        for folder in folders.filter(|folder| !folder.trim_start_matches(FOLDER).is_empty()) {
            if rules.own_folders.is_some_and(|own| own.lock().contains(folder)) {
                continue;
            }
            let record =
                async { self.store.head(&Key::from_stored(format!("{folder}{FOLDER}composite"))?).await };
            let record = match record.await {
                // The key would be too long.
                Err(error) if error.kind() == ErrorKind::InvalidInput => None,
                record => record?,
            };
            if record.map(|record| self.read_stored(record)).transpose()? == Some(Stored::Foreign) {
                let message =
                    format!("{folder:?} contains another store, whose values are not changed; {MOVE_ADVICE}");
                return Err(Error::invalid_input(message).with_context("copy", key).with_store(&self.store));
            }
            if let Some(own) = rules.own_folders {
                own.lock().insert(folder.to_owned());
            }
        }
        Ok(())
    }

    /// Refuses the key of a repository or of a block store that uses the replica directly.
    async fn check_has_no_other_owner(&self, key: &Key) -> Result<()> {
        for (name, content) in [(snapshots::FOLDER, "snapshots"), (BLOCKS, "blocks of a log")] {
            let Some(start) = key.find(name).filter(|start| *start == 0 || key[..*start].ends_with('/'))
            else {
                continue;
            };
            let folder = &key[..start + name.len()];
            if !key.ends_with(SNAPSHOT_HISTORY)
                && self.link.primary.list(folder).stream().try_next().await?.is_none()
            {
                let message = format!("{folder:?} contains {content}, which are not changed; {MOVE_ADVICE}");
                return Err(Error::invalid_input(message).with_context("copy", key).with_store(&self.store));
            }
        }
        Ok(())
    }

    /// Returns `true` if the value in the replica equals the one in the primary, as after a
    /// restore. In a repair, also if it is damaged.
    async fn is_redundant(
        &self,
        key: &Key,
        copied: &Metadata,
        primary: &Metadata,
        rules: CopyRules<'_>,
    ) -> Result<bool> {
        let mut attributes = primary.attributes.clone();
        self.attributes.remove_from(&mut attributes);
        let can_be_equal = copied.size == primary.size && copied.attributes == attributes;
        if !can_be_equal && !rules.is_repair {
            return Ok(false);
        }
        let stored = match read_digest(&*self.store, key).await {
            Err(error) if error.kind() == ErrorKind::Corrupt && rules.is_repair => return Ok(true),
            stored => stored?,
        };
        let Some((_, stored)) = stored.filter(|_| can_be_equal) else { return Ok(false) };
        let current = read_digest(&*self.primary, key).await?;
        Ok(current.is_some_and(|(current, digest)| current.version == primary.version && digest == stored))
    }

    /// Returns `true` if `read` describes a value that had to be read again, and the primary has
    /// another one by now.
    pub(crate) async fn has_changed_while_waiting(&self, key: &Key, read: Option<&Metadata>) -> bool {
        let Some(read) = read.filter(|read| read.size > MAX_BUFFERED_BYTES) else { return false };
        self.primary
            .head(key)
            .await
            .is_ok_and(|primary| primary.is_none_or(|primary| primary.version != read.version))
    }

    /// Replaces the body by one that can wait. A server would close a connection that is not read.
    async fn release_connection(&self, key: &Key, object: &mut Object) -> Result<()> {
        let size = object.metadata.size;
        if size <= MAX_BUFFERED_BYTES {
            let body = std::mem::replace(&mut object.body, Body::from(""));
            object.body = body.receive(MAX_BUFFERED_BYTES).await?.into();
            return Ok(());
        }
        let (primary, key, version) = (self.primary.clone(), key.clone(), object.version().clone());
        let read_again = async move {
            match primary.get(&key, GetOptions::default()).await?.found() {
                Some(object) if *object.version() == version => Ok(object.body.into_stream()),
                _ => Err(Error::new(ErrorKind::Unavailable, "the value changed while it was copied; retry")),
            }
        };
        object.body = Body::from_stream(stream::once(read_again).try_flatten().boxed(), Some(size));
        Ok(())
    }
}
