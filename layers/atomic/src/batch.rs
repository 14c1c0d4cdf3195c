//! [`Batch`]: the operations of a call, and their effect on the values that were read.

use std::collections::BTreeSet;

use leasehold_core::{
    BatchStep, Capabilities, Environment, Error, Key, Operation, Outcome, Precondition, PutOptions, Result,
};

use crate::{
    header::{MAX_BYTES, Value},
    id::Id,
    keys,
    read::KeyState,
};

/// The largest number of keys in an atomic batch.
pub(crate) const MAX_KEYS: usize = 100;

/// Operations that are within the limits, with their content in memory.
#[derive(Debug)]
pub(crate) struct Batch {
    /// The keys in ascending order, each of them once.
    pub(crate) keys: Vec<Key>,
    /// The operations, each with the index of its key.
    steps: Vec<(usize, BatchStep)>,
}

/// The reason why a batch was not applied, or why its outcome is unknown.
#[derive(Debug)]
pub(crate) struct Failure {
    pub(crate) error: Error,
    /// The position of the operation that has failed, or `None` if the error concerns all of them.
    pub(crate) position: Option<usize>,
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        Self { error, position: None }
    }
}

impl Batch {
    /// Checks the limits, and reads the bodies.
    pub(crate) async fn new(operations: Vec<Operation>, capabilities: Capabilities) -> Result<Self, Failure> {
        let keys: BTreeSet<Key> = operations.iter().map(|operation| operation.key().clone()).collect();
        if keys.len() > MAX_KEYS {
            let message =
                format!("an atomic batch has at most {MAX_KEYS} keys; nothing was changed, use fewer keys");
            return Err(Error::invalid_input(message).into());
        }
        for (position, operation) in operations.iter().enumerate() {
            check(operation, capabilities).map_err(|error| Failure { error, position: Some(position) })?;
        }
        let mut batch = Self { keys: keys.into_iter().collect(), steps: Vec::new() };
        let mut size = 0;
        for (position, operation) in operations.into_iter().enumerate() {
            let index = batch.keys.partition_point(|key| key < operation.key());
            let step = operation.into_step(capabilities.limits().max_value_bytes).await;
            let step = step.map_err(|error| Failure { error, position: Some(position) })?;
            if let BatchStep::Put(bytes, _) = &step {
                size += bytes.len() as u64;
            }
            if size > MAX_BYTES {
                let message = format!(
                    "an atomic batch writes at most {} MiB; nothing was changed, use smaller values",
                    MAX_BYTES >> 20
                );
                return Err(Error::invalid_input(message).into());
            }
            batch.steps.push((index, step));
        }
        Ok(batch)
    }

    pub(crate) fn has_writes(&self) -> bool {
        self.steps.iter().any(|(_, step)| !matches!(step, BatchStep::Get(_)))
    }

    /// Returns the options for the write of the only key. They name the layers that encoded it.
    pub(crate) fn options(&self, base: Precondition) -> PutOptions {
        let mut options = PutOptions::from(base);
        if let Some((_, BatchStep::Put(_, last))) = self.steps.last() {
            options.encoded = last.encoded;
        }
        options
    }

    pub(crate) fn has_gets(&self) -> bool {
        self.steps.iter().any(|(_, step)| matches!(step, BatchStep::Get(_)))
    }

    /// Returns `true` if the result does not depend on the old values.
    pub(crate) fn is_unconditional(&self) -> bool {
        self.steps.iter().all(|(_, step)| match step {
            BatchStep::Get(_) => false,
            BatchStep::Put(_, options) => options.precondition == Precondition::None,
            BatchStep::Delete(options) => options.if_match.is_none(),
        })
    }

    /// Performs the operations on `states`, which are those of [`keys`](Self::keys).
    ///
    /// Returns the outcome of each operation and the new value of each key.
    pub(crate) fn apply(
        &self,
        states: &[KeyState],
        environment: &Environment,
    ) -> Result<(Vec<Outcome>, Vec<Value>), Failure> {
        let mut states = states.to_vec();
        let mut outcomes = Vec::with_capacity(self.steps.len());
        for (position, (index, step)) in self.steps.iter().enumerate() {
            let outcome = apply_step(step, &mut states[*index], environment);
            outcomes.push(outcome.map_err(|error| Failure { error, position: Some(position) })?);
        }
        Ok((outcomes, states.into_iter().map(|state| state.value).collect()))
    }
}

fn check(operation: &Operation, capabilities: Capabilities) -> Result<()> {
    if keys::passes_through(operation.key()) {
        return Err(Error::invalid_input(
            "Leasehold keeps its own state in this key, so it cannot be in an atomic batch; use another key",
        ));
    }
    match operation {
        Operation::Put(_, _, options) => capabilities.check_put(options),
        _ => Ok(()),
    }
}

fn apply_step(step: &BatchStep, state: &mut KeyState, environment: &Environment) -> Result<Outcome> {
    let version = state.value.size.map(|_| state.value.id.version());
    match step {
        BatchStep::Get(options) => state.get(options).map(Outcome::Got),
        BatchStep::Put(bytes, options) => {
            options.precondition.check(version.as_ref())?;
            state.replace(Value::new(Id::random(environment), Some(bytes.clone())));
            Ok(Outcome::Put(state.value.id.version()))
        }
        BatchStep::Delete(options) => {
            options.precondition().check(version.as_ref())?;
            state.replace(Value::new(Id::random(environment), None));
            Ok(Outcome::Deleted)
        }
    }
}
