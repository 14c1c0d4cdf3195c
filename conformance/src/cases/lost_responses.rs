//! C5: a write whose response is lost is reported as applied, as rejected, or as unknown.

use leasehold_core::{Bytes, Capability, Precondition, Result};

use crate::{
    Case, CaseContext, CaseResult,
    case::case,
    context::{ensure, read_value},
};

pub(super) const CASES: &[Case] = &[CASE];
pub(crate) const CASE: Case = case!(C5, writes_with_lost_responses_report_their_true_outcome);

/// The number of different writes. The case sends each in turn, through a new lossy handle.
pub(crate) const KINDS: usize = 5;

async fn writes_with_lost_responses_report_their_true_outcome(context: CaseContext) -> CaseResult {
    let (store, has_conditions) = (context.store(), context.claims(Capability::ConditionalPut));
    for round in 0..context.lossy_rounds() {
        let lossy = context.open_lossy().await?;
        // A write with an unknown outcome may be applied later, so each round has its own key.
        let key = format!("k{round}");
        let version = if round % KINDS == 0 { None } else { Some(store.put(&key, "1").await?) };
        let before = version.as_ref().map(|_| "1");
        let precondition = match version.clone() {
            None if has_conditions => Precondition::Absent,
            Some(version) if has_conditions && round % KINDS == 1 => Precondition::Matches(version),
            _ => Precondition::None,
        };
        let is_delete = round % KINDS == 4 && context.claims(Capability::ConditionalDelete);
        let result = match (round % KINDS, version) {
            (_, Some(version)) if is_delete => lossy.delete(&key).if_match(version).await,
            (3, _) => lossy.increment(&key, 1).await.map(drop),
            _ => lossy.put(&key, "2").precondition(precondition).await.map(drop),
        };
        // The lost response is the purpose of this case. It does not excuse a wrong result.
        context.journal().dismiss_doubt();
        expect_outcome(&result, before, (!is_delete).then_some("2"), read_value(store, &key).await?)?;
    }
    Ok(())
}

/// Checks that the `stored` value agrees with the `result` of a write that changes `before` to
/// `after`.
fn expect_outcome(
    result: &Result<()>,
    before: Option<&str>,
    after: Option<&str>,
    stored: Option<Bytes>,
) -> CaseResult {
    let stored = stored.map(|bytes| String::from_utf8_lossy(&bytes).trim_ascii_end().to_owned());
    let (is_applied, is_unchanged) = (stored.as_deref() == after, stored.as_deref() == before);
    let (outcome, is_true) = match result {
        Ok(()) => ("applied", is_applied),
        Err(error) if error.is_indeterminate() => ("unknown", is_applied || is_unchanged),
        Err(_) => ("rejected", is_unchanged),
    };
    let stored = stored.as_deref().unwrap_or("missing");
    let write = if after.is_some() { "a write of the value 2" } else { "a delete" };
    ensure!(is_true, "{write} was reported as {outcome}, but the value is {stored}");
    Ok(())
}
