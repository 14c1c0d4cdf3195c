//! Sends a write, and reads its key back after a lost response, until the outcome is known.

use leasehold_core::{
    Error, ErrorKind, Key, Precondition, ReadBack, RetryDelay, SendOutcome, Version, WriteError,
    WriteResolver, WriteStep, transfer::Outage,
};

use crate::client::S3Client;

/// The result of sending a write once.
pub(crate) enum Attempt {
    /// The server responded that it did not apply the write, because of other writes of the key.
    Refused(Error),
    Other(SendOutcome),
}

/// A write that can be sent several times, and found again by reading its key.
pub(crate) trait ResolvableWrite: Sync {
    fn key(&self) -> &Key;

    fn precondition(&self) -> &Precondition;

    /// Returns `true` if the write only tests the server, so that a refusal needs no check.
    fn is_probe(&self) -> bool {
        false
    }

    /// Returns `true` if the write is large, and so is retried during an outage.
    fn is_transfer(&self) -> bool {
        false
    }

    /// Sends the write once.
    fn send(&self, client: &S3Client) -> impl Future<Output = Attempt> + Send;

    /// Reads the key and compares its state with the write.
    fn read_back(&self, client: &S3Client) -> impl Future<Output = ReadBack> + Send;
}

/// Performs the steps that `resolver` returns, until the outcome of `write` is known.
pub(crate) async fn resolve(
    client: &S3Client,
    write: &impl ResolvableWrite,
    mut resolver: WriteResolver,
) -> Result<Version, WriteError> {
    let key = write.key().as_str();
    let (mut step, mut delays, mut is_uncertain) = (WriteStep::Send { delay: None }, 0, false);
    let mut outage = Outage::default();
    loop {
        if let WriteStep::Send { delay: Some(delay) } | WriteStep::ReadBack { delay: Some(delay) } = step {
            let cause = resolver.last_error().map_or_else(|| "a conflict".to_owned(), Error::to_string);
            let is_throttled = delay == RetryDelay::Throttled;
            client.retry.wait(delays, is_throttled, &cause, &client.environment).await;
            delays += 1;
        }
        step = match step {
            WriteStep::Send { .. } => match send_until_accepted(client, write, &mut outage).await {
                Err(found) => {
                    resolver.sent(SendOutcome::PreconditionFailed);
                    resolver.read_back(found)
                }
                Ok(SendOutcome::PreconditionFailed) if write.is_probe() && !is_uncertain => {
                    resolver.sent(SendOutcome::PreconditionFailed);
                    resolver.read_back(ReadBack::Other)
                }
                Ok(outcome) => {
                    if let SendOutcome::NoResponse(error) | SendOutcome::ServerError(error) = &outcome {
                        tracing::debug!(key, %error, "a write has no response; the key is read back");
                        is_uncertain = true;
                    }
                    resolver.sent(outcome)
                }
            },
            WriteStep::ReadBack { .. } => resolver.read_back(read_back(client, write, &mut outage).await),
            WriteStep::Done(result) => {
                if is_uncertain {
                    let outcome = match &result {
                        Ok(_) => "applied",
                        Err(WriteError::Conflict | WriteError::NotApplied(_)) => "not applied",
                        Err(WriteError::Unknown { .. }) => "unknown",
                    };
                    tracing::info!(key, outcome, "a write without a response is resolved");
                }
                return result;
            }
        };
    }
}

/// Reads the key of a write. For a large write, also waits for the end of an outage.
async fn read_back(client: &S3Client, write: &impl ResolvableWrite, outage: &mut Outage) -> ReadBack {
    let mut attempt = 0;
    loop {
        match write.read_back(client).await {
            ReadBack::Failed(error)
                if write.is_transfer() && error.is_retryable() && client.http.link.outlasts(outage) =>
            {
                client.retry.wait(attempt, false, &error, &client.environment).await;
                attempt += 1;
            }
            found => return found,
        }
    }
}

/// Sends a write, and sends it again while the server refuses it, or a large one does not arrive.
///
/// # Errors
/// The state of the key, if it shows that the precondition does not hold any more. The server
/// could refuse such a write for as long as other clients write the key.
async fn send_until_accepted(
    client: &S3Client,
    write: &impl ResolvableWrite,
    outage: &mut Outage,
) -> Result<SendOutcome, ReadBack> {
    let is_conditional = *write.precondition() != Precondition::None;
    let mut attempt = 0;
    loop {
        let (error, is_outage) = match write.send(client).await {
            Attempt::Refused(error) => (error, false),
            Attempt::Other(SendOutcome::NotApplied(error))
                if write.is_transfer() && client.http.link.outlasts(outage) =>
            {
                (error, true)
            }
            Attempt::Other(outcome) => return Ok(outcome),
        };
        let is_throttled = error.kind() == ErrorKind::Throttled;
        let retry = if is_throttled { client.retry.for_rate_limit(is_conditional) } else { client.retry };
        let is_last = !is_outage && !retry.allows_retry_after(attempt);
        if !is_last {
            // Without a warning, because on R2 even one process that takes a lock is refused.
            retry.wait(attempt, false, &error, &client.environment).await;
        }
        if is_conditional && let found @ (ReadBack::Own(_) | ReadBack::Other) = write.read_back(client).await
        {
            return Err(found);
        }
        if is_last {
            return Ok(SendOutcome::Rejected(error));
        }
        attempt += 1;
    }
}
