//! The result of a run: one line of JSON, or a summary of at most 80 columns.

use serde_json::json;

use crate::{cluster::Cluster, files::Files, state::State, verify::Findings};

/// Returns the exit code (0 if every result is correct, and 1 if not) and the text for stdout.
pub(crate) fn report(files: &Files, cluster: &Cluster, findings: &Findings) -> (u8, String) {
    let args = &cluster.task.args;
    let Findings { lost, duplicated, mismatched, token_regressions, changed } = findings;
    let [lost, duplicated, mismatched, token_regressions, changed] =
        [lost, duplicated, mismatched, token_regressions, changed].map(Vec::len);
    let State { stale_refused, stale_accepted, shards, acknowledged, failovers, .. } = &cluster.state;
    let mut failovers: Vec<u64> = failovers.iter().map(|time| time.as_millis() as u64).collect();
    failovers.sort_unstable();
    let median = failovers.get(failovers.len() / 2).copied().unwrap_or_default();
    let maximum = failovers.last().copied().unwrap_or_default();
    let (count, bytes, shards) = (files.files.len(), files.bytes, shards.len());
    let (takeovers, nodes, seed) = (failovers.len(), args.nodes, args.seed.unwrap_or_default());
    let (coordinator, seconds) = (json!(args.coordinator), cluster.view.elapsed().as_secs_f64());

    let is_correct = findings.errors().next().is_none() && *stale_accepted == 0;
    // Without a takeover, a refused write and a verified file, the run proves nothing.
    let ok = is_correct && takeovers > 0 && *stale_refused > 0 && changed < count;
    let text = if args.json {
        json!({
            "ok": ok, "files": count, "bytes": bytes, "skipped": files.skipped.values().sum::<usize>(),
            "shards": shards, "nodes": nodes, "coordinator": coordinator, "seed": seed,
            "takeovers": takeovers, "failover_ms": { "p50": median, "max": maximum },
            "stale_writes_refused": stale_refused, "stale_writes_accepted": stale_accepted,
            "acknowledged": acknowledged.len(), "lost": lost, "duplicated": duplicated,
            "mismatched": mismatched, "token_regressions": token_regressions, "changed": changed,
            "seconds": (seconds * 10.0).round() / 10.0,
        })
        .to_string()
    } else {
        format!(
            "\
files         {count} ({bytes} bytes) in {shards} shards
nodes         {nodes}, coordinator {}, seed {seed}
takeovers     {takeovers} (median {median} ms, maximum {maximum} ms)
stale writes  {stale_refused} refused, {stale_accepted} accepted
results       {lost} lost, {duplicated} duplicated, {mismatched} wrong, {changed} unverified (changed)
tokens        {token_regressions} out of order
{}",
            coordinator.as_str().unwrap_or_default(),
            if ok { "verified: every result is correct" } else { "NOT VERIFIED" },
        )
    };
    (u8::from(!ok), text + "\n")
}
