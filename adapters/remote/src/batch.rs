//! Batches: one request if the values are small.

use leasehold_core::{
    BatchOptions, Body, Capability, Error, ErrorKind, GetOptions, GetResult, Key, Operation, Outcome, Result,
    Version, batch_by_key, validate_batch,
};

use crate::{
    MAX_BATCH_BYTES, OPERATION_BYTES,
    adapter::Remote,
    convert::{encoded_size, required},
    messages::{
        BatchCondition, BatchOperation, BatchOperationKind, BatchPut, BatchRequest, BatchResult,
        DeleteTarget, GetRequest, PutTarget,
    },
};

/// The number of keys for which a batch of large values sends requests at the same time.
const MAX_CONCURRENT_KEYS: usize = 16;

impl Remote {
    pub(crate) async fn perform_batch(
        &self,
        operations: Vec<Operation>,
        options: BatchOptions,
    ) -> Vec<Result<Outcome>> {
        if let Some(rejected) = validate_batch(&self.0.capabilities, &operations, options) {
            return rejected;
        }
        if !options.atomic && !fits_into_request(&operations) {
            return batch_by_key(self, operations, options, MAX_CONCURRENT_KEYS).await;
        }
        let names: Vec<_> =
            operations.iter().map(|operation| (name(operation), operation.key().clone())).collect();
        let annotate = |index: usize, error: Error| {
            let (name, key) = &names[index];
            error.with_context(name, key).with_store(self)
        };
        match self.send_batch(operations, options).await {
            Ok(results) => {
                let results = results.into_iter().enumerate();
                results.map(|(index, result)| result.map_err(|error| annotate(index, error))).collect()
            }
            Err(error) => (0..names.len()).map(|index| Err(annotate(index, error.clone()))).collect(),
        }
    }

    async fn send_batch(
        &self,
        operations: Vec<Operation>,
        options: BatchOptions,
    ) -> Result<Vec<Result<Outcome>>> {
        let mut remaining_bytes = MAX_BATCH_BYTES;
        let mut messages = Vec::with_capacity(operations.len());
        let latest = operations.iter().any(Operation::is_latest);
        for operation in operations {
            remaining_bytes =
                remaining_bytes.checked_sub(size_without_content(&operation)).ok_or_else(too_large)?;
            let message = to_message(operation, remaining_bytes).await?;
            if let Some(BatchOperationKind::Put(put)) = &message.kind {
                remaining_bytes -= put.content.len();
            }
            messages.push(message);
        }
        let (atomic, min_index) = (options.atomic, self.min_index(latest));
        let request = |id| BatchRequest { id, atomic, operations: messages.clone(), min_index, latest };
        let has_writes = !messages.iter().all(BatchOperation::is_read);
        let response = match has_writes {
            false => self.0.client.read(|calls| calls.unary(request(None))).await?,
            true => self.0.client.write_message(|id| request(Some(id))).await?,
        };
        if response.results.len() != messages.len() {
            let message = "the server has returned another number of results; read the values to find out";
            return Err(Error::new(ErrorKind::Unexpected, message).indeterminate());
        }
        let (mut outcomes, mut unread) = (Vec::with_capacity(messages.len()), Vec::new());
        for (result, operation) in response.results.into_iter().zip(messages) {
            let is_too_large = result.is_too_large;
            outcomes.push(to_outcome(result, &operation, has_writes));
            if is_too_large && !options.atomic {
                unread.push((outcomes.len() - 1, operation.into_operation()?));
            }
        }
        let (indexes, reads): (Vec<_>, Vec<_>) = unread.into_iter().unzip();
        let results = batch_by_key(self, reads, options, MAX_CONCURRENT_KEYS).await;
        for (index, result) in indexes.into_iter().zip(results) {
            outcomes[index] = result;
        }
        Ok(outcomes)
    }
}

/// Returns the error of a batch whose conditions the server cannot check.
pub fn conditions_unsupported() -> Error {
    let message = "the server cannot check conditions; nothing was written, use writes with preconditions";
    Error::new(ErrorKind::Unsupported(Capability::AtomicBatch), message)
}

/// Returns the message for an operation. Reads the content of a value, up to `max_bytes`.
pub async fn to_message(operation: Operation, max_bytes: usize) -> Result<BatchOperation> {
    let kind = match operation {
        Operation::Get(key, options) if options.condition().is_some() => {
            let version = options.if_none_match.map(|version| version.as_str().to_owned());
            BatchOperationKind::Condition(BatchCondition { key: key.as_str().to_owned(), version })
        }
        Operation::Get(key, options) => BatchOperationKind::Get(GetRequest::new(&key, options)),
        Operation::Put(key, body, options) => {
            let target = Some(PutTarget::new(&key, &options));
            BatchOperationKind::Put(BatchPut { target, content: body.collect(max_bytes as u64).await? })
        }
        Operation::Delete(key, options) => BatchOperationKind::Delete(DeleteTarget::new(&key, options)),
        _ => {
            let message = "this version of leasehold-remote cannot send the operation";
            return Err(Error::invalid_input(message));
        }
    };
    Ok(BatchOperation { kind: Some(kind) })
}

impl BatchOperation {
    /// Returns the size of the value that it writes.
    pub fn content_bytes(&self) -> u64 {
        match &self.kind {
            Some(BatchOperationKind::Put(put)) => put.content.len() as u64,
            _ => 0,
        }
    }

    /// Returns `true` if the operation changes nothing.
    pub fn is_read(&self) -> bool {
        matches!(self.kind, Some(BatchOperationKind::Get(_) | BatchOperationKind::Condition(_)))
    }

    /// Returns `true` if the operation is a condition of its batch.
    pub fn is_condition(&self) -> bool {
        matches!(self.kind, Some(BatchOperationKind::Condition(_)))
    }

    /// Returns the operation of the message.
    pub fn into_operation(self) -> Result<Operation> {
        Ok(match required(self.kind)? {
            BatchOperationKind::Get(request) => {
                let (key, options) = request.into_parts()?;
                Operation::Get(key, options)
            }
            BatchOperationKind::Put(put) => {
                let (key, options) = required(put.target)?.into_parts()?;
                Operation::Put(key, Body::from_bytes(put.content), options)
            }
            BatchOperationKind::Delete(target) => {
                let (key, options) = target.into_parts()?;
                Operation::Delete(key, options)
            }
            BatchOperationKind::Condition(BatchCondition { key, version }) => {
                Operation::Get(Key::from_stored(key)?, GetOptions::expecting(version.map(Version::new)))
            }
        })
    }
}

/// Returns `true` if all operations can be sent in one request.
///
/// If the response has no capacity for a value, the value is read again. So a request with reads
/// must not write as well: the second read would return a later value.
pub fn fits_into_request(operations: &[Operation]) -> bool {
    let reads = operations.iter().filter(|operation| matches!(operation, Operation::Get(..))).count();
    let mut bytes = 0;
    for operation in operations {
        bytes += size_without_content(operation);
        if let Operation::Put(_, body, _) = operation {
            let Some(content) = body.as_bytes() else { return false };
            bytes += content.len();
        }
    }
    (reads == 0 || reads == operations.len()) && bytes <= MAX_BATCH_BYTES
}

/// Returns the size of an operation without the content of its value, about as it is encoded.
fn size_without_content(operation: &Operation) -> usize {
    let attributes = match operation {
        Operation::Put(_, _, options) => encoded_size(&options.attributes),
        _ => 0,
    };
    operation.key().as_str().len() + attributes + OPERATION_BYTES
}

fn too_large() -> Error {
    Error::invalid_input(format!(
        "the batch has more than {MAX_BATCH_BYTES} bytes; perform fewer operations in one batch"
    ))
}

fn name(operation: &Operation) -> &'static str {
    match operation {
        Operation::Get(..) => "get",
        Operation::Put(..) => "put",
        Operation::Delete(..) => "delete",
        _ => "batch",
    }
}

/// Returns the outcome of an operation from the message of the server. `has_writes` is `true` if
/// its batch changed values.
pub fn to_outcome(result: BatchResult, operation: &BatchOperation, has_writes: bool) -> Result<Outcome> {
    if let Some(error) = result.error {
        return Err(error.into());
    }
    match operation.kind {
        Some(BatchOperationKind::Get(_)) if result.is_too_large && has_writes => {
            let message = "the batch was applied, but its response lacks this value; read it alone";
            Err(Error::new(ErrorKind::Unexpected, message).indeterminate())
        }
        Some(BatchOperationKind::Get(_)) if result.is_too_large => Err(too_large()),
        Some(BatchOperationKind::Get(_)) => Ok(Outcome::Got(result.value.unwrap_or_default().into_result()?)),
        Some(BatchOperationKind::Condition(_)) => Ok(Outcome::Got(GetResult::NotModified)),
        Some(BatchOperationKind::Put(_)) => Ok(Outcome::Put(Version::new(result.version))),
        Some(BatchOperationKind::Delete(_)) | None => Ok(Outcome::Deleted),
    }
}
