//! The ids of the last writes of a value, stored in its metadata.
//!
//! After a lost response the adapter reads them back to find out whether its write was applied.

use http::{HeaderMap, HeaderName, HeaderValue};
use leasehold_core::{Environment, Precondition, Version};
use lru::LruCache;
use parking_lot::Mutex;

use crate::{headers, sign::push_hex};

/// The header that carries the ids, newest first and separated by commas.
///
/// It has no format number. Another format needs another header name.
pub(crate) const WRITES: HeaderName = HeaderName::from_static("x-amz-meta-leasehold-writes");

/// The largest number of ids in a value.
const MAX_WRITES: usize = 16;

/// The largest number of keys whose history a client remembers.
const MAX_KNOWN_KEYS: usize = 4_096;

/// A random id of one write.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct WriteId(String);

impl WriteId {
    pub(crate) fn random(environment: &Environment) -> Self {
        let mut text = String::with_capacity(22);
        push_hex(&mut text, &environment.random.next_u64().to_be_bytes());
        push_hex(&mut text, &environment.random.next_u64().to_be_bytes()[..3]);
        Self(text)
    }

    /// Returns a version for a write that was applied and then replaced, so that its ETag is
    /// unknown. No value ever has this version.
    pub(crate) fn replaced_version(&self) -> Version {
        Version::new(format!("replaced-{}", self.0))
    }
}

/// The last writes of a value, newest first.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct WriteHistory(Vec<String>);

impl WriteHistory {
    /// Reads the history from the headers of a response. It is empty if another program wrote the
    /// value.
    pub(crate) fn from_headers(headers: &HeaderMap) -> Self {
        Self::parse(text_of(headers))
    }

    fn parse(text: &str) -> Self {
        let ids = text.split(',').map(str::trim).filter(|id| !id.is_empty());
        Self(ids.take(MAX_WRITES).map(str::to_owned).collect())
    }

    pub(crate) fn contains(&self, id: &WriteId) -> bool {
        self.0.contains(&id.0)
    }

    /// Returns whether `id` is the newest write.
    pub(crate) fn newest_is(&self, id: &WriteId) -> bool {
        self.0.first() == Some(&id.0)
    }

    /// Returns whether the history contains every write after `earlier`.
    ///
    /// Returns `false` if `earlier` is empty, because then its end cannot be found.
    pub(crate) fn is_complete_since(&self, earlier: &Self) -> bool {
        earlier.0.first().is_some_and(|newest| self.0.contains(newest))
    }

    /// Returns the header for a value that the write `id` replaces.
    pub(crate) fn header_after(&self, id: &WriteId) -> HeaderValue {
        let previous = self.0.iter().take(MAX_WRITES - 1).map(String::as_str);
        let ids: Vec<&str> = std::iter::once(id.0.as_str()).chain(previous).collect();
        HeaderValue::from_str(&ids.join(",")).expect("the ids are new or were read from a header")
    }
}

/// The histories of the values that a client has last read or replaced.
///
/// A write that replaces such a value continues its history, so that the earlier writers still
/// find their ids.
#[derive(Debug)]
pub(crate) struct KnownHistories(Mutex<LruCache<String, (Version, String)>>);

impl Default for KnownHistories {
    fn default() -> Self {
        Self(Mutex::new(LruCache::unbounded()))
    }
}

impl KnownHistories {
    /// Remembers the history in the response to a read.
    pub(crate) fn note_read(&self, key: &str, response: &HeaderMap) {
        if response.contains_key(WRITES)
            && let Ok(version) = headers::version(response)
        {
            self.note(key, version, response);
        }
    }

    /// Remembers the history in the `headers` of this version.
    pub(crate) fn note(&self, key: &str, version: Version, headers: &HeaderMap) {
        let mut known = self.0.lock();
        known.put(key.to_owned(), (version, text_of(headers).to_owned()));
        if known.len() > MAX_KNOWN_KEYS {
            known.pop_lru();
        }
    }

    /// Returns the history of the value that `precondition` expects, or an empty one.
    pub(crate) fn of(&self, key: &str, precondition: &Precondition) -> WriteHistory {
        let Precondition::Matches(expected) = precondition else { return WriteHistory::default() };
        let mut known = self.0.lock();
        let known = known.get(key).filter(|(version, _)| version == expected);
        known.map(|(_, text)| WriteHistory::parse(text)).unwrap_or_default()
    }
}

fn text_of(headers: &HeaderMap) -> &str {
    headers.get(WRITES).and_then(|value| value.to_str().ok()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn write_history_keeps_the_last_sixteen_ids() {
        let environment = Environment::default();
        let ids: Vec<WriteId> = (0..40).map(|_| WriteId::random(&environment)).collect();
        let mut history = WriteHistory::default();
        let mut histories = Vec::new();
        for id in &ids {
            let header = history.header_after(id);
            assert!(header.len() <= 400, "the header leaves enough metadata for attributes");
            history = WriteHistory::from_headers(&HeaderMap::from_iter([(WRITES, header)]));
            histories.push(history.clone());
        }
        assert!(history.newest_is(&ids[39]));
        assert!(history.contains(&ids[24]) && !history.contains(&ids[23]));
        assert!(history.is_complete_since(&histories[24]) && !history.is_complete_since(&histories[23]));
        assert!(!history.is_complete_since(&WriteHistory::default()));
    }

    #[test]
    fn write_history_format_matches_the_sample() {
        let sample = "00112233445566778899aa,ffeeddccbbaa9988776655";
        let mut headers = HeaderMap::new();
        headers.insert("x-amz-meta-leasehold-writes", HeaderValue::from_static(sample));
        let history = WriteHistory::from_headers(&headers);
        let (newest, first) = sample.split_once(',').unwrap();
        assert_eq!(history, WriteHistory(vec![newest.into(), first.into()]));
        assert_eq!(WriteHistory(vec![first.into()]).header_after(&WriteId(newest.into())), sample);
        assert_eq!(WriteId::random(&Environment::default()).0.len(), newest.len());
    }
}
