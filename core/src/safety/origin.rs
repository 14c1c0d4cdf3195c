//! The records that show whether a store was copied.

use std::time::SystemTime;

use super::{Frame, InternalFolder, grace::fnv1a, store_id::ENCODED};
use crate::{Attributes, Bytes, Capability, Error, ErrorKind, Metadata, Precondition, Result, Store};

/// The name of the value whose version is recorded.
const WITNESS: &str = "origin";
/// The name of the record with that version.
const VERSION: &str = "origin-version";
/// The name of a record that only release 0.1.1 has written.
const NAMES: &str = "origin-names";
/// The start of the name of an empty value. The rest is a hash that identifies the witness.
const STAMP: &str = "origin-stamp-";
/// The attribute of the version record with the inode of a store that is a file or a directory.
const INODE: &str = "inode";
/// The attribute of that record with the birth time of such a store, in nanoseconds since 1970.
const BORN: &str = "born";
/// The attributes of that record with the ids of a database.
const CLUSTER: &str = "cluster";
const TABLE: &str = "table";
/// The attribute of that record with a hash of the name of the store.
const PLACE: &str = "place";
/// The attribute of that record with the time of the witness in a bucket, in seconds since 1970.
const WRITTEN: &str = "written";
/// The recorded version while the witness is rewritten. It matches all versions.
const ANY_VERSION: &str = "any version";
/// The length of the text that an adoption writes into the witness.
const TOKEN_BYTES: u64 = 32;

/// The records in one folder that distinguish a store from its clones.
///
/// A clone has the same content as its original. But in a directory, and wherever values are copied
/// one by one, a copied value has another version. So the store has one value that never changes,
/// the witness, and another one with its version. Database files, dumps and hard links keep their
/// versions. So that record also has the inode and the birth time of the file or directory, or the
/// ids of the database. A copied bucket lacks these attributes, or has another URL and another time
/// of the witness. Above `Encrypt` or `Verify`, the name of a third value has the version, the
/// inode and that time, for readers without that layer.
///
/// Any other clone that keeps versions looks like the original. Examples are an image of a disk,
/// and a physical copy of a database server.
#[derive(Clone, Debug)]
pub struct Origin {
    store: Store,
    folder: String,
}

/// The result of a comparison of the two records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Descent {
    /// The store has no record, so it becomes the original at its first use.
    Unrecorded,
    /// The token is random after an adoption, and empty before the first one.
    Original { token: String },
    /// A derived store was not copied, but has received the values of a clone or of a backup.
    Clone { is_derived: bool },
}

pub(super) const CLONED: Descent = Descent::Clone { is_derived: false };
pub(super) const DERIVED: Descent = Descent::Clone { is_derived: true };

impl Origin {
    /// Returns the records whose keys start with `folder`.
    pub fn new(store: &Store, folder: impl Into<String>) -> Self {
        Self { store: store.clone(), folder: folder.into() }
    }

    /// Returns the folder of `key` if it is one of the records, and `None` for any other key.
    ///
    /// Work that rewrites or moves these keys makes the store a clone. If it was the original
    /// before, the work must call [`record`](Self::record) afterwards.
    pub fn folder_of(key: &str) -> Option<&str> {
        let (folder, name) = key.split_at(key.rfind('/')? + 1);
        let is_stamp = folder.ends_with(ENCODED) && name.starts_with(STAMP);
        ((is_stamp || matches!(name, WITNESS | VERSION | NAMES)) && InternalFolder::of(key).is_some())
            .then_some(folder)
    }

    /// Returns `true` if `key` is the record with the version. Without it, a store is no clone.
    pub fn is_record(key: &str) -> bool {
        key.ends_with(VERSION) && Self::folder_of(key).is_some()
    }

    /// Returns `true` if `key` is the value whose version is recorded.
    pub fn is_witness(key: &str) -> bool {
        key.ends_with(WITNESS) && Self::folder_of(key).is_some()
    }

    /// Returns `true` if the store was copied after the records were written.
    ///
    /// # Errors
    /// The error of the store.
    pub async fn is_clone(&self) -> Result<bool> {
        match self.read().await? {
            // A reader without the layer cannot decode the record, but finds the stamp by its name.
            CLONED if self.has_stamps() => {
                let Some(witness) = self.store.head(self.key(WITNESS)).await? else { return Ok(true) };
                let record = self.store.head(self.key(VERSION)).await?;
                Ok(record.is_some_and(|record| self.is_another_file(&record.attributes))
                    || self.store.head(self.stamp_of_any_version()).await?.is_none()
                        && self.store.head(self.stamp(&witness)).await?.is_none())
            }
            descent => Ok(matches!(descent, Descent::Clone { .. })),
        }
    }

    /// Records that the store is the original, also if it is a clone.
    ///
    /// # Errors
    /// The error of the store.
    pub async fn record(&self) -> Result<()> {
        let (version, location) = self.describe().await?;
        self.put_record(version.into(), location, Precondition::None).await?;
        if self.has_stamps() {
            self.store.delete(self.stamp_of_any_version()).await?;
        }
        Ok(())
    }

    /// Lets the original accept a rewritten witness until the next [`record`](Self::record).
    ///
    /// Meanwhile, only a copied file, directory or database is recognised as a clone.
    ///
    /// # Errors
    /// The error of the store.
    pub async fn suspend(&self) -> Result<()> {
        let Some(record) = self.store.head(self.key(VERSION)).await? else { return Ok(()) };
        if self.has_stamps() {
            self.store.put(self.stamp_of_any_version(), Bytes::new()).await?;
        }
        self.put_record(ANY_VERSION.into(), record.attributes, Precondition::None).await
    }

    /// Returns `true` if the original [is suspended](Self::suspend).
    ///
    /// # Errors
    /// The error of the store.
    pub async fn is_suspended(&self) -> Result<bool> {
        let Some(record) = self.store.get(self.key(VERSION)).await? else { return Ok(false) };
        Ok(record.bytes().await? == ANY_VERSION)
    }

    /// Makes the store count as a clone until the next [`record`](Self::record).
    ///
    /// # Errors
    /// The error of the store.
    pub async fn revoke(&self) -> Result<()> {
        self.store.delete(self.key(WITNESS)).await?;
        self.store.flush().await
    }

    /// Makes the store count as a derived clone until the next [`record`](Self::record).
    pub(super) async fn derive(&self) -> Result<()> {
        // A real version is never empty, so this record cannot match a witness.
        self.put_record(Bytes::new(), Attributes::new(), Precondition::None).await
    }

    /// Returns `true` if the store [is derived](Self::derive), also through other layers.
    pub(super) async fn is_derived(&self) -> Result<bool> {
        Ok(self.store.list(self.key(VERSION)).await?.iter().any(|record| record.metadata.size == 0))
    }

    /// Deletes the record with the version, so that the store counts as unrecorded.
    pub(super) async fn forget(&self) -> Result<()> {
        self.store.delete(self.key(VERSION)).await
    }

    async fn put_record(
        &self,
        content: Bytes,
        attributes: Attributes,
        condition: Precondition,
    ) -> Result<()> {
        let put = || self.store.put(self.key(VERSION), content.clone()).precondition(condition.clone());
        match put().attributes(attributes).await {
            // `Atomic` accepts attributes for this key, but a store above or below it may not. Such
            // a store still needs the version.
            Err(error) if error.kind() == ErrorKind::Unsupported(Capability::Attributes) => put().await?,
            written => written?,
        };
        self.store.flush().await
    }

    pub(super) async fn read(&self) -> Result<Descent> {
        let Some(recorded) = self.store.get(self.key(VERSION)).await? else { return Ok(Descent::Unrecorded) };
        let Metadata { attributes: location, version, .. } = recorded.metadata.clone();
        if self.is_another_file(&location) {
            return Ok(CLONED);
        }
        let recorded = recorded.bytes().await?;
        if recorded.is_empty() {
            return Ok(DERIVED);
        }
        // The record was written through the layers of a server, which this handle lacks. Comparing
        // the encoded bytes would make the original look like a clone.
        if !self.has_stamps() && Frame::of(&recorded).is_some_and(Frame::changes_records) {
            return Ok(Descent::Unrecorded);
        }
        let witness = self.store.get(self.key(WITNESS)).await?;
        let Some(witness) = witness else { return Ok(CLONED) };
        if recorded != witness.version().as_str() && recorded != ANY_VERSION {
            // The witness may have been rewritten between the two reads.
            let is_unchanged =
                self.store.head(self.key(VERSION)).await?.is_some_and(|it| it.version == version);
            return if is_unchanged { Ok(CLONED) } else { Box::pin(self.read()).await };
        }
        let time = self.time_in_bucket(&witness.metadata);
        if time.is_some() && location.is_empty() && self.store.capabilities().supports(Capability::Attributes)
        {
            return Ok(CLONED);
        }
        // One bucket can have several URLs, so the name alone proves nothing.
        let times = location.get(WRITTEN).zip(time);
        if times.is_some_and(|(recorded, own)| recorded != own)
            && location.get(PLACE).is_some_and(|place| place != self.place())
        {
            return Ok(CLONED);
        }
        let token = if witness.metadata.size == TOKEN_BYTES { witness.text().await? } else { String::new() };
        Ok(Descent::Original { token })
    }

    /// Works like [`record`](Self::record), but leaves existing records as they are.
    pub(super) async fn record_if_absent(&self) -> Result<()> {
        let (version, location) = self.describe().await?;
        match self.put_record(version.into(), location, Precondition::Absent).await {
            Err(error) if error.is_conflict() => self.store.flush().await,
            written => written,
        }
    }

    /// Adds the ids of the database to the record of an original, if it lacks them.
    ///
    /// Release 0.2.0 records none, and a user can lack the permission to read one.
    pub(super) async fn add_database_ids(&self) -> Result<()> {
        if self.store.capabilities().database_ids() == [None; 2] {
            return Ok(());
        }
        let Some(record) = self.store.get(self.key(VERSION)).await? else { return Ok(()) };
        let Metadata { attributes: recorded, version, .. } = record.metadata.clone();
        let location = self.location(&record.metadata);
        let is_new = |name| location.get(name).is_some() && recorded.get(name).is_none();
        if self.is_another_file(&recorded) || !is_new(CLUSTER) && !is_new(TABLE) {
            return Ok(());
        }
        match self.put_record(record.bytes().await?, location, Precondition::Matches(version)).await {
            Err(error) if error.is_conflict() => Ok(()),
            written => written,
        }
    }

    /// Works like [`record`](Self::record), with a new token that no other clone has.
    pub(super) async fn renew(&self) -> Result<()> {
        if self.has_stamps() {
            for stamp in self.store.list(self.key(STAMP)).await? {
                self.store.delete(stamp.key).await?;
            }
        }
        self.store.put(self.key(WITNESS), self.store.environment().random_id()).await?;
        self.record().await
    }

    fn place(&self) -> String {
        format!("{:032x}", fnv1a(self.store.to_string().as_bytes()))
    }

    /// Returns the attributes that identify the file, directory or database, if they are known.
    fn file(&self) -> [Option<(&'static str, String)>; 4] {
        let capabilities = self.store.capabilities();
        let [cluster, table] = capabilities.database_ids();
        [(INODE, capabilities.inode()), (BORN, capabilities.birth_time()), (CLUSTER, cluster), (TABLE, table)]
            .map(|(name, number)| Some((name, number?.to_string())))
    }

    fn is_another_file(&self, location: &Attributes) -> bool {
        self.file().into_iter().flatten().any(|(name, own)| location.get(name).is_some_and(|it| it != own))
    }

    /// Returns the attributes that say where the original is, if the store can hold them.
    fn location(&self, witness: &Metadata) -> Attributes {
        let (capabilities, mut attributes) = (self.store.capabilities(), Attributes::new());
        let written = self.time_in_bucket(witness).map(|time| (WRITTEN, time));
        for (name, value) in self.file().into_iter().flatten().chain(written).chain([(PLACE, self.place())]) {
            attributes.insert(name, &value).expect("the values are short numbers");
        }
        let is_accepted = (capabilities.supports(Capability::Attributes)
            || capabilities.encoding().has(Frame::Atomic))
            && attributes.bytes() <= capabilities.limits().max_attributes_bytes;
        if is_accepted { attributes } else { Attributes::new() }
    }

    /// Returns the time of the witness, if the store is a single bucket.
    fn time_in_bucket(&self, witness: &Metadata) -> Option<String> {
        // A combined store can move the witness, and the new time would make it look like a clone.
        // Its name has spaces. Stored stamps depend on this exact test, so it must not change.
        let is_bucket = !self.store.capabilities().supports(Capability::UniqueVersions)
            && !self.store.to_string().contains(' ');
        let time = witness.modified.filter(|_| is_bucket)?.duration_since(SystemTime::UNIX_EPOCH).ok()?;
        Some(time.as_secs().to_string())
    }

    /// Returns the content and the attributes of the record. Creates the witness if there is none.
    async fn describe(&self) -> Result<(String, Attributes)> {
        let key = self.key(WITNESS);
        if self.store.head(&key).await?.is_none()
            && let Err(error) = self.store.put(&key, Bytes::new()).if_absent().await
            && !error.is_conflict()
        {
            return Err(error);
        }
        // A layer that delays writes knows the stored version only after this.
        self.store.flush().await?;
        let deleted = || Error::conflict(format!("{key:?} was deleted while it was created; retry"));
        let witness = self.store.head(&key).await?.ok_or_else(deleted)?;
        if self.has_stamps() {
            self.store.put(self.stamp(&witness), Bytes::new()).await?;
        }
        Ok((witness.version.as_str().to_owned(), self.location(&witness)))
    }

    fn has_stamps(&self) -> bool {
        self.folder.ends_with(ENCODED)
    }

    /// Returns a key that changes if `witness` is copied.
    fn stamp(&self, witness: &Metadata) -> String {
        let inode = self.store.capabilities().inode();
        self.key(&stamp_name(witness.version.as_str(), inode, self.time_in_bucket(witness)))
    }

    fn stamp_of_any_version(&self) -> String {
        self.key(&stamp_name(ANY_VERSION, self.store.capabilities().inode(), None))
    }

    fn key(&self, name: &str) -> String {
        format!("{}{name}", self.folder)
    }
}

fn stamp_name(version: &str, inode: Option<u64>, time: Option<String>) -> String {
    let text = format!("{version} {} {}", inode.unwrap_or_default(), time.unwrap_or_default());
    format!("{STAMP}{:032x}", fnv1a(text.as_bytes()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn name_of_the_stamp_matches_the_sample() {
        let sample = include_str!("../../../tests/samples/0.1.1/origin-stamp.txt");
        assert_eq!(stamp_name("18fb2c6d41a07e53-2c0417", Some(2_884_611), None), sample.trim_end());
    }
}
