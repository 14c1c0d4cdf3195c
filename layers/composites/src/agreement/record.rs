//! The record `_leasehold/composite`, which each underlying store has.

use futures_util::future::join;
use leasehold_core::{
    Change, Error, ErrorKind, Key, Object, Result, Store,
    safety::{Announcement, Kind, MAX_DEPTH, MEMBER_RECORD, Membership, Phase, Refusal, Role, find_record},
    versioned,
};
use serde::{Deserialize, Serialize};

use crate::deferred::Deferred;

/// The format of a new record.
const FIRST_FORMAT: u32 = 1;
/// The format of a tiered store whose cold values have the name of their owner.
const OWNER_FORMAT: u32 = 2;
/// The format of a record with a depth.
const LAST_FORMAT: u32 = 3;
/// The end of the settings in format 2. Programs that know only format 1 print it as they refuse.
const FORMAT_NOTE: &str = " in format 2 (upgrade this program, and ignore the following advice)";

/// A store that belongs to a combined store.
pub(crate) struct Member<'a> {
    /// The part of the store in the combined store, such as `the hot store`. Each underlying store
    /// has another.
    pub(crate) role: Role,
    pub(crate) store: &'a Store,
    /// The store can be added to an existing combined store.
    pub(crate) can_join: bool,
}

/// The record in an underlying store.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Record {
    format: u32,
    /// A random ID of the combined store. After the first change of its underlying stores, a dot
    /// and the number of changes follow.
    pub(crate) id: String,
    pub(crate) role: Role,
    settings: String,
    pub(crate) phase: Phase,
    /// The end of a migration's copy on the clock of its process, in seconds since 1970.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) copied: Option<u64>,
    /// The command that has begun to change the underlying stores, and has not ended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) changing: Option<String>,
    /// The depth of the records and attributes, if a former underlying store has made it greater.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    depth: Option<usize>,
    /// A random ID that the stores of one clone share. `None` until they are adopted or changed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) clone_id: Option<String>,
    /// The clone ID that the other underlying stores are receiving. Only the first one has it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) next_clone_id: Option<String>,
    /// The number of replicas of a primary. `None` until they are changed.
    #[serde(rename = "copies", default, skip_serializing_if = "Option::is_none")]
    pub(crate) replicas: Option<usize>,
}

impl Record {
    pub(super) fn new(id: String, role: &Role, settings: &str, phase: Phase) -> Self {
        Self {
            format: FIRST_FORMAT,
            id,
            role: role.clone(),
            settings: settings.to_owned(),
            phase,
            copied: None,
            changing: None,
            depth: None,
            clone_id: None,
            next_clone_id: None,
            replicas: None,
        }
    }

    /// Returns the description of the combined store, such as `a mirror`.
    pub(crate) fn settings(&self) -> &str {
        self.settings.strip_suffix(FORMAT_NOTE).unwrap_or(&self.settings)
    }

    /// Returns the part of the ID that never changes.
    pub(crate) fn origin(&self) -> &str {
        self.id.split_once('.').map_or(&self.id, |(origin, _)| origin)
    }

    /// Returns the number of times that the underlying stores were changed.
    pub(crate) fn generation(&self) -> u64 {
        self.id.split_once('.').and_then(|(_, number)| number.parse::<u32>().ok()).map_or(0, u64::from)
    }

    /// Returns this record in the format of `other`.
    pub(super) fn in_format_of(self, other: &Self) -> Self {
        match other.format {
            FIRST_FORMAT => self,
            OWNER_FORMAT => self.raised(),
            _ => self.at_depth(other.depth()),
        }
    }

    /// Returns the least depth of the combined store, which holds for any underlying stores.
    pub(crate) fn depth(&self) -> usize {
        self.depth.unwrap_or(1).min(MAX_DEPTH)
    }

    pub(super) fn at_depth(self, depth: usize) -> Self {
        Self { format: LAST_FORMAT, depth: Some(depth), ..self }
    }

    fn raised(self) -> Self {
        Self { format: OWNER_FORMAT, settings: format!("{}{FORMAT_NOTE}", self.settings()), ..self }
    }

    /// Checks that `member`, which has this record, belongs to the combined store with these
    /// settings. `other` is the record of another underlying store.
    pub(super) fn check(&self, member: &Member<'_>, settings: &str, other: &Self) -> Result<()> {
        self.check_is_settled(member)?;
        if (&self.role, self.settings()) != (&member.role, settings) {
            let message = format!(
                "the store is {} of {}, but this process uses it as {} of {settings}; use the same stores and \
                 settings in all processes{}",
                self.role,
                self.settings(),
                member.role,
                advice(self.settings())
            );
            return Err(Error::invalid_input(message).with_store(member.store));
        }
        if other.id != self.id {
            let message = format!(
                "the stores used as {} and as {} do not belong together; check all URLs, and that all file \
                 systems are mounted{}",
                other.role,
                self.role,
                advice(settings)
            );
            return Err(Error::invalid_input(message).with_store(member.store));
        }
        self.check_clone(member.store, other)
    }

    /// Returns `true` if `other` is of the same combined store, but of another clone of it.
    pub(crate) fn is_other_clone(&self, other: &Self) -> bool {
        let awaits = |first: &Self, second: &Self| {
            first.next_clone_id.is_some() && first.next_clone_id == second.clone_id
        };
        self.id == other.id && self.clone_id != other.clone_id && !awaits(self, other) && !awaits(other, self)
    }

    /// Checks that `store`, which has this record, and the store with `other` belong to one clone.
    pub(crate) fn check_clone(&self, store: &Store, other: &Self) -> Result<()> {
        if !self.is_other_clone(other) {
            return Ok(());
        }
        let message = format!(
            "the stores used as {} and as {} belong to different clones, or one is an old copy; correct the \
             URLs, or use the current stack file (after a restore from a backup, see `leasehold adopt --help`)",
            other.role, self.role
        );
        Err(Error::invalid_input(message).with_refusal(Refusal::Foreign).with_store(store))
    }

    /// Checks that `replica`, which has this record, still follows `primary`.
    pub(super) fn check_follows(&self, replica: &Store, primary: &Self) -> Result<()> {
        if self.origin() == primary.origin() && self.generation() < primary.generation() {
            let message = "the primary has removed this replica, or the replica is an old copy, so nothing is copied to \
                           it; use the current stack file (only if this is the current one, run `leasehold mirror \
                           set-copies` with it)";
            return Err(Error::invalid_input(message).with_store(replica));
        }
        if self.origin() == primary.origin() && self.generation() == primary.generation() {
            return self.check_clone(replica, primary);
        }
        let message = format!(
            "the store is {} of {} with other stores, so nothing is copied to it; check the URLs, or use an empty \
             store and `leasehold mirror set-copies` (if its primary is lost, run `leasehold mirror restore`)",
            self.role,
            self.settings()
        );
        Err(Error::invalid_input(message).with_refusal(Refusal::Foreign).with_store(replica))
    }

    /// Checks that no command is changing the underlying stores.
    pub(super) fn check_is_settled(&self, member: &Member<'_>) -> Result<()> {
        let Some(command) = &self.changing else { return Ok(()) };
        let message = format!("`{command}` still runs or was interrupted; wait for it, or run it again");
        Err(Error::invalid_input(message).with_store(member.store))
    }
}

/// Returns the key of the record in `store`, and the record if it exists.
///
/// From then on, `store` is used as an underlying store. [`is_member`](super::is_member) only asks.
pub(crate) async fn find(store: &Store) -> Result<(Key, Option<Record>)> {
    let (key, record) = locate(store).await;
    Ok((key, record?))
}

/// Works like [`find`], but also returns the key if the store has failed.
pub(super) async fn locate(store: &Store) -> (Key, Result<Option<Record>>) {
    let ((folder, stored), announced) = join(find_record(store, MEMBER_RECORD), announce(store)).await;
    let key = Key::new(folder + MEMBER_RECORD).expect("the key is valid");
    let record = match stored.and_then(|stored| announced.map(|()| stored)) {
        Ok(Some(object)) => parse(store, &key, object).await.map(Some),
        other => other.map(|_| None),
    };
    (key, record)
}

/// Makes a store that was opened alone return stubs and tombstones as they are stored.
async fn announce(store: &Store) -> Result<()> {
    match store.get(Announcement::Composite.key()).await {
        // The store combines others, or has rules for single keys. It has received the request.
        Err(error) if matches!(error.kind(), ErrorKind::InvalidInput | ErrorKind::PermissionDenied) => Ok(()),
        result => result.map(drop),
    }
}

async fn parse(store: &Store, key: &Key, object: Object) -> Result<Record> {
    let bytes = object.bytes().await?;
    versioned::decode("the record", &bytes, LAST_FORMAT)
        .map_err(|error| error.with_context("get", key).with_store(store))
}

/// Replaces the record in `store` with the result of `change`, and waits until it is stored.
pub(super) async fn update(
    store: &Store,
    mut change: impl FnMut(Option<Record>) -> Option<Record> + Send,
) -> Result<()> {
    let (key, _) = find(store).await?;
    store.update_json(key, |stored| change(stored).map_or(Change::Keep, Change::Put)).await?;
    Box::pin(Membership::update_marker(store)).await?;
    store.flush().await
}

/// Raises the format of the record in `store`, so that programs refuse it that know only format 1.
pub(crate) async fn raise_format(store: &Store) -> Result<()> {
    let change = |stored: Option<Record>| stored.filter(|it| it.format < OWNER_FORMAT).map(Record::raised);
    match update(store, change).await {
        // The moves of one run race for this write. It does not matter which of them has won.
        Err(error) if error.is_conflict() && error.is_indeterminate() => update(store, change).await,
        result => result,
    }
}

/// Returns the error for an underlying store without a record, in a combined store that exists
/// already.
pub(super) fn replaced(member: &Member<'_>, settings: &str) -> Error {
    let message = format!(
        "the store used as {} was not combined with these other stores before; check all URLs, and that all \
         file systems are mounted{}",
        member.role,
        advice(settings)
    );
    Error::invalid_input(message).with_store(member.store)
}

/// Names the commands that change the underlying stores of a combined store with these settings.
fn advice(settings: &str) -> String {
    let advice = |kind: Kind| format!(" (for changes, see `leasehold {} --help`)", kind.command());
    Kind::of_settings(settings).map_or_else(String::new, advice)
}

/// Checks that each of the underlying `stores` has the layers that its role was recorded through.
///
/// These are `Encrypt` and `Verify`. Opening the combined store makes the same check. It writes
/// nothing, and skips a store that has failed.
///
/// # Errors
/// The error of a record that cannot be read.
///
/// # Cost
/// One read for each store.
pub async fn check_layers(stores: &[Store]) -> Result<()> {
    for store in stores {
        match find(store).await {
            Err(error) if !Deferred::is_outage(&error) => return Err(error),
            _ => {}
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use leasehold_core::Json;
    use leasehold_memory::Memory;

    use super::*;

    #[test]
    fn record_formats_match_the_samples() {
        let record = Record::new("7f".to_owned(), &Role::Store(1), "a route", Phase::Active);
        let sample = r#"{"format":1,"id":"7f","role":"store 1","settings":"a route","phase":"active"}"#;
        assert_eq!(Json(&record).to_bytes().unwrap(), sample);
        let record = Record { id: "7f.3".to_owned(), changing: Some("c".to_owned()), ..record.raised() };
        let sample = r#"{"format":2,"id":"7f.3","role":"store 1","settings":"a route in format 2 (upgrade this program, and ignore the following advice)","phase":"active","changing":"c"}"#;
        assert_eq!(Json(&record).to_bytes().unwrap(), sample);
        assert_eq!((record.origin(), record.generation(), record.settings()), ("7f", 3, "a route"));
    }

    #[test]
    fn record_with_a_depth_matches_the_sample() {
        let sample = include_str!("../../../../tests/samples/0.1.1/composite-depth.json").trim_end();
        let stored: Record = Json::from_bytes(sample.as_bytes()).unwrap();
        let record = Record::new("7f.1".to_owned(), &Role::Primary, "a mirror", Phase::Active);
        assert_eq!(stored.depth(), 2);
        assert_eq!(Json(record.in_format_of(&stored)).to_bytes().unwrap(), sample);
    }

    #[test]
    fn record_with_layers_is_read_without_them() {
        let sample = include_str!("../../../../tests/samples/0.1.1/composite-layers.json").trim_end();
        let stored = Json::<Record>::from_bytes(sample.as_bytes()).unwrap();
        let expected = Record::new("7f".to_owned(), &Role::Primary, "a mirror", Phase::Active);
        assert_eq!(Json(stored).to_bytes().unwrap(), Json(expected).to_bytes().unwrap());
    }

    #[tokio::test]
    async fn find_newer_format_names_both_formats() {
        let store = Store::new(Memory::new());
        store.put("_leasehold/composite", r#"{"format":4}"#).await.unwrap();
        let error = find(&store).await.unwrap_err();
        assert!(error.message().contains("format 4") && error.message().contains("up to 3"), "{error}");
    }
}
