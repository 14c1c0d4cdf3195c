//! Describes the rules and the decisions by which a log is resized.

use leasehold_log::{Scaling, ScalingPlan};
use serde_json::json;

use crate::{
    Summary,
    text::{messages, size},
};

/// Describes the rules of a log, or that it has none.
pub fn describe_scaling(scaling: Option<Scaling>) -> Summary {
    let Some(Scaling { min_partitions: min, max_partitions: max, max_rate, max_bytes, min_interval, .. }) =
        scaling
    else {
        return Summary::new(json!({})).line("scaling: off");
    };
    let json = json!({
        "min_partitions": min,
        "max_partitions": max,
        "max_rate": max_rate,
        "max_bytes": max_bytes,
        "min_interval_seconds": min_interval.as_secs(),
    });
    let rate = max_rate.map(|rate| format!("{} a second", messages(rate)));
    let limits = Vec::from_iter(rate.into_iter().chain(max_bytes.map(size))).join(" and ");
    let interval = humantime::format_duration(min_interval);
    Summary::new(json)
        .line(format!("scaling: {min} to {max} partitions with up to {limits} each, measured for {interval}"))
}

/// Describes the rules of a log with its last decisions and the next one.
pub fn describe_scaling_plan(plan: &ScalingPlan) -> Summary {
    let mut summary = describe_scaling(Some(plan.scaling));
    summary.json["planned_partitions"] = plan.to.into();
    summary.json["reason"] = plan.reason.to_string().into();
    summary.json["last_decision"] = json!(plan.last_decision);
    summary.json["last_resize"] = json!(plan.last_resize);
    summary
        .line(format!("last resize: {}", plan.last_resize.as_deref().unwrap_or("-")))
        .line(format!("last decision: {}", plan.last_decision.as_deref().unwrap_or("-")))
        .line(format!("plan: {plan}"))
}
