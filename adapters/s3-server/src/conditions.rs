//! Conditional requests: `If-Match`, `If-None-Match`, `If-Range` and the conditions on times.

use std::time::{Duration, SystemTime};

use http::{HeaderMap, header};
use leasehold_core::{Error, Key, Metadata, Precondition, Store, Version};
use s3s::{
    S3Error, S3Result,
    dto::{ETag, ETagCondition, Timestamp, TimestampFormat},
    s3_error,
};

use crate::{errors, etag};

/// The condition of a write.
#[derive(Clone, Debug)]
pub(crate) enum WriteCondition {
    /// A condition that the store can evaluate.
    Store(Precondition),
    /// `If-Match: *`. The object must exist.
    Exists,
    /// `If-Match` with a tag that no object can have.
    Never,
    /// `If-None-Match` with a tag. The object must not have this version.
    IsNot(Option<Version>),
}

impl WriteCondition {
    /// Returns the condition in the headers `If-Match` and `If-None-Match`.
    pub(crate) fn new(
        if_match: Option<&ETagCondition>,
        if_none_match: Option<&ETagCondition>,
    ) -> S3Result<Self> {
        match (if_match, if_none_match) {
            (None, None) => Ok(Self::Store(Precondition::None)),
            (None, Some(ETagCondition::Any)) => Ok(Self::Store(Precondition::Absent)),
            (Some(condition @ ETagCondition::ETag(_)), None) => {
                let version = required_version(condition);
                Ok(version.map_or(Self::Never, |version| Self::Store(Precondition::Matches(version))))
            }
            (Some(ETagCondition::Any), None) => Ok(Self::Exists),
            (None, Some(ETagCondition::ETag(tag))) => Ok(Self::IsNot(etag::to_version(tag.value()))),
            (Some(_), Some(_)) => {
                Err(errors::not_implemented("a write with both If-Match and If-None-Match"))
            }
        }
    }

    /// Returns the condition of a `CopyObject` request, whose type in `s3s` has no fields for it.
    pub(crate) fn from_headers(headers: &HeaderMap) -> S3Result<Self> {
        let condition = |name: header::HeaderName| match headers.get(&name) {
            None => Ok(None),
            Some(value) => ETagCondition::parse_http_header(value.as_bytes()).map(Some).map_err(|_| {
                s3_error!(InvalidArgument, "the header {name} is neither \"*\" nor one entity tag")
            }),
        };
        Self::new(condition(header::IF_MATCH)?.as_ref(), condition(header::IF_NONE_MATCH)?.as_ref())
    }

    /// Returns the precondition with which the store must write `key`.
    ///
    /// Stores can only compare the version of a value with one other version. For other conditions,
    /// this evaluates the condition for the current version, which the write then requires.
    ///
    /// # Errors
    /// - `NoSuchKey` if the object must exist and does not
    /// - `PreconditionFailed` if the object has the version that it must not have
    pub(crate) async fn evaluate(self, store: &Store, key: &Key) -> S3Result<StoreCondition> {
        let excluded = match self {
            Self::Store(precondition) => return Ok(StoreCondition { precondition, is_derived: false }),
            Self::Never => return Err(unknown_etag_error(store, key).await),
            Self::Exists => None,
            Self::IsNot(version) => Some(version),
        };
        let current = store.head(key).await.map_err(errors::store_error)?.map(|object| object.version);
        let precondition = match (excluded, current) {
            (None, None) => return Err(errors::no_such_key()),
            (Some(excluded), Some(current)) if excluded.as_ref() == Some(&current) => {
                return Err(s3_error!(PreconditionFailed, "the object has this ETag; nothing was written"));
            }
            (_, Some(current)) => Precondition::Matches(current),
            (Some(_), None) => Precondition::Absent,
        };
        Ok(StoreCondition { precondition, is_derived: true })
    }
}

/// A condition that the store evaluates when it applies a write.
pub(crate) struct StoreCondition {
    pub(crate) precondition: Precondition,
    /// Whether the client sent another condition, and this is only the version for which it holds.
    is_derived: bool,
}

impl StoreCondition {
    /// Converts the error of a write with this condition.
    pub(crate) async fn write_error(&self, store: &Store, key: &Key, error: Error) -> S3Error {
        if self.is_derived && error.is_lost_race() {
            return s3_error!(
                ConditionalRequestConflict,
                "another client wrote to the object at the same time; nothing was written, retry"
            );
        }
        errors::conditional_write_error(store, key, &self.precondition, error).await
    }
}

/// Returns the version that an `If-Match` condition requires.
///
/// # Errors
/// Returns `PreconditionFailed` for a weak tag, and for a tag that this server cannot have created.
pub(crate) fn required_version(condition: &ETagCondition) -> S3Result<Version> {
    let tag = condition.as_etag().and_then(ETag::as_strong);
    tag.and_then(etag::to_version).ok_or_else(unknown_etag)
}

/// Returns the error for `If-Match` with a tag that no object can have. As for other tags, it
/// depends on whether the object exists.
pub(crate) async fn unknown_etag_error(store: &Store, key: &Key) -> S3Error {
    match store.head(key).await {
        Ok(Some(_)) => unknown_etag(),
        Ok(None) => errors::no_such_key(),
        Err(error) => errors::store_error(error),
    }
}

fn unknown_etag() -> S3Error {
    s3_error!(PreconditionFailed, "no object of this server has ever had this ETag; nothing was done")
}

/// The conditions of a delete on the time and the size of the object.
#[derive(Debug)]
pub(crate) struct DeleteConditions {
    pub(crate) last_modified: Option<Timestamp>,
    pub(crate) size: Option<i64>,
}

impl DeleteConditions {
    pub(crate) fn is_empty(&self) -> bool {
        self.last_modified.is_none() && self.size.is_none()
    }

    /// Evaluates the conditions.
    ///
    /// # Errors
    /// Returns `PreconditionFailed` if the object does not meet them.
    pub(crate) fn check(&self, object: &Metadata) -> S3Result<()> {
        // HTTP dates have a precision of one second. Dates in XML can be more precise.
        let is_same_time = self.last_modified.as_ref().is_none_or(|time| {
            let modified = object.modified;
            modified.is_some_and(|modified| (whole_seconds(modified)..=modified.into()).contains(time))
        });
        let is_same_size = self.size.is_none_or(|size| u64::try_from(size) == Ok(object.size));
        if is_same_time && is_same_size {
            Ok(())
        } else {
            Err(s3_error!(PreconditionFailed, "the object does not meet the condition; nothing was deleted"))
        }
    }
}

/// The conditions of a read.
#[derive(Debug, Default)]
pub(crate) struct ReadConditions {
    pub(crate) if_match: Option<ETagCondition>,
    pub(crate) if_none_match: Option<ETagCondition>,
    pub(crate) if_modified_since: Option<Timestamp>,
    pub(crate) if_unmodified_since: Option<Timestamp>,
}

impl ReadConditions {
    /// Returns the version that the client already has, if the store can evaluate the conditions.
    ///
    /// This is the case if `If-None-Match` alone decides about the response.
    pub(crate) fn cached_version(&self) -> Option<Version> {
        if self.if_match.is_some() || self.if_unmodified_since.is_some() {
            return None;
        }
        etag::to_version(self.if_none_match.as_ref()?.as_etag()?.value())
    }

    /// Evaluates the conditions in the order of RFC 9110 §13.2.2, where tags take precedence over
    /// times.
    ///
    /// # Errors
    /// Returns 412 or 304 if the object must not be sent.
    pub(crate) fn check(&self, metadata: &Metadata) -> S3Result<()> {
        let tag = etag::from_version(&metadata.version);
        let modified = metadata.modified.map(whole_seconds);
        let failed =
            || -> S3Error { s3_error!(PreconditionFailed, "the object does not meet the condition") };
        match (&self.if_match, &self.if_unmodified_since) {
            (Some(ETagCondition::ETag(required)), _) if !required.strong_cmp(&tag) => return Err(failed()),
            (None, Some(time)) if modified.as_ref().is_some_and(|modified| modified > time) => {
                return Err(failed());
            }
            _ => {}
        }
        let is_unchanged = match (&self.if_none_match, &self.if_modified_since) {
            (Some(ETagCondition::Any), _) => true,
            (Some(ETagCondition::ETag(cached)), _) => cached.weak_cmp(&tag),
            (None, Some(time)) => modified.as_ref().is_some_and(|modified| modified <= time),
            (None, None) => false,
        };
        if is_unchanged { Err(errors::not_modified(tag.to_http_header().ok())) } else { Ok(()) }
    }

    /// Evaluates the conditions for the source of a copy. Every failure is 412 there.
    pub(crate) fn check_copy_source(&self, metadata: &Metadata) -> S3Result<()> {
        self.check(metadata).map_err(|_| {
            s3_error!(PreconditionFailed, "the source does not meet the condition; nothing was copied")
        })
    }
}

/// Evaluates `If-Range` (RFC 9110 §13.1.5). Returns `false` if the client needs the whole object.
///
/// A value that is neither a strong tag nor a date matches no object.
pub(crate) fn if_range_matches(headers: &HeaderMap, metadata: &Metadata) -> bool {
    let Some(condition) = headers.get(header::IF_RANGE) else { return true };
    match ETagCondition::parse_http_header(condition.as_bytes()) {
        Ok(ETagCondition::ETag(required)) => required.strong_cmp(&etag::from_version(&metadata.version)),
        Ok(ETagCondition::Any) => false,
        Err(_) => {
            let date = condition.to_str().ok();
            let date = date.and_then(|date| Timestamp::parse(TimestampFormat::HttpDate, date).ok());
            date.is_some() && metadata.modified.map(whole_seconds) == date
        }
    }
}

/// Rounds a time down to seconds, the precision of HTTP dates, so that it equals what clients send
/// back.
fn whole_seconds(time: SystemTime) -> Timestamp {
    match time.duration_since(SystemTime::UNIX_EPOCH) {
        Ok(since) => (SystemTime::UNIX_EPOCH + Duration::from_secs(since.as_secs())).into(),
        Err(_) => time.into(),
    }
}
