//! Checks that the logs have all their messages and blocks.

use leasehold_core::{Error, ErrorKind, Result, Store};
use leasehold_log::{Cut, Log};

use super::report::CheckedPart;
use crate::{
    Context, Mode,
    contested::Contested,
    explain, health,
    logs::{
        addresses::opener_with,
        blocks::{ENCRYPT_ADVICE, block_problems, unencrypted_store},
        found::FoundLogs,
    },
    text::count,
};

/// The amounts that were checked.
#[derive(Default)]
struct Totals {
    messages: u64,
    blocks: u64,
}

/// Checks each log. Returns `None` if there is none.
pub(super) async fn check(
    cx: &Context,
    store: &Store,
    found: &FoundLogs,
    reads_all: bool,
    contested: &mut Contested,
) -> Option<CheckedPart> {
    let logs = found.open(store, &opener_with(&cx.registry, Mode::DryRun)).await;
    let (mut part, mut totals, number) = (CheckedPart::new("logs"), Totals::default(), logs.len() as u64);
    for (name, log) in logs {
        let result =
            async { check_log(&mut part, store, &name, &log?, reads_all, &mut totals, contested).await };
        if let Err(error) = result.await {
            part.problem(format!("Log “{name}” cannot be read"), explain(&error));
        }
    }
    part.checked(count(number, "log", "logs"));
    part.checked(count(totals.messages, "message", "messages"));
    if totals.blocks > 0 {
        part.checked(count(totals.blocks, "block", "blocks"));
    }
    (number > 0).then_some(part)
}

async fn check_log(
    part: &mut CheckedPart,
    store: &Store,
    name: &str,
    log: &Log,
    reads_all: bool,
    totals: &mut Totals,
    contested: &mut Contested,
) -> Result<()> {
    let blocks = if reads_all { log.verify_blocks().await? } else { log.block_status().await? };
    if let Some(blocks) = blocks {
        totals.blocks += blocks.blocks;
        contested.add_blocks(&blocks);
        for problem in block_problems(&blocks) {
            part.problem(format!("The blocks of log “{name}” are not complete"), problem);
        }
        if let Some(address) = unencrypted_store(store, &blocks) {
            let fact = format!("Log “{name}” is encrypted, but its block store {address:?} is not");
            part.warning(fact, ENCRYPT_ADVICE);
        }
        if !blocks.unreadable.is_empty() {
            part.skip(format!("the messages of log “{name}”, because it lacks blocks"));
            return Ok(());
        }
    }
    let gaps = lasting_gaps(log).await?;
    for Cut { first, end, .. } in &gaps {
        let fact = format!("Log “{name}” lacks messages, and is whole only from {first} up to {end}");
        part.problem(fact, r#"see "Damage" in docs/log.md, and leasehold log repair --help"#);
    }
    if !gaps.is_empty() {
        return Ok(());
    }
    let (status, mut section) = (log.status().await?, health::logs::section());
    health::logs::add(&mut section, name, &status);
    part.add(section);
    totals.messages += if reads_all { read_messages(log).await? } else { status.messages() };
    Ok(())
}

/// Returns the gaps that two searches find. A compaction during one search looks like a gap.
async fn lasting_gaps(log: &Log) -> Result<Vec<Cut>> {
    let mut gaps = log.find_gaps().await?;
    gaps.retain(|gap| !gap.is_lossless);
    if !gaps.is_empty() {
        let again = log.find_gaps().await?;
        gaps.retain(|gap| again.iter().any(|other| !other.is_lossless && other.end == gap.end));
    }
    Ok(gaps)
}

/// Reads all messages, and returns their number.
async fn read_messages(log: &Log) -> Result<u64> {
    let read = || async {
        let (mut reader, mut count) = (log.read_all(), 0);
        while reader.next().await?.is_some() {
            count += 1;
        }
        Ok::<u64, Error>(count)
    };
    match read().await {
        // The retention has removed the next message.
        Err(error) if error.kind() == ErrorKind::InvalidInput => read().await,
        result => result,
    }
}
