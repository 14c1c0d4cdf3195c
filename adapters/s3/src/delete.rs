//! Deletes one value.

use http::Method;
use leasehold_core::{
    Capability, Error, ErrorKind, Key, Precondition, ReadBack, Result, SendOutcome, Version, WriteError,
    WriteResolver, safety::is_job_key,
};

use crate::{
    client::{MAX_DOCUMENT_BYTES, S3Client},
    error_response::ErrorClass,
    headers,
    pending_write::insert_precondition,
    read,
    request::{S3Request, SendError},
    resolve::{Attempt, ResolvableWrite, resolve},
    server::Write,
    store::S3,
};

/// A delete of one value. Every attempt sends the same request.
struct PendingDelete<'a> {
    key: &'a Key,
    request: S3Request<'a>,
    precondition: &'a Precondition,
}

impl S3 {
    pub(crate) async fn delete_value(&self, key: &Key, precondition: &Precondition) -> Result<()> {
        if *precondition != Precondition::None && !self.settings.conditional_delete {
            return Err(Error::unsupported(Capability::ConditionalDelete));
        }
        // This read fails if the key names another one. A test would not work in a full bucket.
        if self.doubtful_spelling(key).await?.is_some() && *precondition == Precondition::None {
            let read = Box::pin(read::head(&self.client, key));
            if self.read_exactly(key, read, None, Option::is_none).await?.is_none() {
                return Ok(());
            }
        }
        let admission = self.admit(Write::delete(key, precondition)).await?;
        delete(&self.client, key, precondition).await.inspect(|()| self.applied(admission))
    }
}

/// Deletes a value. Succeeds if the key does not exist and there is no precondition.
pub(crate) async fn delete(client: &S3Client, key: &Key, precondition: &Precondition) -> Result<()> {
    let mut request = S3Request::new(Method::DELETE, Some(key));
    insert_precondition(client, &mut request.headers, precondition)?;
    let resolver = WriteResolver::new(precondition, client.retry.max_attempts).repeatable(is_job_key(key));
    match resolve(client, &PendingDelete { key, request, precondition }, resolver).await {
        Ok(_) => Ok(()),
        Err(WriteError::Conflict) => {
            Err(Error::conflict("the value has another version now, or is gone; nothing was deleted"))
        }
        Err(error) => Err(error.into_error(precondition)),
    }
}

impl ResolvableWrite for PendingDelete<'_> {
    fn key(&self) -> &Key {
        self.key
    }

    fn precondition(&self) -> &Precondition {
        self.precondition
    }

    async fn send(&self, client: &S3Client) -> Attempt {
        // A delete has no version.
        let deleted = || SendOutcome::Applied(Version::new(""));
        let sent = client.send_and_buffer(&self.request, MAX_DOCUMENT_BYTES as u64).await;
        let Err(error) = sent else { return Attempt::Other(deleted()) };
        let class = error.class();
        let has_no_response = matches!(error, SendError::NoResponse(_));
        let error = client.to_error(error);
        Attempt::Other(match class {
            Some(ErrorClass::NoSuchKey) if *self.precondition == Precondition::None => deleted(),
            Some(ErrorClass::NoSuchKey | ErrorClass::PreconditionFailed) => SendOutcome::PreconditionFailed,
            Some(ErrorClass::ConditionalRequestConflict | ErrorClass::RateLimited) => {
                return Attempt::Refused(error);
            }
            Some(ErrorClass::Damaged) => SendOutcome::NotApplied(error),
            Some(ErrorClass::Throttled) => SendOutcome::Throttled(error),
            Some(ErrorClass::ServerError) => SendOutcome::ServerError(error),
            Some(ErrorClass::GatewayError) => SendOutcome::NoResponse(error),
            None if has_no_response => SendOutcome::NoResponse(error),
            None if matches!(error.kind(), ErrorKind::Unavailable | ErrorKind::Timeout) => {
                SendOutcome::NotApplied(error)
            }
            Some(_) | None => SendOutcome::Rejected(error),
        })
    }

    /// Reads the version of the key.
    ///
    /// A missing key does not show whether this delete or another one was applied. Only a value
    /// with the expected version proves something: that no delete was applied.
    async fn read_back(&self, client: &S3Client) -> ReadBack {
        let Precondition::Matches(expected) = self.precondition else { return ReadBack::Other };
        match client.send(&S3Request::new(Method::HEAD, Some(self.key))).await {
            Ok(response) => match headers::version(response.headers()) {
                Ok(version) if version == *expected => ReadBack::Expected,
                Ok(_) => ReadBack::Other,
                Err(error) => ReadBack::Failed(error),
            },
            Err(error) if error.class() == Some(ErrorClass::NoSuchKey) => ReadBack::Other,
            Err(error) => ReadBack::Failed(client.to_error(error)),
        }
    }
}
