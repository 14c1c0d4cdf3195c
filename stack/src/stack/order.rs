//! The check that the layers of a stack are in an order that makes sense.

use leasehold_core::Result;

use super::{
    Stack,
    error::at_line,
    settings::{BatchMode, CacheMode, LayerSettings},
};

/// Pairs of layers in the wrong order: the upper layer, the lower layer, and the reason.
const WRONG_ORDERS: [(&str, &str, &str); 10] = [
    ("atomic", "bounded-staleness", "transactions need linearizable reads: use the mode \"revalidate\""),
    ("atomic", "write-behind", "transactions need stored writes: use the mode \"group-commit\""),
    ("atomic", "read-only", "atomic needs a store with conditional writes: put read-only above atomic"),
    ("encrypt", "compress", "encrypted data cannot be compressed: put compress above encrypt"),
    ("retry", "cache", "only requests that the cache sends to the store need retries: put retry below cache"),
    ("timeout", "write-behind", "callers do not wait for delayed writes: put timeout below batch"),
    ("retry", "write-behind", "delayed writes would not be retried: put retry below batch"),
    ("disk-cache", "encrypt", "the disk would contain decrypted values: put encrypt above cache"),
    ("limit", "cache", "reads from memory need no limit: put limit below cache"),
    ("write-behind", "read-only", "every delayed write would fail: remove one of them"),
];

/// Layers that can only be used once.
const ONCE: [&str; 6] = ["atomic", "batch", "cache", "compress", "encrypt", "retry"];

/// Checks the order of `layers`, which are listed from the bottom to the top with their line
/// numbers. `members` are the stacks below them.
pub(super) fn check_order(layers: &[(usize, LayerSettings)], members: &[&Stack]) -> Result<()> {
    let has_encrypted_member = members.iter().any(|member| member.encrypts());
    for (position, (line, layer)) in layers.iter().enumerate() {
        if layer.name() == "atomic" && members.iter().any(|member| member.has_atomic()) {
            let message = "another stack file below this one has atomic already; remove it here";
            return Err(at_line(*line, message.to_owned()));
        }
        let is_encrypted_above = layers[position + 1..].iter().any(|(_, upper)| upper.name() == "encrypt");
        if has_encrypted_member && !is_encrypted_above && is("disk-cache", layer) {
            let message =
                "the disk would contain decrypted values of another stack file: put encrypt above cache";
            return Err(at_line(*line, message.to_owned()));
        }
        for (lower_line, lower) in &layers[..position] {
            let wrong = WRONG_ORDERS
                .iter()
                .find(|(upper_name, lower_name, _)| is(upper_name, layer) && is(lower_name, lower));
            if let Some((_, _, reason)) = wrong {
                let message =
                    format!("{} is above the {} of line {lower_line}: {reason}", layer.name(), lower.name());
                return Err(at_line(*line, message));
            }
            if ONCE.contains(&layer.name()) && layer.name() == lower.name() {
                let message =
                    format!("there is a {} in line {lower_line} already; remove one of them", layer.name());
                return Err(at_line(*line, message));
            }
        }
    }
    Ok(())
}

/// Returns `true` if `name` is the name of the layer, or of a mode on which the order depends.
fn is(name: &str, layer: &LayerSettings) -> bool {
    match (name, layer) {
        ("write-behind", LayerSettings::Batch(batch)) => batch.mode == BatchMode::WriteBehind,
        ("disk-cache", LayerSettings::Cache(cache)) => cache.disk.is_some(),
        ("bounded-staleness", LayerSettings::Cache(cache)) => {
            matches!(cache.mode, CacheMode::BoundedStaleness)
        }
        _ => name == layer.name(),
    }
}
