//! Batches. An atomic one reads the current values, then writes on the condition that they are
//! unchanged.

use std::collections::{BTreeMap, BTreeSet};

use leasehold_core::{
    BatchOptions, BatchStep, Error, GetResult, Key, Operation, Outcome, Precondition, Result, StorageAdapter,
    all_or_none, batch_by_key, validate_batch,
};

use crate::{
    error::Failure,
    messages::{Compare, Op, TxnRequest},
    store::{Etcd, Inner},
    value::{self, Value},
    write::Written,
};

/// The number of keys that are processed at the same time if a batch is not atomic.
const MAX_CONCURRENT_KEYS: usize = 64;
/// The largest number of keys in an atomic batch. By default, etcd accepts 128 operations in a
/// transaction, and a write needs one for itself. Each key is an inner transaction, which can have
/// the remaining two: for the value and for its attributes.
const MAX_ATOMIC_KEYS: usize = 125;

/// Returns whether the current value of the key can change the result of `step`.
fn depends_on_value(step: &BatchStep) -> bool {
    match step {
        BatchStep::Get(_) => true,
        BatchStep::Put(_, options) => options.precondition != Precondition::None,
        BatchStep::Delete(options) => options.precondition() != Precondition::None,
    }
}

/// The values of keys. `None` means that the key does not exist.
type Values = BTreeMap<Key, Option<Value>>;

impl Etcd {
    pub(crate) async fn perform_batch(
        &self,
        operations: Vec<Operation>,
        options: BatchOptions,
    ) -> Vec<Result<Outcome>> {
        if !options.atomic {
            return batch_by_key(self, operations, options, MAX_CONCURRENT_KEYS).await;
        }
        let capabilities = self.capabilities();
        if let Some(rejected) = validate_batch(&capabilities, &operations, options) {
            return rejected;
        }
        let keys: Vec<Key> = operations.iter().map(|operation| operation.key().clone()).collect();
        let mut steps = Vec::with_capacity(operations.len());
        for operation in operations {
            let accepted = match &operation {
                Operation::Put(_, _, options) => capabilities.check_put(options),
                _ => Ok(()),
            };
            steps.push(match accepted {
                Ok(()) => operation.into_step(capabilities.limits().max_value_bytes).await,
                Err(error) => Err(error),
            });
        }
        let results = if steps.iter().all(Result::is_ok) {
            let steps: Vec<(Key, BatchStep)> =
                keys.iter().cloned().zip(steps.into_iter().flatten()).collect();
            let results = self.0.run_atomic(&steps).await;
            results.unwrap_or_else(|error| keys.iter().map(|_| Err(error.clone())).collect())
        } else {
            all_or_none(steps).into_iter().map(|step| step.and(Ok(Outcome::Deleted))).collect()
        };
        let annotated = results.into_iter().zip(&keys);
        annotated.map(|(result, key)| result.map_err(self.annotate("batch", key))).collect()
    }
}

impl Inner {
    /// Runs all steps, or none if one of them fails.
    async fn run_atomic(&self, steps: &[(Key, BatchStep)]) -> Result<Vec<Result<Outcome>>> {
        let keys: BTreeSet<&Key> = steps.iter().map(|(key, _)| key).collect();
        if keys.len() > MAX_ATOMIC_KEYS {
            let message = format!("an atomic batch in etcd has at most {MAX_ATOMIC_KEYS} keys; split it");
            return Err(Error::invalid_input(message));
        }
        let mut retry = self.client.retry();
        loop {
            let before = self.read_dependencies(steps).await?;
            // The new revision is not known yet. No caller can guess this one and use it in a
            // precondition.
            let placeholder = -((self.client.environment.random.next_u64() >> 1) as i64);
            let Simulation { results, changes } = simulate(steps, &before, placeholder);
            if changes.is_empty() || results.iter().any(Result::is_err) {
                return Ok(results);
            }
            let unchanged = before.iter().map(|(key, value)| {
                let revision = value.as_ref().map_or(0, |value| value.revision);
                Compare::modified_by(self.keyspace.name(key), revision)
            });
            let changes = changes.into_iter().map(|(key, new)| {
                let new = new.as_ref().map(|new| (new.content.clone(), &new.attributes));
                Op::Txn(TxnRequest {
                    success: value::write(&self.keyspace, &key, new),
                    ..TxnRequest::default()
                })
                .into()
            });
            match self.write(unchanged.collect(), changes.collect()).await? {
                Written::Applied(revision) => return Ok(simulate(steps, &before, revision).results),
                Written::Refused if retry.wait().await => {}
                Written::Refused => {
                    let message = "other writers changed the values during every attempt; try again later";
                    return Err(Error::conflict(message));
                }
            }
        }
    }

    /// Reads the values on which the results of the steps depend, all at the same revision.
    async fn read_dependencies(&self, steps: &[(Key, BatchStep)]) -> Result<Values> {
        let dependent = steps.iter().filter(|(_, step)| depends_on_value(step));
        let mut values: Values = dependent.map(|(key, _)| (key.clone(), None)).collect();
        if values.is_empty() {
            return Ok(values);
        }
        let success = values.keys().map(|key| Op::Txn(value::read(&self.keyspace, key, 0)).into()).collect();
        let request = TxnRequest { success, ..TxnRequest::default() };
        let response = self.client.call_idempotent(request).await.map_err(Failure::into_error)?;
        for (value, response) in values.values_mut().zip(response.responses) {
            *value = Value::from_response(response.txn.unwrap_or_default())?;
        }
        Ok(values)
    }
}

/// What the steps of a batch do.
struct Simulation {
    /// If one step fails, all results are errors.
    results: Vec<Result<Outcome>>,
    /// The new value of each changed key, or `None` if the key is deleted.
    changes: BTreeMap<Key, Option<Value>>,
}

/// Runs the steps on the values `before`. The new values have this revision.
fn simulate(steps: &[(Key, BatchStep)], before: &Values, revision: i64) -> Simulation {
    let mut values = before.clone();
    let mut changes = BTreeMap::new();
    let mut run = |(key, step): &(Key, BatchStep)| {
        let value = values.entry(key.clone()).or_default();
        let version = value.as_ref().map(|value| value::version(value.revision));
        match step {
            BatchStep::Get(options) => match options.condition() {
                Some(condition) => {
                    condition.check(version.as_ref()).map(|()| Outcome::Got(GetResult::NotModified))
                }
                None => value::get(value.as_ref(), options).map(Outcome::Got),
            },
            BatchStep::Put(bytes, options) => {
                options.precondition.check(version.as_ref())?;
                *value =
                    Some(Value { content: bytes.clone(), attributes: options.attributes.clone(), revision });
                changes.insert(key.clone(), value.clone());
                Ok(Outcome::Put(value::version(revision)))
            }
            BatchStep::Delete(options) => {
                options.precondition().check(version.as_ref())?;
                *value = None;
                changes.insert(key.clone(), None);
                Ok(Outcome::Deleted)
            }
        }
    };
    let results = all_or_none(steps.iter().map(&mut run).collect());
    Simulation { results, changes }
}
