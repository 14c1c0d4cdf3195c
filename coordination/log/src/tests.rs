//! Tests of whole logs. They run on a simulated clock, except for some of consumers.

mod backup;
mod blocks;
mod callers;
mod closed;
mod consumers;
mod cost;
mod damage;
mod messages;
mod network;
mod operations;
mod oracle;
mod retention;
mod scaling;
mod simulation;
mod timeline;

use leasehold_core::{ErrorKind, Result, Store};

use crate::{Log, Message, Position, Reader, Writer};

const FOLDER: &str = "_cluster/logs/log/";

fn at(offset: u64) -> Position {
    Position::new(0, 0, offset)
}

/// Appends each number as a message in a slot of its own.
async fn append_numbers(writer: &Writer, numbers: std::ops::Range<u64>) {
    for number in numbers {
        writer.append(Message::new(number.to_string())).await.unwrap();
    }
}

/// Creates a shared log with the messages from 0 to `count`.
async fn log_with(store: &Store, count: u64) -> Log {
    let log = Log::create(store, "log").await.unwrap();
    let writer = log.writer();
    append_numbers(&writer, 0..count).await;
    writer.close().await;
    log
}

async fn numbers(mut reader: Reader) -> Result<Vec<u64>> {
    let mut numbers = Vec::new();
    while let Some(message) = reader.next().await? {
        numbers.push(str::from_utf8(&message.value).unwrap().trim().parse().unwrap());
    }
    Ok(numbers)
}

/// Returns the keys that start with `prefix` in the first partition.
async fn keys(store: &Store, prefix: &str) -> Vec<String> {
    let entries = store.list(format!("{FOLDER}0/0/{prefix}")).await.unwrap();
    entries.into_iter().map(|entry| entry.key.to_string()).collect()
}

#[track_caller]
fn assert_fails<T: std::fmt::Debug>(result: Result<T>, kind: ErrorKind, words: &str) {
    let error = result.unwrap_err();
    assert!(
        error.kind() == kind && error.to_string().contains(words) && !error.is_indeterminate(),
        "{error:?}"
    );
}
