//! The samples of stored data, and inputs that replace one of their values.
//!
//! Such an input is a key, a line feed, and the value.

use std::{collections::BTreeMap, fs, process::Command, thread};

use leasehold::{Bytes, Key, Result, Store, fs::Fs};
use tempfile::TempDir;

use crate::simulation;

pub(crate) const DIRECTORY: &[u8] = include_bytes!("../../tests/samples/bc13b7e/directory.tar.gz");
pub(crate) const GROUP: &[u8] = include_bytes!("../../tests/samples/bc13b7e/group.tar.gz");
pub(crate) const LOG: &[u8] = include_bytes!("../../tests/samples/f6aee73/log.tar.gz");

/// The keys and values of a store.
#[derive(Clone)]
pub(crate) struct Sample(pub(crate) BTreeMap<Key, Bytes>);

impl Sample {
    /// Reads the store in the folder `name` of an archive. Keeps the keys that `is_kept` accepts.
    pub(crate) fn read(archive: &[u8], name: &str, is_kept: fn(&str) -> bool) -> Self {
        let directory = unpack(archive);
        let read = async {
            let store = Store::new(Fs::open(directory.path().join(name)).durable(false).await?);
            let mut values = BTreeMap::new();
            for entry in store.list("").all().await?.into_iter().filter(|entry| is_kept(&entry.key)) {
                let value = store.get(&entry.key).await?.expect("a listed key exists");
                values.insert(entry.key, value.bytes().await?);
            }
            Result::<_>::Ok(Self(values))
        };
        // The caller may be within a runtime, which cannot contain another one.
        let runtime = || tokio::runtime::Builder::new_current_thread().enable_all().build();
        let read = || runtime().expect("a runtime starts").block_on(read).expect("the sample is a store");
        thread::scope(|scope| scope.spawn(read).join().expect("the sample is readable"))
    }

    /// Returns an input for each value.
    pub(crate) fn inputs(&self) -> Vec<Vec<u8>> {
        self.0.iter().map(|(key, value)| [key.as_bytes(), b"\n", value].concat()).collect()
    }

    /// Returns the sample with `value` at `key`.
    pub(crate) fn with(&self, key: &Key, value: impl Into<Bytes>) -> Self {
        let mut changed = self.clone();
        changed.0.insert(key.clone(), value.into());
        changed
    }

    /// Copies the values to a new [`simulation::store`].
    pub(crate) async fn into_store(self) -> Store {
        let store = simulation::store();
        for (key, value) in self.0 {
            store.put(key, value).await.expect("a store in memory accepts each key");
        }
        store
    }
}

/// Splits an input at its first line feed. Returns `None` unless the first line is a key.
pub(crate) fn split(input: &[u8]) -> Option<(Key, Vec<u8>)> {
    let end = input.iter().position(|byte| *byte == b'\n')?;
    Some((Key::new(str::from_utf8(&input[..end]).ok()?).ok()?, input[end + 1..].to_vec()))
}

/// Unpacks an archive into a temporary directory.
pub(crate) fn unpack(archive: &[u8]) -> TempDir {
    let directory = TempDir::new().expect("the temporary directory is writable");
    fs::write(directory.path().join("archive"), archive).expect("the temporary directory is writable");
    let status =
        Command::new("tar").args(["-xzf", "archive", "--no-same-owner"]).current_dir(&directory).status();
    assert!(status.expect("tar is installed").success());
    directory
}
