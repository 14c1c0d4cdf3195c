//! The store handle.

use std::{fmt, sync::Arc};

use leasehold_core::{Error, Key, Result};

use crate::{client::S3Client, request::S3Request};

/// The largest total size of the attributes of a value. S3 allows 2,048 bytes of metadata, and the
/// ids of the last writes need the rest.
pub(crate) const MAX_ATTRIBUTES_BYTES: usize = 1_536;

/// A bucket on Amazon S3 or a compatible server.
///
/// [`S3::bucket`] creates it. Cloning is cheap, and all clones share their connections.
///
/// # Guarantees
///
/// The store keeps all promises of [`StorageAdapter`](leasehold_core::StorageAdapter). Some of them
/// depend on properties of S3:
///
/// - **Versions.** The version of a value is its ETag, and S3 usually derives that from the
///   content. If a key gets an earlier content again, it also gets its earlier version again. So
///   the store does not have [`UniqueVersions`](leasehold_core::Capability::UniqueVersions).
/// - **Lost responses.** Every write stores an id in the metadata `leasehold-writes`. After a lost
///   response the store reads the key back and looks for the id. It sends a conditional write again
///   only if the precondition still holds, and an unconditional one only if the server responded
///   that it did not apply it. If the outcome stays unknown, the error is
///   [indeterminate](Error::is_indeterminate). Writes of keys that only Leasehold's own jobs use,
///   such as the data of snapshots, are always sent again.
/// - **Refused writes.** Status 429 and 409 mean that a write was not applied. The store sends it
///   again, or returns a conflict if another writer has changed the key. See
///   [`S3Builder::max_attempts`](crate::S3Builder::max_attempts) for the limits.
/// - **Limits of reading back.** A precondition can hold again after another writer created and
///   deleted the key, or restored the earlier content. The store cannot detect that.
/// - **Counters.** A counter stores the ids of its last 16 writes, and white space after the number
///   that makes its ETag unique.
/// - **Conditional deletes.** The store has
///   [`ConditionalDelete`](leasehold_core::Capability::ConditionalDelete) on AWS. Many other
///   servers implement it incorrectly, so there it must be enabled with
///   [`S3Builder::conditional_delete`](crate::S3Builder::conditional_delete).
/// - **Content types.** S3 reports `binary/octet-stream` for a value without a content type. The
///   store reads this as no content type.
/// - **Encodings.** A value with the attribute `content-encoding` is returned as it was stored. On
///   a server that decompresses such values, such as R2, reading one needs a second request.
/// - **Lists.** Names in the bucket that are not a valid [`Key`] are not listed. Outside of AWS,
///   the store also repairs the order of a server that lists a key after the keys that continue it.
///
/// # Other servers
///
/// Outside of AWS and R2, the first write tests the server with about 20 small requests. It saves
/// the findings below `_leasehold/server/`, which lists leave out, and later clients read them
/// once. The store then adapts to the server, or refuses a write before it sends the value:
///
/// - If the server ignores conditions, such writes fail with
///   [`Unsupported`](leasehold_core::ErrorKind::Unsupported).
/// - If it changes keys such as `a//b`, their writes fail with
///   [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput).
/// - If it cannot list both `a` and `a/b`, so does the write of the second one. A put without
///   `if_match` then first sends a list, and a `HEAD` for each folder that it has not seen in the
///   last minute.
/// - If it accepts `if_match` for a missing key, such a put first sends a `HEAD`.
///
/// # Cost
///
/// These are the requests for a call if no request fails:
///
/// | call | requests |
/// |---|---|
/// | get, head | 1; one more for the first `head` of a missing key |
/// | get of more than 17 MiB | 1 for each 4 MiB, and 1 every 5 seconds |
/// | put | 1; as a multipart upload 2 and one for each part |
/// | delete | 1 |
/// | increment | 2 |
/// | list | 1 for every 1,000 keys |
/// | batch | as above; deletes without a precondition 1 for every 1,000 |
///
/// A put or delete whose precondition fails needs one more. Outside of AWS, a list can read one
/// page ahead. If more than 1,000 keys have a common prefix, it checks whether that is a key, with
/// one `HEAD` for each character.
#[derive(Clone)]
pub struct S3 {
    pub(crate) client: Arc<S3Client>,
    pub(crate) settings: Settings,
}

/// The settings of [`S3Builder`](crate::S3Builder) that affect single operations.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Settings {
    pub(crate) part_bytes: u64,
    /// Whether the server refuses an upload whose parts differ in size.
    pub(crate) needs_equal_parts: bool,
    /// Whether the server may list a key after the keys that continue it.
    pub(crate) has_late_keys: bool,
    pub(crate) max_value_bytes: u64,
    pub(crate) conditional_delete: bool,
    pub(crate) conditional_multipart: bool,
}

impl S3 {
    /// Sends a request for `key` that is not part of the S3 API, and waits for a successful
    /// response.
    ///
    /// This is for proxies in front of a bucket that have operations of their own. `subresource` is
    /// the query of the URL, as in `POST /KEY?purge`. The request is sent once.
    ///
    /// # Errors
    /// The same errors as for any other request.
    pub async fn request(&self, method: http::Method, key: &Key, subresource: &str) -> Result<()> {
        let mut request = S3Request::new(method, Some(key));
        request.query.push((subresource, ""));
        match self.client.send(&request).await {
            Ok(_) => Ok(()),
            Err(error) => Err(self.annotate("request", key)(self.client.to_error(error))),
        }
    }

    /// Returns how the server differs from S3, according to its saved [test](Self#other-servers).
    ///
    /// Each text is for people, and describes one difference. Returns `None` on AWS and R2.
    ///
    /// # Errors
    /// The error of the read, unless it is denied.
    pub async fn server_findings(&self) -> Result<Option<Vec<String>>> {
        let Some(server) = &self.client.server else { return Ok(None) };
        let findings = server.saved(&self.client).await.map_err(|error| error.with_store(self))?;
        Ok(Some(findings.lines()))
    }

    /// Returns a function that adds the operation, the key and this store to an error.
    pub(crate) fn annotate<'a>(
        &'a self,
        operation: &'static str,
        key: &'a Key,
    ) -> impl Fn(Error) -> Error + 'a {
        move |error| error.with_context(operation, key).with_store(self)
    }
}

impl fmt::Display for S3 {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.client.endpoint.fmt(f)
    }
}

impl fmt::Debug for S3 {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("S3")
            .field("bucket", &self.client.endpoint.to_string())
            .field("region", &self.client.region)
            .field("authentication", &self.client.authentication)
            .field("settings", &self.settings)
            .finish_non_exhaustive()
    }
}
