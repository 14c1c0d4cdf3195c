//! Performs a run of gets, puts or deletes of a batch with one statement.

use std::{iter, mem::discriminant, slice};

use leasehold_core::{BatchStep, ByteRange, Key, Outcome, Precondition, Result};
use tokio_postgres::{Error, types::Type};
use uuid::Uuid;

use crate::{
    read::GetQuery,
    session::Session,
    statements::{Parameter, write_result},
    store::Inner,
    write::{NewRow, conflict, parse_version, version},
};

/// The bytes of values after which a statement ends. The server holds several copies of them.
const MAX_RUN_BYTES: usize = 1 << 20;

/// An operation whose [`expected_version`] is valid.
pub(crate) type Step<'a> = (&'a Key, &'a BatchStep);

/// Returns the version that a write expects, or `Conflict` if no value can have it.
pub(crate) fn expected_version(step: &BatchStep) -> Result<Option<Uuid>> {
    match precondition(step) {
        Precondition::Matches(version) => parse_version(&version).map(Some),
        _ => Ok(None),
    }
}

fn precondition(step: &BatchStep) -> Precondition {
    match step {
        BatchStep::Put(_, options) => options.precondition.clone(),
        BatchStep::Delete(options) => options.precondition(),
        BatchStep::Get(_) => Precondition::None,
    }
}

/// Divides the operations into the runs that share a statement. A condition shares none.
pub(crate) fn runs<'a>(steps: &'a [Step<'a>]) -> impl Iterator<Item = &'a [Step<'a>]> {
    let mut bytes = 0;
    steps.chunk_by(move |(_, first), (_, second)| {
        let continues = match (first, second) {
            (BatchStep::Get(first), BatchStep::Get(second)) => {
                first.condition().or(second.condition()).is_none()
                    && (first.range == ByteRange::Full) == (second.range == ByteRange::Full)
            }
            (BatchStep::Put(first, _), BatchStep::Put(second, _)) => {
                bytes += first.len();
                bytes + second.len() <= MAX_RUN_BYTES
            }
            _ => discriminant(*first) == discriminant(*second),
        };
        bytes = if continues { bytes } else { 0 };
        continues
    })
}

fn column<R, T>(rows: &[R], field: impl Fn(&R) -> T) -> Vec<T> {
    rows.iter().map(field).collect()
}

impl Inner {
    pub(crate) async fn get_all(
        &self,
        session: &Session,
        run: &[Step<'_>],
    ) -> Result<Vec<Result<Outcome>>, Error> {
        let queries = Vec::from_iter(run.iter().filter_map(|(key, step)| match step {
            BatchStep::Get(options) => Some(GetQuery::new(key, options)),
            _ => None,
        }));
        let parameters: [Parameter<'_>; 4] = [
            (&column(&queries, |it| it.key), Type::TEXT_ARRAY),
            (&column(&queries, |it| it.known), Type::UUID_ARRAY),
            (&column(&queries, |it| it.start), Type::INT4_ARRAY),
            (&column(&queries, |it| it.count), Type::INT4_ARRAY),
        ];
        let is_whole = matches!(run[0].1, BatchStep::Get(options) if options.range == ByteRange::Full);
        let statement = if is_whole { &self.statements.get_all } else { &self.statements.get_ranges };
        let rows = session.run(statement, &parameters).await?;
        Ok(iter::zip(&queries, rows).map(|(query, row)| query.result(&[row]).map(Outcome::Got)).collect())
    }

    pub(crate) async fn put_all(
        &self,
        session: &Session,
        run: &[Step<'_>],
    ) -> Result<Vec<Result<Outcome>>, Error> {
        let new = Vec::from_iter(run.iter().filter_map(|(key, step)| match step {
            BatchStep::Put(content, it) => {
                NewRow::new(key, content, &it.attributes, &it.precondition, false).ok()
            }
            _ => None,
        }));
        let ids = column(run, |_| self.new_id());
        let attributes = Vec::from_iter(new.iter().map(|it| it.attributes.as_deref()));
        let parameters: [Parameter<'_>; 7] = [
            (&ids, Type::UUID_ARRAY),
            (&column(&new, |it| it.key), Type::TEXT_ARRAY),
            (&column(&new, |it| it.text), Type::TEXT_ARRAY),
            (&column(&new, |it| it.bytes), Type::BYTEA_ARRAY),
            (&attributes, Type::TEXT_ARRAY),
            (&column(&new, |it| it.absent), Type::BOOL_ARRAY),
            (&column(&new, |it| it.expected), Type::UUID_ARRAY),
        ];
        let rows = session.run(&self.statements.put_all, &parameters).await?;
        let outcome =
            |((row, id), (_, step)): ((_, &Uuid), &Step<'_>)| match write_result(slice::from_ref(row))? {
                Some(_) => Ok(Outcome::Put(version(*id))),
                None => Err(conflict(&precondition(step))),
            };
        Ok(rows.iter().zip(&ids).zip(run).map(outcome).collect())
    }

    pub(crate) async fn delete_all(
        &self,
        session: &Session,
        run: &[Step<'_>],
    ) -> Result<Vec<Result<Outcome>>, Error> {
        let parameters: [Parameter<'_>; 2] = [
            (&column(run, |(key, _)| key.as_str()), Type::TEXT_ARRAY),
            (&column(run, |(_, step)| expected_version(step).ok().flatten()), Type::UUID_ARRAY),
        ];
        let rows = session.run(&self.statements.delete_all, &parameters).await?;
        let outcome = |(row, (_, step)): (_, &Step<'_>)| match (write_result(&[row])?, precondition(step)) {
            (None, condition @ Precondition::Matches(_)) => Err(conflict(&condition)),
            _ => Ok(Outcome::Deleted),
        };
        Ok(iter::zip(rows, run).map(outcome).collect())
    }
}
