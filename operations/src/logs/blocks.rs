//! Describes the problems of the block stores of a log.

use leasehold_core::{Store, safety::Encoding};
use leasehold_log::BlockStatus;
use leasehold_stack::Stack;

use crate::{explain, text::count};

/// The next step for a block store that lacks the encryption of its log.
pub(crate) const ENCRYPT_ADVICE: &str =
    "migrate it to a stack file with the layer encrypt, and run leasehold log repair --replace";

/// Returns the messages about the block stores that fail, and the copies that are missing.
pub(crate) fn block_problems(status: &BlockStatus) -> Vec<String> {
    let errors = status.stores.iter().filter_map(|store| store.problem.clone());
    let mut problems = Vec::from_iter(errors.map(|error| explain(&error)));
    problems.dedup();
    if let Some(end) = status.unreadable.first() {
        let count = count(status.unreadable.len() as u64, "block", "blocks");
        problems.push(format!(
            "no usable store has {count}, the first before position {end}; see docs/block-stores.md"
        ));
    } else if status.missing() > 0 {
        let count = count(status.missing(), "copy is", "copies are");
        problems.push(format!("{count} missing; run leasehold log repair when all block stores work"));
    }
    problems
}

/// Returns a block store without encryption, if the log's own `store` encrypts.
///
/// A migration can add the layer `encrypt` after the log was created.
pub(crate) fn unencrypted_store<'a>(store: &Store, status: &'a BlockStatus) -> Option<&'a str> {
    let mut addresses = status.stores.iter().map(|blocks| &*blocks.address);
    let plain = addresses.find(|address| Stack::from_url(address).is_ok_and(|stack| !stack.encrypts()));
    plain.filter(|_| Encoding::of(store).encrypts())
}

/// Returns the problems of the blocks of the log `name`, each with that name.
pub fn named_block_problems(name: &str, status: Option<&BlockStatus>) -> Vec<String> {
    status.into_iter().flat_map(block_problems).map(|problem| format!("log {name:?}: {problem}")).collect()
}
