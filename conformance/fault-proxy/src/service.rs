//! The documented rules of cloud services, which the proxy enforces in front of a test server.
//!
//! No rule was compared with the real service. Where a document allows several behaviours, the
//! rule is the one that is harder for a client.

mod aws;
mod azure;
mod google;
mod r2;
mod r2_keys;
mod transcoding;
mod writes;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use http::header::{CONTENT_LENGTH, IF_MATCH, IF_NONE_MATCH, TRANSFER_ENCODING};
use http::request::Parts;
use http::{Method, Response};
use http_body_util::BodyExt;

use self::writes::{KeyWrites, Writes};
use crate::error_response::ErrorResponse;
use crate::relay_body::RelayBody;
use crate::upstream::{NoResponse, ReusedConnection};

/// One of this many requests fails with status 503. All four services tell clients to expect that.
const REQUESTS_PER_OVERLOAD: u64 = 25;

/// A lifecycle rule has archived the objects in folders with this name, on Amazon S3 and Azure.
const ARCHIVED_FOLDER: &str = "/archived/";

/// A cloud service whose documented behaviour the proxy imitates.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Service {
    /// Cloudflare R2, in front of an S3 server.
    ///
    /// The order of lists and the merged spellings of keys need a server that does not verify
    /// signatures.
    R2 {
        /// The length of a second in the limit of one write per second and key.
        second: Duration,
    },
    /// Amazon S3 with Object Lock and a policy that demands encryption, in front of an S3 server
    /// that does not verify signatures.
    Aws,
    /// Google Cloud Storage, in front of an S3 server that needs no signatures.
    Google {
        /// The length of a second in the limit of one write per second and object.
        second: Duration,
    },
    /// Azure Blob Storage with a hierarchical namespace, in front of the emulator Azurite.
    Azure,
}

/// A service and its memory of earlier requests.
#[derive(Debug)]
pub(crate) struct Profile {
    service: Service,
    writes: Writes,
    uploads: Arc<r2::Uploads>,
    requests: AtomicU64,
}

impl Profile {
    pub(crate) fn new(service: Service) -> Self {
        Self { service, writes: Writes::default(), uploads: Arc::default(), requests: AtomicU64::new(0) }
    }

    /// Checks a request, and converts it for the server.
    ///
    /// # Errors
    /// The response with which the service refuses the request.
    pub(crate) async fn admit(&self, head: &mut Parts) -> Result<Admitted, ErrorResponse> {
        // Only on Azure does status 503 prove that a write was not applied. On the other services,
        // a conditional write that then loses a race has an unknown outcome, and tests of races
        // would fail.
        let is_overloaded = (!(changes_value(head) && is_conditional(head))
            || self.service == Service::Azure)
            && self.requests.fetch_add(1, Ordering::Relaxed) % REQUESTS_PER_OVERLOAD
                == REQUESTS_PER_OVERLOAD - 1;
        if matches!(self.service, Service::R2 { .. }) {
            r2_keys::normalize(head);
        }
        let original = head.clone();
        let write = if changes_value(head) { Some(self.writes.enter(head.uri.path()).await) } else { None };
        match self.service {
            Service::R2 { second } => r2::admit(head, write.as_ref(), second, &self.uploads, is_overloaded)?,
            Service::Aws => aws::admit(head, write.as_ref(), is_overloaded)?,
            Service::Google { second } => google::admit(head, write.as_ref(), second, is_overloaded)?,
            Service::Azure => azure::admit(head, is_overloaded)?,
        }
        Ok(Admitted { service: self.service, request: original, write, uploads: Arc::clone(&self.uploads) })
    }
}

/// A request that the service accepts. Other writes of its key wait until it is dropped.
pub(crate) struct Admitted {
    service: Service,
    request: Parts,
    write: Option<KeyWrites>,
    uploads: Arc<r2::Uploads>,
}

impl Admitted {
    /// Returns the response to a list, if the service has another order than the server.
    pub(crate) async fn list(&self, server: &ReusedConnection) -> Option<Response<RelayBody>> {
        let Service::R2 { .. } = self.service else { return None };
        Some(r2_keys::list(server, &self.request).await?.map(RelayBody::buffered))
    }

    /// Converts the response of the server to that of the service.
    pub(crate) async fn respond(
        self,
        response: Response<RelayBody>,
    ) -> Result<Response<RelayBody>, NoResponse> {
        if let Some(write) = self.write.filter(|_| response.status().is_success()) {
            write.record_applied();
        }
        match self.service {
            Service::R2 { .. } => Ok(r2::respond(&self.request, response, &self.uploads)),
            Service::Aws => Ok(response),
            Service::Google { .. } if parameter(&self.request, "list-type").is_some() => {
                edit_page(response, google::with_generations).await
            }
            Service::Google { .. } => Ok(google::respond(&self.request, response)),
            Service::Azure => azure::respond(&self.request, response).await,
        }
    }
}

/// Changes the text of the response to a list.
async fn edit_page(
    response: Response<RelayBody>,
    edit: fn(String) -> String,
) -> Result<Response<RelayBody>, NoResponse> {
    let (mut head, body) = response.into_parts();
    let body = body.collect().await.map_err(|_| NoResponse)?.to_bytes();
    let page = edit(String::from_utf8_lossy(&body).into_owned());
    head.headers.remove(CONTENT_LENGTH);
    head.headers.remove(TRANSFER_ENCODING);
    Ok(Response::from_parts(head, RelayBody::buffered(page.into())))
}

/// Returns whether the request creates, replaces or deletes one value.
fn changes_value(head: &Parts) -> bool {
    let is_for_upload = parameter(head, "uploadId").is_some();
    match head.method {
        Method::PUT | Method::DELETE => has_key(head) && !is_for_upload,
        Method::POST => is_for_upload,
        _ => false,
    }
}

fn is_conditional(head: &Parts) -> bool {
    [IF_MATCH, IF_NONE_MATCH].iter().any(|name| head.headers.contains_key(name))
        || head.headers.contains_key(google::IF_GENERATION_MATCH)
}

/// Returns whether the request reads the content of an archived object.
fn reads_archive(head: &Parts) -> bool {
    head.method == Method::GET && head.uri.path().contains(ARCHIVED_FOLDER)
}

fn has_key(head: &Parts) -> bool {
    head.uri.path()[1..].split_once('/').is_some_and(|(_, key)| !key.is_empty())
}

/// Returns the percent-encoded value of a query parameter.
fn parameter<'a>(head: &'a Parts, name: &str) -> Option<&'a str> {
    let mut pairs = head.uri.query()?.split('&').map(|pair| pair.split_once('=').unwrap_or((pair, "")));
    pairs.find(|(other, _)| *other == name).map(|(_, value)| value)
}
