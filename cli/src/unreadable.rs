//! Lets a list continue after a record that cannot be read.

use std::{cell::RefCell, collections::BTreeSet};

use leasehold::{ErrorKind, Result};

use crate::{
    exit::{CliError, EXIT_FAILED},
    output,
};

/// The records that a command has left out.
#[derive(Debug, Default)]
pub(crate) struct UnreadableRecords {
    errors: RefCell<BTreeSet<String>>,
}

impl UnreadableRecords {
    /// Returns `None` instead of an error that concerns only one record, and prints it once.
    pub(crate) fn skip<T>(&self, read: Result<Option<T>>) -> Result<Option<T>> {
        use ErrorKind::{Corrupt, InvalidInput, PermissionDenied};
        match read {
            Err(error) if matches!(error.kind(), Corrupt | InvalidInput | PermissionDenied) => {
                let message = CliError::from(error).message;
                if self.errors.borrow_mut().insert(message.clone()) {
                    output::print_error(&message);
                }
                Ok(None)
            }
            read => read,
        }
    }

    /// Returns the exit code, which shows scripts whether the list is complete.
    pub(crate) fn exit_code(&self) -> u8 {
        if self.errors.borrow().is_empty() { 0 } else { EXIT_FAILED }
    }
}
