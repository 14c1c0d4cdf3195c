//! Authentication and authorization.
//!
//! The server verifies signatures itself, because `s3s` accepts only regions in lower case, needs
//! memory for each signed chunk, and logs the valid signature of a forged request. After
//! [`Authenticator::authenticate`], a request contains no signature. `s3s` then parses it like a
//! request without one, and calls [`Authorizer`] for it.

use std::{collections::HashMap, fmt, sync::Arc};

use http::{HeaderMap, HeaderValue, header, request::Parts};
use leasehold_core::Environment;
use parking_lot::RwLock;
use s3s::{S3Result, s3_error};

mod authorizer;
mod credentials;
mod presigned_url;
mod signature_v2;
mod signature_v4;

pub(crate) use authorizer::{Authorizer, credentials};
pub use credentials::Credentials;
pub(crate) use signature_v4::{ChunkSignatures, hex};

use self::{signature_v2::SignedRequest, signature_v4::SignatureV4};
use crate::query::Query;

/// Verifies the signatures of requests.
pub(crate) struct Authenticator {
    /// By access key. `None` accepts all requests, with or without a signature.
    credentials: Option<RwLock<HashMap<String, Arc<Credentials>>>>,
    /// The buckets for the credentials that name none. Empty for all.
    buckets: Vec<String>,
    region: Option<String>,
    environment: Environment,
}

impl Authenticator {
    /// Creates an authenticator. Without credentials, it accepts every request.
    pub(crate) fn new(
        credentials: &[Credentials],
        buckets: Vec<String>,
        region: Option<String>,
        environment: Environment,
    ) -> Self {
        let credentials =
            (!credentials.is_empty()).then(|| RwLock::new(by_access_key(credentials, &buckets)));
        Self { credentials, buckets, region, environment }
    }

    /// Replaces the credentials. Returns `false` if all requests are accepted, which cannot change.
    pub(crate) fn replace(&self, credentials: &[Credentials]) -> bool {
        let Some(known) = &self.credentials else { return false };
        *known.write() = by_access_key(credentials, &self.buckets);
        true
    }

    /// Verifies the signature of a request and removes it.
    ///
    /// Headers that are in a presigned URL become headers of the request. The credentials become an
    /// extension, for [`Authorizer`]. `host_bucket` is the bucket in the host, if it contains one.
    ///
    /// Returns what is needed to verify the chunks of a signed `aws-chunked` body.
    pub(crate) fn authenticate(
        &self,
        request: &mut Parts,
        host_bucket: Option<&str>,
    ) -> S3Result<Option<ChunkSignatures>> {
        let query = Query::parse(&request.uri)?;
        let url_headers = presigned_url::headers(&query)?;
        let chunk_signatures = match &self.credentials {
            None => None,
            Some(known) => {
                let find = |access_key: &str| {
                    known.read().get(access_key).cloned().ok_or_else(|| {
                        s3_error!(InvalidAccessKeyId, "the access key is not known to this server")
                    })
                };
                let (credentials, chunk_signatures) = if let Some(access_key) = query.get("AWSAccessKeyId") {
                    let credentials = find(access_key)?;
                    let mut headers = request.headers.clone();
                    presigned_url::add_missing(&mut headers, &url_headers);
                    self.verify_v2(request, &headers, host_bucket, &query, &credentials)?;
                    (credentials, None)
                } else {
                    let signature = signature_v4(request, &query)?;
                    let credentials = find(&signature.access_key)?;
                    let chunk_signatures = self.verify_v4(signature, request, &query, &credentials)?;
                    (credentials, Some(chunk_signatures))
                };
                check_session_token(&credentials, &request.headers, &url_headers)?;
                request.extensions.insert(credentials);
                chunk_signatures
            }
        };
        request.headers.remove(header::AUTHORIZATION);
        presigned_url::convert(request, &query, url_headers)?;
        Ok(chunk_signatures)
    }

    fn verify_v4(
        &self,
        signature: SignatureV4,
        request: &Parts,
        query: &Query,
        credentials: &Credentials,
    ) -> S3Result<ChunkSignatures> {
        signature.check_time(self.environment.clock.wall())?;
        if let Some(region) = self.region.as_ref().filter(|region| **region != signature.region) {
            return Err(s3_error!(
                AuthorizationHeaderMalformed,
                "the region {:?} is wrong; expecting {region:?}",
                signature.region
            ));
        }
        if let Some(name) = signature.unsigned_header(&request.headers) {
            return Err(s3_error!(
                AccessDenied,
                "the signature does not cover the header {name:?}; sign it too"
            ));
        }
        signature.verify(request, query, credentials.secret_key()).ok_or_else(signature_does_not_match)
    }

    fn verify_v2(
        &self,
        request: &Parts,
        headers: &HeaderMap,
        host_bucket: Option<&str>,
        query: &Query,
        credentials: &Credentials,
    ) -> S3Result<()> {
        let path = request.uri.path();
        let signed = SignedRequest { method: &request.method, headers, host_bucket, path, query };
        signed.check_time(self.environment.clock.wall())?;
        if signed.verify(credentials.secret_key()) { Ok(()) } else { Err(signature_does_not_match()) }
    }
}

impl fmt::Debug for Authenticator {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Authenticator").finish_non_exhaustive()
    }
}

fn by_access_key(credentials: &[Credentials], buckets: &[String]) -> HashMap<String, Arc<Credentials>> {
    credentials
        .iter()
        .map(|one| (one.access_key().to_owned(), Arc::new(one.clone().or_only_buckets(buckets))))
        .collect()
}

/// Reads the signature of version 4 from the `Authorization` header or the URL.
fn signature_v4(request: &Parts, query: &Query) -> S3Result<SignatureV4> {
    let mut authorizations = request.headers.get_all(header::AUTHORIZATION).iter();
    match (authorizations.next(), query.get("X-Amz-Signature")) {
        (Some(authorization), None) if authorizations.next().is_none() => {
            if authorization.as_bytes().starts_with(b"AWS ") {
                return Err(s3_error!(
                    InvalidRequest,
                    "signatures of version 2 are accepted only in URLs; sign headers with version 4"
                ));
            }
            SignatureV4::from_header(authorization, &request.headers)
        }
        (None, Some(_)) => SignatureV4::from_query(query),
        (None, None) => Err(s3_error!(
            AccessDenied,
            "this server accepts only signed requests; sign with your credentials"
        )),
        _ => Err(s3_error!(InvalidArgument, "the request has several signatures; send only one")),
    }
}

fn signature_does_not_match() -> s3s::S3Error {
    s3_error!(SignatureDoesNotMatch, "the signature does not match; check the secret key")
}

fn check_session_token(
    credentials: &Credentials,
    headers: &HeaderMap,
    url_headers: &HeaderMap,
) -> S3Result<()> {
    const NAME: &str = "x-amz-security-token";
    let token = headers.get(NAME).or_else(|| url_headers.get(NAME)).map(HeaderValue::as_bytes);
    match (credentials.required_session_token(), token) {
        (None, None) => Ok(()),
        (Some(expected), Some(token)) if constant_time_eq(expected.as_bytes(), token) => Ok(()),
        (Some(_), None) => {
            Err(s3_error!(InvalidToken, "these credentials require a session token; send it too"))
        }
        _ => Err(s3_error!(InvalidToken, "the session token does not belong to these credentials")),
    }
}

/// Compares secrets in constant time, so that response times do not reveal how many bytes match.
fn constant_time_eq(left: &[u8], right: &[u8]) -> bool {
    left.len() == right.len()
        && left.iter().zip(right).fold(0, |differences, (left, right)| differences | (left ^ right)) == 0
}
