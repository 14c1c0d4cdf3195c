//! Writes and deletes objects, and resolves lost responses.

use std::future::ready;

use leasehold_core::{
    Attributes, Backoff, Body, Capability, DeleteOptions, Error, ErrorKind, Key, Part, PartReader,
    Precondition, PutOptions, ReadBack, Result, SendOutcome, Version, WriteResolver, WriteStep,
    safety::{UNFINISHED_RESTORE, is_job_key},
};
use object_store::{
    Attributes as ObjectAttributes, ObjectStoreExt, PutMode, PutOptions as PutRequest, PutPayload, PutResult,
    path::Path,
};

use super::profiled_store::{PART_BYTES, ProfiledStore};
use crate::{
    attributes,
    error::{self, WriteError},
};

/// A write that may be sent several times.
pub(super) struct PendingWrite {
    pub(super) path: Path,
    mode: PutMode,
    pub(super) attributes: ObjectAttributes,
    /// The id that is stored with the value. `None` if the store has no attributes.
    id: Option<String>,
    /// Whether a second copy of the write does no harm.
    is_repeatable: bool,
}

impl ProfiledStore {
    pub(super) async fn put(&self, key: &Key, body: Body, options: PutOptions) -> Result<Version> {
        self.capabilities().check_put(&options)?;
        let PutOptions { precondition, attributes, is_probe, .. } = options;
        let path = self.path(key)?;
        self.profile.key_names.check_new(key)?;
        let mode = match &precondition {
            Precondition::None => PutMode::Overwrite,
            Precondition::Absent => PutMode::Create,
            Precondition::Matches(version) => {
                let condition = self.profile.version_source.update_condition(version);
                PutMode::Update(condition.ok_or_else(|| {
                    Error::conflict("no value of this store can have the given version; read the value again")
                })?)
            }
        };
        let write = self.pending_write(key, path, mode, &attributes)?;
        if precondition == Precondition::None {
            self.put_unconditionally(&write, body).await
        } else {
            self.put_conditionally(&write, body, &precondition, is_probe).await
        }
    }

    fn pending_write(
        &self,
        key: &Key,
        path: Path,
        mode: PutMode,
        attributes: &Attributes,
    ) -> Result<PendingWrite> {
        let id = self.profile.supports(Capability::Attributes).then(|| self.environment.random_id());
        let attributes = attributes::encode(attributes, id.as_deref(), self.profile.escapes_metadata_names)?;
        if self.profile.signs_metadata {
            attributes::check_signable(&attributes)?;
        }
        let is_repeatable = is_job_key(key) && !key.ends_with(UNFINISHED_RESTORE);
        Ok(PendingWrite { path, mode, attributes, id, is_repeatable })
    }

    /// Writes a value in one request, or in parts if it is long.
    async fn put_unconditionally(&self, write: &PendingWrite, body: Body) -> Result<Version> {
        let fits_single_put = body.size().is_some_and(|size| size <= self.max_single_put_bytes);
        // A body that is in memory already needs no parts, up to the limit of one request.
        let (body, first_part_bytes) = match body.try_into_bytes() {
            Ok(bytes) if fits_single_put => (bytes.into(), usize::MAX),
            Ok(bytes) => (bytes.into(), PART_BYTES),
            Err(stream) => (stream, PART_BYTES),
        };
        let mut parts = PartReader::new(body, self.limits.max_value_bytes)?;
        let first = parts.next(first_part_bytes).await?;
        if first.is_last {
            let payload = payload(first);
            let send = || self.send(write, payload.clone());
            let sent =
                self.send_while_overloaded(write.is_repeatable, send, || self.find_own_write(write)).await;
            self.resolve_unconditional(write, sent).await
        } else {
            self.put_multipart(write, first, parts).await
        }
    }

    /// Writes a value under a precondition, and resolves lost responses.
    async fn put_conditionally(
        &self,
        write: &PendingWrite,
        body: Body,
        precondition: &Precondition,
        is_probe: bool,
    ) -> Result<Version> {
        let max_bytes = self.limits.max_value_bytes.min(self.max_single_put_bytes);
        let payload = payload(PartReader::new(body, max_bytes)?.next(usize::MAX).await?);
        // The test of a store needs certain losers. No later put replaces the winner of its race,
        // so a winner whose request was retried still finds its id.
        let mut resolver = WriteResolver::new(precondition, self.resolve_backoff.max_attempts)
            .client_retries(self.profile.has_internal_retries && !is_probe);
        let (mut step, mut delays) = (WriteStep::Send { delay: None }, 0);
        loop {
            if let WriteStep::Send { delay: Some(_) } | WriteStep::ReadBack { delay: Some(_) } = step {
                self.resolve_backoff.wait(delays, &self.environment).await;
                delays += 1;
            }
            step = match step {
                WriteStep::Send { .. } => match self.send_until_accepted(write, &payload, precondition).await
                {
                    Ok(outcome) => resolver.sent(outcome),
                    Err(found) => {
                        resolver.sent(SendOutcome::PreconditionFailed);
                        resolver.read_back(found)
                    }
                },
                WriteStep::ReadBack { .. } => resolver.read_back(self.read_back(write, precondition).await),
                WriteStep::Done(result) => return result.map_err(|error| error.into_error(precondition)),
            }
        }
    }

    /// Sends a conditional write, and sends it again while it is refused because of its rate.
    ///
    /// # Errors
    /// The state of the key, if it shows that the precondition does not hold any more. The service
    /// could refuse such a write for as long as other clients write the key.
    async fn send_until_accepted(
        &self,
        write: &PendingWrite,
        payload: &PutPayload,
        precondition: &Precondition,
    ) -> Result<SendOutcome, ReadBack> {
        let backoff = self.throttling_backoff();
        let mut attempt = 0;
        loop {
            let error = match self.send(write, payload.clone()).await {
                Err(WriteError::NotApplied(error)) if error.kind() == ErrorKind::Throttled => error,
                sent => return Ok(self.send_outcome(sent)),
            };
            let is_last = attempt + 1 >= backoff.max_attempts;
            if !is_last {
                backoff.wait(attempt, &self.environment).await;
            }
            if let found @ (ReadBack::Own(_) | ReadBack::Other) = self.read_back(write, precondition).await {
                return Err(found);
            }
            if is_last {
                return Ok(SendOutcome::Rejected(error));
            }
            attempt += 1;
        }
    }

    /// Sends a write without a precondition, and sends it again while the service is overloaded.
    ///
    /// A write that `is_repeatable` is also sent again if its outcome is unknown. `find_own` returns
    /// the result of the write if the key shows that it was applied.
    async fn send_while_overloaded<T, S, F>(
        &self,
        is_repeatable: bool,
        send: impl Fn() -> S,
        find_own: impl Fn() -> F,
    ) -> Result<T, WriteError>
    where
        S: Future<Output = Result<T, WriteError>>,
        F: Future<Output = Result<Option<T>>>,
    {
        let backoff = self.throttling_backoff();
        let mut sent = send().await;
        for attempt in 1..backoff.max_attempts {
            let error = match sent {
                Err(WriteError::Overloaded(error)) => error,
                Err(WriteError::Indeterminate(error)) if is_repeatable => error,
                sent => return sent,
            };
            backoff.wait(attempt - 1, &self.environment).await;
            sent = match find_own().await {
                Ok(Some(result)) => Ok(result),
                Ok(None) => send().await.map_err(|later| match later {
                    // The rejection of this copy proves nothing about the earlier ones.
                    WriteError::PreconditionFailed | WriteError::NotApplied(_) => {
                        WriteError::Indeterminate(later.into_error())
                    }
                    later => later,
                }),
                Err(_) => Err(WriteError::Indeterminate(error)),
            };
        }
        sent
    }

    /// Returns the delays between the attempts of a write that the service did not accept.
    fn throttling_backoff(&self) -> Backoff {
        // Together, the default delays are longer than the second between two writes on Google.
        Backoff {
            initial_backoff: self.resolve_backoff.initial_backoff.saturating_mul(4),
            max_backoff: self.resolve_backoff.max_backoff / 2,
            ..self.resolve_backoff
        }
    }

    fn send_outcome(&self, sent: Result<Version, WriteError>) -> SendOutcome {
        match sent {
            Ok(version) => SendOutcome::Applied(version),
            Err(WriteError::PreconditionFailed) => SendOutcome::PreconditionFailed,
            Err(WriteError::NotApplied(error)) => SendOutcome::Rejected(error),
            Err(WriteError::Overloaded(error)) => SendOutcome::Throttled(error),
            // Status 503 without a proof. An earlier copy of the request could still be applied if
            // the client retries requests.
            Err(WriteError::Indeterminate(error))
                if error.kind() == ErrorKind::Throttled && !self.profile.has_internal_retries =>
            {
                SendOutcome::Throttled(error)
            }
            Err(WriteError::Indeterminate(error)) => SendOutcome::NoResponse(error),
        }
    }

    /// Sends a write once.
    async fn send(&self, write: &PendingWrite, payload: PutPayload) -> Result<Version, WriteError> {
        let request = PutRequest {
            mode: write.mode.clone(),
            attributes: write.attributes.clone(),
            ..PutRequest::default()
        };
        match self.store.put_opts(&write.path, payload, request).await {
            Ok(response) => self.written_version(write, &response).await,
            Err(error) if write.mode == PutMode::Overwrite => {
                Err(WriteError::unconditional(error, self.profile.has_internal_retries))
            }
            Err(error) => Err(WriteError::new(error, self.profile.has_internal_retries)),
        }
    }

    /// Returns the version of an acknowledged write.
    pub(super) async fn written_version(
        &self,
        write: &PendingWrite,
        response: &PutResult,
    ) -> Result<Version, WriteError> {
        let version_source = self.profile.version_source;
        match version_source.version(response.e_tag.as_deref(), response.version.as_deref()) {
            Ok(version) => Ok(version),
            // Some responses contain no version. The object has it, unless another client has
            // already replaced the value.
            Err(error) => match self.find_own_write(write).await {
                Ok(Some(version)) => Ok(version),
                _ => Err(WriteError::Indeterminate(error)),
            },
        }
    }

    /// Returns the current version of the value if `write` wrote it.
    async fn find_own_write(&self, write: &PendingWrite) -> Result<Option<Version>> {
        let Some(id) = &write.id else { return Ok(None) };
        let head = self.head_object(&write.path).await?;
        Ok(head.filter(|head| head.write_id.as_ref() == Some(id)).map(|head| head.metadata.version))
    }

    /// Returns the result of a write without a precondition.
    ///
    /// If the outcome is uncertain, the key is read once. The write is not sent again, because it
    /// could replace a newer value.
    pub(super) async fn resolve_unconditional(
        &self,
        write: &PendingWrite,
        sent: Result<Version, WriteError>,
    ) -> Result<Version> {
        match sent {
            Ok(version) => Ok(version),
            Err(error @ (WriteError::Overloaded(_) | WriteError::Indeterminate(_))) => {
                match self.find_own_write(write).await {
                    Ok(Some(version)) => Ok(version),
                    _ => Err(error.into_error()),
                }
            }
            Err(error) => Err(error.into_error()),
        }
    }

    async fn read_back(&self, write: &PendingWrite, precondition: &Precondition) -> ReadBack {
        let head = match self.head_object(&write.path).await {
            Ok(head) => head,
            Err(error) => return ReadBack::Failed(error),
        };
        match (head, precondition) {
            (Some(head), _) if write.id.is_some() && head.write_id == write.id => {
                ReadBack::Own(head.metadata.version)
            }
            (Some(head), Precondition::Matches(version)) if head.metadata.version == *version => {
                ReadBack::Expected
            }
            (None, Precondition::Absent) => ReadBack::Expected,
            _ => ReadBack::Other,
        }
    }

    pub(super) async fn delete(&self, key: &Key, options: DeleteOptions) -> Result<()> {
        if options.if_match.is_some() {
            return Err(Error::unsupported(Capability::ConditionalDelete));
        }
        let path = &self.path(key)?;
        let send = || async move {
            match self.store.delete(path).await {
                Err(error) if !error::is_not_found(&error) => {
                    Err(WriteError::unconditional(error, self.profile.has_internal_retries))
                }
                _ => Ok(()),
            }
        };
        // A delete leaves no id that could be read back.
        self.send_while_overloaded(is_job_key(key), send, || ready(Ok(None)))
            .await
            .map_err(WriteError::into_error)
    }
}

pub(super) fn payload(part: Part) -> PutPayload {
    part.chunks.into_iter().collect()
}
