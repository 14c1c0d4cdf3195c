//! The findings as JSON.

use leasehold::Capability;
use leasehold_conformance::{Amount, Call, CaseReport, Counts};
use serde_json::{Map, Value, json};

use super::findings::{Findings, repeat_command, result, timestamp};

pub(super) fn document(findings: &Findings) -> Value {
    let report = &findings.report;
    let Counts { passed, failed, skipped, undecided, .. } = report.counts();
    let capabilities = report.capabilities.iter().flat_map(|capabilities| capabilities.iter());
    let verdicts = findings.verdicts().map(|(purpose, verdict)| {
        let case = verdict.case().map(|case| case.name);
        let tested = amounts(&report.tested(purpose));
        let fields =
            json!({"verdict": verdict.name(), "reason": verdict.why(), "case": case, "tested": tested});
        (purpose.name().to_owned(), fields)
    });
    let promises = report.promises().into_iter().map(|(promise, outcome)| {
        json!({"promise": promise.to_string(), "result": result(outcome), "explanation": promise.explanation()})
    });
    let parameters = findings.probes.iter().map(|probe| {
        let worst = probe.worst_case();
        json!({
            "parameter": probe.probe.parameter(),
            "result": result(&worst.outcome),
            "reason": worst.outcome.why(),
            "tested": amounts(&probe.tested()),
            "evidence": worst.outcome.is_failure().then(|| case(&probe.command, worst)),
        })
    });
    json!({
        "subject": report.subject,
        "ok": findings.exit_code(&[]) == 0,
        "started": timestamp(findings.started),
        "seed": report.seed,
        "passed": passed,
        "failed": failed,
        "skipped": skipped,
        "undecided": undecided,
        "capabilities": capabilities.map(Capability::name).collect::<Vec<_>>(),
        "verdicts": verdicts.collect::<Map<_, _>>(),
        "promises": promises.collect::<Vec<_>>(),
        "parameters": parameters.collect::<Vec<_>>(),
        "refused_keys": findings.refused_keys(),
        "cases": report.cases.iter().map(|each| case(&findings.command, each)).collect::<Vec<_>>(),
        "cleanup_error": findings.cleanup_error(),
        "remaining_keys": findings.remaining_keys(),
        "unsettled_writes": findings.unsettled_writes(),
        "stopped": report.stopped,
    })
}

fn amounts(amounts: &[Amount]) -> Map<String, Value> {
    amounts.iter().map(|amount| (amount.measure.name().to_owned(), amount.count.into())).collect()
}

fn case(command: &str, case: &CaseReport) -> Value {
    json!({
        "promise": case.promise.to_string(),
        "name": case.name,
        "outcome": case.outcome.name(),
        "reason": case.outcome.why(),
        "milliseconds": case.elapsed.as_millis() as u64,
        "runs": case.runs,
        "repeat": case.outcome.is_failure().then(|| repeat_command(command, case)),
        "calls": case.calls.iter().map(call).collect::<Vec<_>>(),
        "history": case.history.iter().map(call).collect::<Vec<_>>(),
    })
}

fn call(call: &Call) -> Value {
    json!({
        "client": call.client,
        "request": call.request,
        "response": call.response,
        "start": call.start,
        "end": call.end,
        "time": call.time.map(timestamp),
        "key": call.key,
        "request_ids": call.request_ids,
    })
}
