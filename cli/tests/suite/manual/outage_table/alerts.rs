//! [`Alerts`]: evaluates the documented rules with the `promtool` of Prometheus.

use std::{collections::HashMap, fs, process::Command, time::UNIX_EPOCH};

use leasehold::{Clock, SystemClock};
use serde_json::json;
use tempfile::TempDir;

use crate::support::run;

/// The time for which a state lasts, in minutes. No rule waits longer.
const MINUTES: u32 = 16;

/// A directory with the rules.
pub(super) struct Alerts(TempDir);

impl Alerts {
    /// Reads the rules of a document. Returns `None` if `promtool` is not installed.
    pub(super) fn of(document: &str) -> Option<Self> {
        if Command::new("promtool").arg("--version").output().is_err() {
            leasehold_testkit::skip("promtool", "install Prometheus");
            return None;
        }
        let directory = tempfile::tempdir().unwrap();
        let rules = document.split_once("```yaml\n").unwrap().1.split_once("```").unwrap().0;
        fs::write(directory.path().join("rules.yml"), rules).unwrap();
        Some(Self(directory))
    }

    /// Returns `true` if `alert` fires when the metrics of some processes stay as they are in
    /// `after`.
    ///
    /// Each counter continues to grow by its increase since `before` in each minute.
    pub(super) fn fires(&self, alert: &str, before: &[String], after: &[String]) -> bool {
        // The clock of the evaluation starts at zero.
        let now = SystemClock.wall().duration_since(UNIX_EPOCH).unwrap().as_secs_f64();
        let mut input = Vec::new();
        for (instance, (before, after)) in before.iter().zip(after).enumerate() {
            let before = samples(before);
            for (series, value) in samples(after) {
                let (name, labels) = series.split_once('{').unwrap_or((series, "}"));
                let first = if name.ends_with("_timestamp_seconds") { value - now } else { value };
                let increase = (value - before.get(series).unwrap_or(&0.0)).max(0.0);
                let step = if name.ends_with("_total") { increase } else { 0.0 };
                input.push(json!({
                    "series": format!("{name}{{instance=\"{instance}\",{labels}"),
                    "values": format!("{first}+{step}x{MINUTES}"),
                }));
            }
        }
        let query = json!({
            "expr": format!("count(ALERTS{{alertname=\"{alert}\",alertstate=\"firing\"}}) > bool 0"),
            "eval_time": format!("{MINUTES}m"),
            "exp_samples": [{"labels": "{}", "value": 1}],
        });
        let test = json!({"interval": "1m", "input_series": input, "promql_expr_test": [query]});
        let file = json!({"rule_files": ["rules.yml"], "tests": [test]});
        fs::write(self.0.path().join("test.yml"), file.to_string()).unwrap();
        run(Command::new("promtool").args(["test", "rules", "test.yml"]).current_dir(&self.0)).code == 0
    }
}

/// Returns the value of each series in the text format, except the buckets of histograms.
fn samples(text: &str) -> HashMap<&str, f64> {
    let lines = text.lines().filter(|line| line.starts_with("leasehold_") && !line.contains("_bucket{"));
    lines
        .map(|line| line.rsplit_once(' ').unwrap())
        .map(|(series, value)| (series, value.parse().unwrap()))
        .collect()
}
