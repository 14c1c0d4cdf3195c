//! The folder in which a store has Leasehold's records.
//!
//! It is `_leasehold/`. A combined store refuses that folder, because its underlying stores have
//! their records there. Its own folder repeats the name once more than those of its underlying
//! stores.

use super::Refusal;
use crate::{Error, ErrorKind, Object, Result, Store};

/// The start of the keys of all records.
pub const FOLDER: &str = "_leasehold/";
/// The number of combined stores that can contain each other.
pub const MAX_DEPTH: usize = 8;

/// Returns the folder of the records of `store`, and the record `name` if it exists.
///
/// If the store fails, the folder is the one that was tried last.
///
/// # Cost
/// One read. A served store that combines others takes two more for each level.
pub async fn find_record(store: &Store, name: &str) -> (String, Result<Option<Object>>) {
    let mut first_refusal = None;
    for folder in (1..=MAX_DEPTH).map(|depth| FOLDER.repeat(depth)) {
        match store.get(format!("{folder}{name}")).await {
            Err(error) if is_reserved(store, &folder, &error).await => _ = first_refusal.get_or_insert(error),
            result => return (folder, result),
        }
    }
    let error = first_refusal.expect("each folder was refused");
    let message = format!("at most {MAX_DEPTH} combined stores can contain each other; use fewer");
    match Refusal::of(&error) {
        Some(Refusal::ReservedKey) => (FOLDER.into(), Err(Error::invalid_input(message).with_store(store))),
        _ => (FOLDER.into(), Err(error)),
    }
}

/// Returns `true` if `error`, the result of a read in `folder`, is about the whole folder.
async fn is_reserved(store: &Store, folder: &str, error: &Error) -> bool {
    let is_refusal = |error: &Error| error.kind() == ErrorKind::InvalidInput;
    match Refusal::of(error) {
        Some(refusal) => refusal == Refusal::ReservedKey,
        // A served store sends no reason. Read a key that never exists, or a layer that rejects one
        // value would look like a reserved folder.
        None => {
            is_refusal(error)
                && store.get(format!("{folder}none")).await.is_err_and(|error| is_refusal(&error))
        }
    }
}
