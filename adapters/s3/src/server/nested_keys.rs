//! Finds the key that would hide a new one, or that the new one would hide.
//!
//! MinIO lists no key below `a/` while `a` is a key. SeaweedFS then loses `a`.

use std::{
    collections::{BTreeMap, HashMap, HashSet},
    sync::Arc,
    time::Duration,
};

use futures_util::future::{try_join, try_join_all};
use http::Method;
use leasehold_core::{Result, transfer::SharedStep};
use parking_lot::Mutex;

use super::{MEMORY, unless_denied};
use crate::{
    client::S3Client,
    error_response::ErrorClass,
    list::{MAX_PAGE_KEYS, first_page},
    request::{S3Request, SendError},
};

/// The largest number of folders that are remembered.
const MAX_FOLDERS: usize = 100_000;

/// The check of new keys for one client.
#[derive(Debug, Default)]
pub(super) struct NestedKeys {
    state: Arc<Mutex<State>>,
    listing: SharedStep,
}

#[derive(Debug, Default)]
struct State {
    memory: Memory,
    /// The writes of this client that are running, by their number.
    writes: BTreeMap<u64, Running>,
    next_number: u64,
}

/// What the client has seen since `start`. It is forgotten as a whole.
#[derive(Debug, Default)]
struct Memory {
    start: Duration,
    folders: HashMap<String, Folder>,
    page: Option<Page>,
}

#[derive(Debug, Default)]
struct Folder {
    /// The server has no key with this name.
    is_no_key: bool,
    head: SharedStep<Found>,
}

/// One page of the list of the store, which answers for many keys of a job.
#[derive(Debug)]
struct Page {
    after: String,
    /// The last name, or `None` if the list ends with this page.
    last: Option<String>,
    folders: HashSet<String>,
}

#[derive(Debug)]
struct Running {
    key: String,
    is_admitted: bool,
    /// A key that this client has admitted while it checked this one.
    in_the_way: Option<String>,
}

/// The response to a `HEAD`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Found {
    Nothing,
    Key,
    DeleteMarker,
}

/// A running write. Until it is dropped, this client admits no key above or below its key.
#[derive(Debug)]
pub(super) struct Claim {
    state: Arc<Mutex<State>>,
    number: u64,
}

impl NestedKeys {
    /// Returns the claim for a write of `key`, or the key that is in its way.
    ///
    /// `named` is the start of `key` that needs the check. `prefix` is that of the store.
    pub(super) async fn check(
        &self,
        client: &Arc<S3Client>,
        prefix: &str,
        (key, named): (&str, &str),
        is_of_job: bool,
    ) -> Result<Result<Claim, String>> {
        let (claim, unknown) = self.start(key, named, client.environment.clock.monotonic());
        // A caller can have permissions only for the prefix.
        let above = unknown.iter().map(|folder| async move {
            let found = self.head_folder(client, folder).await.map(Some);
            if folder.len() < prefix.len() { unless_denied(found) } else { found }
        });
        let below = async {
            let is_free = named != key || is_of_job && self.is_no_folder(client, prefix, key).await?;
            if is_free { Ok(None) } else { key_below(client, key).await }
        };
        let (above, below) = try_join(try_join_all(above), below).await?;
        let above = unknown.iter().zip(above).find(|(_, found)| found.is_some_and(|it| it != Found::Nothing));
        let in_the_way = above.map(|(folder, _)| (*folder).to_owned()).or(below);
        match in_the_way.or_else(|| claim.admit(&unknown)) {
            Some(other) if head(client, key).await? != Found::Key => Ok(Err(other)),
            _ => Ok(Ok(claim)),
        }
    }

    /// Registers a write. Also returns the folders of `named` that can be keys.
    fn start<'a>(&self, key: &str, named: &'a str, now: Duration) -> (Claim, Vec<&'a str>) {
        let mut state = self.state.lock();
        if now >= state.memory.start + MEMORY || state.memory.folders.len() > MAX_FOLDERS {
            state.memory = Memory { start: now, ..Memory::default() };
        }
        let in_the_way = state.writes.values().find(|it| it.is_admitted && are_nested(&it.key, key));
        let running = Running {
            key: key.to_owned(),
            is_admitted: false,
            in_the_way: in_the_way.map(|it| it.key.clone()),
        };
        state.next_number += 1;
        let number = state.next_number;
        state.writes.insert(number, running);
        let is_unknown = |folder: &&str| !state.memory.folders.get(*folder).is_some_and(|it| it.is_no_key);
        (Claim { state: self.state.clone(), number }, folders(named).filter(is_unknown).collect())
    }

    fn head_folder(&self, client: &Arc<S3Client>, folder: &str) -> impl Future<Output = Result<Found>> {
        let (client, name) = (client.clone(), folder.to_owned());
        let mut state = self.state.lock();
        let step = &state.memory.folders.entry(name.clone()).or_default().head;
        step.join_or_run(async move { head(&client, &name).await })
    }

    /// Returns `true` if a page of the list shows that no key is below `key`.
    ///
    /// Jobs write in the order of their keys, so the page only moves forward.
    async fn is_no_folder(&self, client: &Arc<S3Client>, prefix: &str, key: &str) -> Result<bool> {
        // The first page, and one that starts at the key. Other calls can have requested either.
        for attempt in 0.. {
            let (start, after) = {
                let memory = &self.state.lock().memory;
                match &memory.page {
                    _ if attempt > 2 || memory.folders.contains_key(key) => break,
                    None => (memory.start, None),
                    Some(page) if *key < *page.after => break,
                    Some(page) if page.last.as_ref().is_some_and(|last| *last < format!("{key}0")) => {
                        (memory.start, Some(key.to_owned()))
                    }
                    Some(page) => return Ok(!page.folders.contains(key)),
                }
            };
            let (client, prefix, state) = (client.clone(), prefix.to_owned(), self.state.clone());
            let list = async move {
                let (names, is_last) = first_page(&client, &prefix, after.as_deref(), MAX_PAGE_KEYS).await?;
                let last = names.iter().map(|(name, _)| name.clone()).max().unwrap_or_default();
                let folders = names.iter().flat_map(|(name, _)| folders(name)).map(str::to_owned).collect();
                let memory = &mut state.lock().memory;
                if memory.start == start {
                    memory.page = Some(Page {
                        after: after.unwrap_or_default(),
                        last: (!is_last).then_some(last),
                        folders,
                    });
                }
                Ok(())
            };
            self.listing.join_or_run(list).await?;
        }
        Ok(false)
    }
}

impl Claim {
    /// Admits the write, or returns the key of another write of this client that is in its way.
    fn admit(&self, checked_folders: &[&str]) -> Option<String> {
        let mut state = self.state.lock();
        let own = state.writes.get_mut(&self.number)?;
        if own.in_the_way.is_some() {
            return own.in_the_way.clone();
        }
        own.is_admitted = true;
        let key = own.key.clone();
        for other in state.writes.values_mut().filter(|it| are_nested(&it.key, &key)) {
            other.in_the_way = Some(key.clone());
        }
        state.memory.folders.remove(&key);
        for folder in checked_folders {
            state.memory.folders.entry((*folder).to_owned()).or_default().is_no_key = true;
        }
        None
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        let mut state = self.state.lock();
        let Some(write) = state.writes.remove(&self.number) else { return };
        // A page that was read during the write can lack its key.
        for folder in folders(&write.key) {
            state.memory.folders.entry(folder.to_owned()).or_default();
        }
    }
}

/// Returns the names of the folders of `key`.
fn folders(key: &str) -> impl Iterator<Item = &str> {
    key.match_indices('/').map(|(end, _)| &key[..end]).filter(|it| !it.is_empty() && !it.ends_with('/'))
}

fn are_nested(a: &str, b: &str) -> bool {
    let is_below = |a: &str, b| a.strip_prefix(b).is_some_and(|rest| rest.len() > 1 && rest.starts_with('/'));
    is_below(a, b) || is_below(b, a)
}

async fn head(client: &S3Client, key: &str) -> Result<Found> {
    match client.send_idempotent(&S3Request::new(Method::HEAD, Some(key)), 0).await {
        Ok(_) => Ok(Found::Key),
        Err(SendError::Rejected(response)) if response.is_delete_marker => Ok(Found::DeleteMarker),
        Err(error) if error.class() == Some(ErrorClass::NoSuchKey) => Ok(Found::Nothing),
        Err(error) => Err(client.to_error(error)),
    }
}

async fn key_below(client: &S3Client, key: &str) -> Result<Option<String>> {
    let marker = format!("{key}/");
    let (names, _) = first_page(client, &marker, None, 2).await?;
    Ok(names.into_iter().map(|(name, _)| name).find(|name| *name != marker))
}
