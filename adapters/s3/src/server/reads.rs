//! Keeps reads right on a server that has not been tested. They never write.

use std::future::ready;

use futures_util::{TryStreamExt, future::join};
use leasehold_core::{
    Error, Key, ListOptions, Prefix, Result,
    safety::{Record, is_job_key},
};

use super::{findings::Spelling, unless_denied};
use crate::{list, store::S3};

impl S3 {
    /// Runs a read of `key`, and checks that the server has not responded for another key, as
    /// SeaweedFS does with `a/b` for `a//b`.
    pub(crate) async fn read_exactly<T>(
        &self,
        key: &Key,
        read: impl Future<Output = Result<T>>,
        missing: T,
        is_missing: fn(&T) -> bool,
    ) -> Result<T> {
        let Some(server) = &self.client.server else { return read.await };
        // A process reads the role of a store before its first write, which needs the findings.
        let is_role = Record::Role.matches(key);
        let result =
            if is_role { join(read, Box::pin(server.saved(&self.client))).await.0 } else { read.await }?;
        if is_missing(&result) {
            return Ok(result);
        }
        let Some(spelling) = self.doubtful_spelling(key).await? else { return Ok(result) };
        match unless_denied(Box::pin(self.is_listed(key)).await.map(Some))? {
            None | Some(true) => Ok(result),
            // The server has responded for a folder.
            Some(false) if spelling == Spelling::FinalSlash => Ok(missing),
            // The value can also have been written under this key, so it is not missing.
            Some(false) => Err(Error::invalid_input(format!(
                "the server does not keep {}, and has taken this one for another; use the key as a list shows it",
                spelling.description()
            ))),
        }
    }

    /// Returns a spelling of `key` of which it is not known that the server keeps it.
    pub(crate) async fn doubtful_spelling(&self, key: &Key) -> Result<Option<Spelling>> {
        let mut spellings = Spelling::of(key, false).peekable();
        // The key of a cold value has a random id, so no other value can be taken for it.
        let server = self.client.server.as_ref().filter(|_| spellings.peek().is_some() && !is_job_key(key));
        let Some(server) = server else { return Ok(None) };
        let keys = Box::pin(server.saved(&self.client)).await?.keys;
        Ok(spellings.find(|it| keys.is_none_or(|keys| keys.alters[*it as usize])))
    }

    /// Returns `true` if the server lists a key that equals `key` up to its first odd segment.
    async fn is_listed(&self, key: &Key) -> Result<bool> {
        // Such servers also resolve the parameters of a list, and return them as they were sent.
        let is_plain = |prefix: &&str| Spelling::of(prefix, true).all(|it| it == Spelling::FolderMarker);
        let prefix = key.rmatch_indices('/').map(|(end, _)| &key[..=end]).find(is_plain).unwrap_or_default();
        let start = key[prefix.len()..].find('/').map_or(key.as_str(), |end| &key[..=prefix.len() + end]);
        let mut options = ListOptions::prefix(Prefix::new(prefix)?);
        options.start_after = list::name_before(start).and_then(|name| Key::new(name).ok());
        let mut entries = list::list(self, options).try_skip_while(|entry| ready(Ok(*entry.key < *start)));
        let first = entries.try_next().await?;
        Ok(first.is_some_and(|it| it.key == *key || start != prefix && it.key.starts_with(start)))
    }
}
