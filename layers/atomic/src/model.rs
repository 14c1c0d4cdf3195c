//! Explores all orders in which the requests of up to three processes reach the store.
//!
//! Each process runs the real layer, and can pause or crash between any two requests. It aborts
//! other batches without waiting. The version of a key is its content, as on S3. A put with a fault
//! loses its response or not, and stays in the network: it can be applied at any later time, also
//! again. [`invariants`] are checked in each state.

mod contents;
mod explore;
mod invariants;
mod process;
mod replay;

use explore::explore;
use process::{Op, Script};

/// A key that is missing at the start.
const X: usize = 0;
/// A key that has a value without a header at the start.
const Y: usize = 1;
/// Two commit records.
const A: u16 = 0;
const B: u16 = 512;

/// Returns a batch that reads both keys and writes `data` to both.
fn write_both(record: u16, data: &'static str) -> Script {
    Script::new(record, [Op::Get(X), Op::Get(Y), Op::Put(X, data), Op::Put(Y, data)])
}

/// Returns a batch that reads both keys and writes one of them.
fn write_after_reading_both(record: u16, key: usize, data: &'static str) -> Script {
    Script::new(record, [Op::Get(X), Op::Get(Y), Op::Put(key, data)])
}

/// Returns a write of a single key, which may abort one batch first.
fn single(op: Op) -> Script {
    Script::new(A, [op]).retries(1)
}

#[test]
fn batches_in_opposite_order() {
    explore(1, [write_both(A, "t"), write_both(B, "u").reversed().retries(1)]);
}

#[test]
fn batches_with_the_same_record() {
    explore(0, [write_both(A, "t"), write_both(A, "u").reversed().retries(1)]);
}

#[test]
fn write_skew() {
    explore(0, [write_after_reading_both(A, X, "t"), write_after_reading_both(B, Y, "u").retries(1)]);
}

#[test]
fn batch_and_delete() {
    explore(2, [write_both(A, "t"), single(Op::Delete(X))]);
}

#[test]
fn batch_and_put_of_the_same_data() {
    explore(2, [write_both(A, "t"), single(Op::Put(Y, contents::INITIAL))]);
}

#[test]
fn batch_and_reader() {
    explore(2, [write_both(A, "t"), Script::new(A, [Op::Get(X), Op::Get(Y)])]);
}

#[test]
fn reused_record_and_reader() {
    explore(0, [write_both(A, "t"), write_both(A, "u"), Script::new(A, [Op::Get(Y)])]);
}

#[test]
fn three_writers() {
    explore(0, [write_both(A, "t"), write_both(A, "u"), single(Op::Put(Y, "v"))]);
}

#[test]
fn abort_while_a_committed_intent_remains() {
    explore(0, [write_both(A, "t"), write_both(A, "u"), single(Op::Put(X, "v"))]);
}

#[test]
fn repeated_attempts_after_faults() {
    explore(2, [write_both(A, "t").retries(2)]);
}

#[test]
fn repeated_attempts_after_an_abort() {
    explore(1, [write_both(A, "t").retries(1), single(Op::Put(Y, "v"))]);
}

#[test]
fn batches_that_create_the_same_key() {
    let create = |record, data| Script::new(record, [Op::Create(X, data), Op::Put(Y, data)]).retries(1);
    explore(0, [create(A, "t"), create(B, "u").reversed()]);
}

#[test]
fn put_of_the_same_data_and_late_writes() {
    let same = || Script::new(A, [Op::Put(Y, "same")]);
    explore(2, [same(), same(), Script::new(A, [Op::Put(Y, "other")])]);
}

#[test]
fn lost_commit_and_reused_record() {
    // The second batch conflicts with its own finishing of the first one, so it needs a retry.
    explore(1, [write_both(A, "t").retries(1), write_both(A, "u").retries(1)]);
}

#[test]
fn dropped_write_that_frees_its_key() {
    explore(1, [write_both(A, "t").retries(1), Script::new(A, [Op::Put(Y, "v")]).dropped()]);
}

/// Shows why nothing removes tombstones while programs run: a late copy of the intent finds its key
/// missing again, and the deleted value returns.
#[test]
#[should_panic(expected = "T1: a batch changed the values twice")]
fn purge_of_a_tombstone_is_unsafe() {
    explore(2, [write_both(A, "t"), Script::new(A, [Op::Delete(X)]), Script::new(A, [Op::Purge(X)])]);
}
