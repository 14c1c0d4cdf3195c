//! Adds to a counter with a read and a conditional write.

use std::time::Duration;

use http::Method;
use leasehold_core::{
    Attributes, Backoff, Error, Key, MAX_COUNTER_BYTES, Precondition, Result, WriteError, apply_delta,
    encode_unique_counter,
};

use crate::{
    client::S3Client,
    error_response::ErrorClass,
    headers,
    pending_write::PendingWrite,
    request::{Content, S3Request},
    server::Write,
    store::S3,
    write_history::WriteHistory,
};

/// The largest number of conditional writes, each after a new read.
const MAX_ATTEMPTS: u32 = 100;

/// The largest number of conditional writes that may end with a server error. Each was sent as
/// often as the retry settings allow.
const MAX_SERVER_ERRORS: u32 = 3;

const BACKOFF: Backoff = Backoff {
    max_attempts: MAX_ATTEMPTS,
    initial_backoff: Duration::from_millis(1),
    max_backoff: Duration::from_millis(500),
};

/// The next value of a counter, computed from the stored one.
struct NextCounter {
    sum: i64,
    /// Holds while the stored counter is unchanged.
    precondition: Precondition,
    attributes: Attributes,
    previous_writes: WriteHistory,
}

/// Adds `delta` to a counter and returns the sum. Without contention this needs one read and one
/// conditional write.
///
/// The text of each counter is unique. S3 derives the ETag from the content, so a counter that
/// returns to an earlier number would otherwise have its earlier version again. Each value also
/// carries the ids of its last writes. They show whether an increment without a response was
/// applied, even if other increments followed.
pub(crate) async fn increment(store: &S3, key: &Key, delta: i64) -> Result<i64> {
    let client = &*store.client;
    let mut next = read(client, key, delta).await?;
    let mut server_errors = 0;
    for attempt in 0..MAX_ATTEMPTS {
        let NextCounter { sum, precondition, attributes, previous_writes } = &next;
        // The key was just read, so `must_read_first` is met.
        let admission = store.admit(Write::new(key, precondition)).await?;
        let text = encode_unique_counter(*sum, client.environment.random.next_u64());
        let write = PendingWrite::put(client, key, text.into(), precondition, attributes, previous_writes)?;
        match write.execute(client).await.inspect(|_| store.applied(admission)) {
            Ok(_) => return Ok(*sum),
            Err(WriteError::Conflict) => {
                // The delay comes first. Otherwise the value would be outdated again after it.
                BACKOFF.wait(attempt, &client.environment).await;
                next = read(client, key, delta).await?;
            }
            // No copy of the write is in flight, so the history of the value is conclusive if it is
            // complete.
            Err(WriteError::Unknown { error, may_still_apply: false }) => {
                let Ok(current) = read(client, key, delta).await else { return Err(error.indeterminate()) };
                if current.previous_writes.contains(&write.id) {
                    return Ok(*sum);
                }
                if !current.previous_writes.is_complete_since(previous_writes) {
                    return Err(error.indeterminate());
                }
                server_errors += 1;
                if server_errors == MAX_SERVER_ERRORS {
                    return Err(error);
                }
                next = current;
            }
            Err(error) => return Err(error.into_error(precondition)),
        }
    }
    let message = format!("the counter changed during {MAX_ATTEMPTS} attempts; nothing was added, try again");
    Err(Error::conflict(message))
}

/// Reads the counter and adds `delta` to it. A missing counter is 0.
async fn read(client: &S3Client, key: &Key, delta: i64) -> Result<NextCounter> {
    let request = S3Request::new(Method::GET, Some(key));
    let response = match client.send_idempotent(&request, MAX_COUNTER_BYTES as u64).await {
        Ok(response) => response,
        Err(error) if error.class() == Some(ErrorClass::NoSuchKey) => {
            return Ok(NextCounter {
                sum: apply_delta(None, delta)?,
                precondition: Precondition::Absent,
                attributes: Attributes::new(),
                previous_writes: WriteHistory::default(),
            });
        }
        Err(error) => return Err(client.to_error(error)),
    };
    let text = match &response.content {
        Content::Buffered(text) => &text[..],
        // Too long for a counter. `apply_delta` returns the error for that.
        Content::Streaming(_) => &[0; MAX_COUNTER_BYTES + 1],
    };
    let metadata = headers::metadata(&response.head.headers, text.len() as u64)?;
    Ok(NextCounter {
        sum: apply_delta(Some(text), delta)?,
        precondition: Precondition::Matches(metadata.version),
        attributes: metadata.attributes.for_new_content(),
        previous_writes: WriteHistory::from_headers(&response.head.headers),
    })
}
