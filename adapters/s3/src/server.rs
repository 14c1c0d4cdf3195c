//! What the client knows about a server other than AWS and R2, and how it learns that.
//!
//! The first write that depends on the server runs a test, and saves its findings in the bucket.
//! Later processes read them. `docs/internals/decisions/0038-server-test.md` has the reasons.

mod findings;
mod nested_keys;
mod reads;
mod test;
mod writes;

use std::{sync::Arc, time::Duration};

use futures_util::future::try_join;
use http::Method;
use leasehold_core::{Error, ErrorKind, Result, transfer::SharedStep};
use parking_lot::Mutex;
use sha2::{Digest, Sha256};

use self::nested_keys::NestedKeys;
pub(crate) use self::{findings::Findings, writes::Write};
use crate::{
    client::S3Client,
    endpoint::Endpoint,
    error_response::ErrorClass,
    request::{Content, S3Request},
    sign::push_hex,
};

/// The folder of the saved findings and of the keys of the test. It can be in any namespace.
const FOLDER: &str = "_leasehold/server/";

/// The format of the findings. It is a part of the key of the record.
const FORMAT: u8 = 1;

/// The largest saved record that is read.
const MAX_RECORD_BYTES: u64 = 4 << 10;

/// How long the client relies on a state that can change: a refusal, a denial, or a folder.
const MEMORY: Duration = Duration::from_secs(60);

/// The knowledge about one server, for one bucket and prefix.
#[derive(Debug)]
pub(crate) struct Server {
    /// Empty, or ends with a slash. The caller may have no permissions outside of it.
    prefix: String,
    /// The key of the saved findings.
    record: String,
    known: Mutex<Known>,
    reading: SharedStep<Findings>,
    testing: SharedStep<Findings>,
    /// `None` if the program has turned this check off.
    nested_keys: Option<NestedKeys>,
    denial_warning: std::sync::Once,
}

#[derive(Clone, Copy, Debug, Default)]
struct Known {
    /// `None` until the record is read.
    findings: Option<Findings>,
    is_read_denied: bool,
    /// The monotonic time of the last test by this client.
    tested_at: Option<Duration>,
}

/// Returns `true` if a list with this `prefix` leaves out `name`, because it belongs to a test.
pub(crate) fn is_unlisted(name: &str, prefix: &str) -> bool {
    let is_inside = |it: &str| it.match_indices(FOLDER).any(|(at, _)| at == 0 || it[..at].ends_with('/'));
    is_inside(name) && !is_inside(prefix)
}

impl Server {
    pub(crate) fn new(endpoint: &Endpoint, prefix: &str, checks_nested_keys: bool) -> Self {
        let prefix = match prefix.trim_end_matches('/') {
            "" => String::new(),
            name => format!("{name}/"),
        };
        // Other programs copy the record with the values, but it is only valid where the test ran.
        let mut record = format!("{prefix}{FOLDER}{FORMAT}-");
        push_hex(&mut record, &Sha256::digest(format!("{} {prefix}", endpoint.place()))[..8]);
        Self {
            prefix,
            record,
            known: Mutex::default(),
            reading: SharedStep::default(),
            testing: SharedStep::default(),
            nested_keys: checks_nested_keys.then(NestedKeys::default),
            denial_warning: std::sync::Once::new(),
        }
    }

    /// Returns the findings that are in memory. They are empty until the record is read.
    pub(crate) fn in_memory(&self) -> Findings {
        self.known.lock().findings.unwrap_or_default()
    }

    /// Returns the findings of an earlier test, and writes nothing. Reads the record only once.
    pub(crate) async fn saved(self: &Arc<Self>, client: &Arc<S3Client>) -> Result<Findings> {
        if let Some(findings) = self.known.lock().findings {
            return Ok(findings);
        }
        let (server, client) = (self.clone(), client.clone());
        self.reading.join_or_run(async move { server.read(&client).await }).await
    }

    async fn read(&self, client: &S3Client) -> Result<Findings> {
        let request = S3Request::new(Method::GET, Some(&self.record));
        let saved = match client.send_idempotent(&request, MAX_RECORD_BYTES).await.map(|it| it.content) {
            // The next test replaces a damaged record.
            Ok(Content::Buffered(record)) => serde_json::from_slice(&record).ok(),
            Ok(Content::Streaming(_)) => None,
            Err(error) if error.class() == Some(ErrorClass::NoSuchKey) => None,
            Err(error) => {
                unless_denied::<()>(Err(client.to_error(error)))?;
                self.known.lock().is_read_denied = true;
                None
            }
        };
        Ok(*self.known.lock().findings.get_or_insert(saved.unwrap_or_default()))
    }

    fn is_tested_recently(&self, client: &S3Client) -> bool {
        let now = client.environment.clock.monotonic();
        self.known.lock().tested_at.is_some_and(|time| now < time + MEMORY)
    }

    /// Runs the parts of the test that `valid` lacks, and saves the findings if they have changed.
    ///
    /// A part that is denied keeps its earlier findings.
    async fn test(self: &Arc<Self>, client: &Arc<S3Client>, valid: Findings) -> Result<Findings> {
        let (server, client) = (self.clone(), client.clone());
        let test = async move {
            // A caller that may only write would repeat the test in each process, and leave keys.
            let (is_read_denied, probe) =
                (server.known.lock().is_read_denied, format!("{}{FOLDER}probe", server.prefix));
            if is_read_denied && test_unless(None, test::check_reads(&client, &probe)).await?.is_none() {
                return Ok(server.in_memory());
            }
            let folder = format!("{}{FOLDER}test-{}/", server.prefix, client.environment.random_id());
            let conditions = test_unless(valid.conditions, test::conditions(&client, &folder));
            let keys = test_unless(valid.current_keys(), test::keys(&client, &folder));
            let (conditions, keys) = Box::pin(try_join(conditions, keys)).await?;
            let earlier = server.in_memory();
            let findings =
                Findings { conditions: conditions.or(earlier.conditions), keys: keys.or(earlier.keys) };
            if findings != earlier {
                let record = serde_json::to_vec(&findings).expect("the findings are valid JSON");
                // If this fails, the next process runs the test again.
                drop(test::put(&client, &server.record, record.into()).await);
            }
            let mut known = server.known.lock();
            known.findings = Some(findings);
            // Wrong credentials also deny the test. So a denial counts only after a write.
            if findings.is_complete() {
                known.tested_at = Some(client.environment.clock.monotonic());
            }
            Ok(findings)
        };
        self.testing.join_or_run(test).await
    }
}

async fn test_unless<T>(valid: Option<T>, test: impl Future<Output = Result<T>>) -> Result<Option<T>> {
    if valid.is_some() { Ok(valid) } else { unless_denied(test.await.map(Some)) }
}

/// Returns `None` in place of an error for a missing permission.
fn unless_denied<T>(result: Result<Option<T>>) -> Result<Option<T>> {
    result.or_else(
        |error: Error| if error.kind() == ErrorKind::PermissionDenied { Ok(None) } else { Err(error) },
    )
}
