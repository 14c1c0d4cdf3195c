//! Refuses a write that the server would get wrong, before its value is sent.

use std::sync::Arc;

use leasehold_core::{
    Capability, Error, ErrorKind, Key, MAX_KEY_BYTES, Precondition, Result,
    safety::record::{is_permanent, named_part},
    safety::{InternalFolder, Refusal},
};

use super::{
    Server,
    findings::{Findings, Spelling},
    nested_keys::Claim,
    unless_denied,
};
use crate::store::S3;

/// The properties of a write that a server can get wrong.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Write<'a> {
    pub(crate) key: &'a Key,
    pub(crate) precondition: &'a Precondition,
    /// `true` for a delete too.
    pub(crate) is_empty: bool,
    pub(crate) is_delete: bool,
    /// See `PutOptions::is_of_job`.
    pub(crate) is_of_job: bool,
}

/// The permission to send a write. The caller keeps it until the write has ended.
#[derive(Debug, Default)]
pub(crate) struct Admission {
    /// The server would apply the write also if its key is missing, or has a similar version.
    pub(crate) must_read_first: bool,
    /// A permission for the test or for the check is missing.
    pub(crate) is_unchecked: bool,
    _claim: Option<Claim>,
}

impl<'a> Write<'a> {
    pub(crate) fn new(key: &'a Key, precondition: &'a Precondition) -> Self {
        Self { key, precondition, is_empty: false, is_delete: false, is_of_job: false }
    }

    pub(crate) fn delete(key: &'a Key, precondition: &'a Precondition) -> Self {
        Self { is_empty: true, is_delete: true, ..Self::new(key, precondition) }
    }

    /// Returns the start of the key that needs the check of nested keys.
    fn named_part(&self, server: &Server) -> Option<&'a str> {
        let can_create = !self.is_delete && !matches!(self.precondition, Precondition::Matches(_));
        let named = named_part(self.key);
        // A folder marker hides no key. No key is below one of the greatest length.
        let named = if named.len() >= MAX_KEY_BYTES { &named[..named.rfind('/')? + 1] } else { named };
        (can_create && !self.key.ends_with('/') && named.len() > server.prefix.len()).then_some(named)
    }
}

impl S3 {
    /// Returns `true` if the outcome of `write` depends on the findings about the server.
    fn needs_admission(&self, write: Write<'_>) -> bool {
        // The request itself reports a key that is too long.
        self.client.server.as_ref().filter(|_| write.key.len() <= MAX_KEY_BYTES).is_some_and(|server| {
            *write.precondition != Precondition::None
                || !write.is_delete && Spelling::of(write.key, write.is_empty).next().is_some()
                || server.nested_keys.is_some() && write.named_part(server).is_some()
        })
    }

    /// Returns the admission of `write`. Tests the server first if that is needed.
    ///
    /// # Errors
    /// `Unsupported` or `InvalidInput` if the server would get the write wrong. Any other error if
    /// the test or the check fails. The write was not sent then.
    pub(crate) async fn admit(&self, write: Write<'_>) -> Result<Admission> {
        let Some(server) = self.client.server.as_ref().filter(|_| self.needs_admission(write)) else {
            return Ok(Admission::default());
        };
        // Boxed, so that the future of each write stays small.
        Box::pin(async move {
            let mut findings = server.saved(&self.client).await?;
            if !findings.is_complete() && !server.is_tested_recently(&self.client) {
                findings = server.test(&self.client, findings).await?;
            }
            match self.judge(server, findings, write).await? {
                // The server may have been upgraded since the test.
                Err(_) if !server.is_tested_recently(&self.client) => {
                    let findings = server.test(&self.client, Findings::default()).await?;
                    self.judge(server, findings, write).await?
                }
                verdict => verdict,
            }
        })
        .await
    }

    /// Ends an admission after its write was applied.
    pub(crate) fn applied(&self, admission: Admission) {
        let Some(server) = self.client.server.as_ref().filter(|_| admission.is_unchecked) else { return };
        if !server.is_tested_recently(&self.client) {
            server.known.lock().tested_at = Some(self.client.environment.clock.monotonic());
        }
        server.denial_warning.call_once(|| {
            tracing::warn!(
                store = %self,
                "writes are not checked against the faults of this server, because access is denied; allow \
                 gets, puts and lists below {:?}",
                server.prefix,
            );
        });
    }

    /// Returns the admission of `write`, or its refusal.
    async fn judge(
        &self,
        server: &Arc<Server>,
        findings: Findings,
        write: Write<'_>,
    ) -> Result<Result<Admission>> {
        let (conditions, keys) = (findings.conditions.unwrap_or_default(), findings.keys.unwrap_or_default());
        let is_match = matches!(write.precondition, Precondition::Matches(_));
        if is_match && conditions.ignores_if_match
            || *write.precondition == Precondition::Absent && conditions.ignores_if_none_match
        {
            let message = "the server does not check the conditions of writes, so nothing was written; use \
                           another server for locks, counters, updates, repositories and combined stores";
            return Ok(Err(Error::new(ErrorKind::Unsupported(Capability::ConditionalPut), message)));
        }
        if let Some(altered) = Spelling::of(write.key, write.is_empty).find(|it| keys.alters[*it as usize]) {
            return Ok(Err(Error::invalid_input(format!(
                "the server does not keep {}, so nothing was changed; use another key or another server",
                altered.description()
            ))
            .with_refusal(Refusal::UnfitKey)));
        }
        // Ceph 16 also accepts a version that only starts with the ETag, which is at least an MD5.
        let is_long = matches!(write.precondition, Precondition::Matches(it) if it.as_str().len() > 32);
        let mut admission = Admission {
            must_read_first: is_match && conditions.matches_missing_key && !is_permanent(write.key)
                || is_long && conditions.needs_unquoted_etag,
            is_unchecked: !findings.is_complete(),
            _claim: None,
        };
        if let (true, Some(check), Some(named)) =
            (keys.hides_nested, &server.nested_keys, write.named_part(server))
        {
            let checked =
                check.check(&self.client, &server.prefix, (write.key, named), write.is_of_job).await;
            match unless_denied(checked.map(Some))? {
                Some(Ok(claim)) => admission._claim = Some(claim),
                Some(Err(other)) => return Ok(Err(nested_key_error(server, &other))),
                None => admission.is_unchecked = true,
            }
        }
        Ok(Ok(admission))
    }
}

fn nested_key_error(server: &Server, other: &str) -> Error {
    let other = other.strip_prefix(&server.prefix).unwrap_or(other);
    let advice = match InternalFolder::Locks.contains(other) {
        true => {
            "the record of a lock, so nothing was written; name one of the locks without the slash, as in \
                 jobs.nightly beside jobs"
        }
        false => {
            "a value, a tombstone or a delete marker, so nothing was written; use another name or another \
                  server, or remove a tombstone of a replica with `leasehold del` and the URL of that replica"
        }
    };
    Error::invalid_input(format!(
        "the server cannot list a key together with the keys below it, and has {other:?} as {advice}"
    ))
    .with_refusal(Refusal::UnfitKey)
}
