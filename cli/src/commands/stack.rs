//! The command `stack`: prints the layers of a store and its guarantees.

use clap::Args;
use leasehold::{Capability, Level, MemberStore, Stack};
use serde_json::{Value, json};

use crate::{exit::CliError, operation::context, output};

#[derive(Args, Debug)]
#[command(after_help = "\
The first lines are the layers from the top down, each with the guarantees that it removes. The \
last one is the store. If it combines several stores, they follow with their keys and layers. Then \
follows each guarantee, and whether it holds for a program that uses the stack. For an S3 \
server other than AWS, the last lines say what its test has found.")]
pub(crate) struct StackArgs {
    /// Print one line of JSON, which also contains the size limits
    #[arg(long)]
    json: bool,
}

pub(crate) async fn run(arguments: StackArgs, url: String) -> Result<u8, CliError> {
    let stack = Stack::from_url(&url)?;
    let store = context().handle().of(stack.open_existing().await?.store);
    let levels = store.levels();
    // The rest needs no server, so it is also printed during an outage.
    let servers = stack.server_findings().await.unwrap_or_else(|error| {
        output::print_warning(&format!("the test of the server cannot be read: {error}"));
        Vec::new()
    });
    let capabilities = store.capabilities();
    if arguments.json {
        let limits = capabilities.limits();
        output::print_json(&json!({
            "levels": levels_json(&levels),
            "guarantees": capabilities.iter().map(Capability::name).collect::<Vec<_>>(),
            "servers": Value::from_iter(servers.iter().map(|(store, found)| json!({"store": store, "findings": found}))),
            "limits": {
                "max_value_bytes": limits.max_value_bytes,
                "max_key_bytes": limits.max_key_bytes,
                "max_batch_operations": limits.max_batch_operations,
                "max_attributes_bytes": limits.max_attributes_bytes,
            },
        }))?;
        return Ok(0);
    }
    let lines = level_lines(&levels, 0);
    let width = lines.iter().map(|(name, _)| name.len()).max().unwrap_or(0);
    for (name, weakened) in &lines {
        let line = match weakened.join(", ") {
            names if names.is_empty() => name.clone(),
            names => format!("{name:width$}  weakens {names}"),
        };
        output::print_line(&line)?;
    }
    output::print_line("")?;
    for capability in Capability::ALL {
        let (answer, reason) = match capabilities.supports(capability) {
            true => ("yes", String::new()),
            false => ("no", format!("  {}", reason(&levels, capability))),
        };
        output::print_line(&format!("{:20} {answer}{reason}", label(capability)))?;
    }
    for (store, findings) in servers {
        let found =
            if findings.is_empty() { "has passed its test".to_owned() } else { findings.join("\n  ") };
        output::print_line(&format!("\nthe server of {store}:\n  {found}"))?;
    }
    Ok(0)
}

/// Returns the name of `capability` in the text form. JSON has [`Capability::name`].
fn label(capability: Capability) -> &'static str {
    match capability {
        Capability::Linearizable => "linearizable reads",
        Capability::AtomicBatch => "atomic batches",
        Capability::LatestReads => "latest reads",
        _ => capability.name(),
    }
}

fn weakened_names(level: &Level) -> Vec<&'static str> {
    level.weakened.iter().map(|capability| capability.name()).collect()
}

/// Returns a line for each level, from the top down: its name, and the capabilities that it
/// removes.
fn level_lines(levels: &[Level], indent: usize) -> Vec<(String, Vec<&'static str>)> {
    let mut lines = Vec::new();
    for level in levels.iter().rev() {
        let weakened = level.weakened.iter().map(|capability| label(*capability)).collect();
        lines.push((format!("{:indent$}{}", "", level.name), weakened));
        for member in &level.members {
            lines.push((format!("{:indent$}  {}", "", member.role), Vec::new()));
            lines.extend(level_lines(&member.levels, indent + 4));
        }
    }
    lines
}

fn levels_json(levels: &[Level]) -> Value {
    let member_json =
        |member: &MemberStore| json!({"role": member.role, "levels": levels_json(&member.levels)});
    let level_json = |level: &Level| {
        let mut json = json!({"name": level.name, "weakens": weakened_names(level)});
        if !level.members.is_empty() {
            json["members"] = level.members.iter().map(member_json).collect();
        }
        json
    };
    levels.iter().rev().map(level_json).collect()
}

/// Returns why a stack does not support `capability`.
fn reason(levels: &[Level], capability: Capability) -> String {
    if let Some(level) = levels.iter().find(|level| level.weakened.contains(&capability)) {
        return format!("because of {}", level.name);
    }
    let lacks = |levels: &[Level]| levels.last().is_some_and(|top| !top.capabilities.supports(capability));
    let mut members = levels.iter().flat_map(|level| &level.members);
    match members.find(|member| lacks(&member.levels)) {
        Some(member) => format!("{}, for {}", reason(&member.levels, capability), member.role),
        None => "not supported by the store".to_owned(),
    }
}
