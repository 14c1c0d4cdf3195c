//! The native part of `pyleasehold`. The public API is in `python/pyleasehold`.
//!
//! Each operation returns a [`Call`](call::Call), for which a thread or an event loop waits. No
//! Rust thread calls Python. So none needs the GIL, and none can crash an interpreter that exits.

mod attempts;
mod call;
mod connection;
mod convert;
mod deadline;
mod download;
mod held;
mod process;
mod sessions;
mod store;
mod values;

#[pyo3::pymodule(gil_used = true)]
mod _native {
    #[pymodule_export]
    use crate::{
        attempts::{Attempts, Transaction},
        call::{Call, Completions, close_stores},
        download::Download,
        held::Held,
        process::after_fork,
        store::Store,
        values::Values,
    };

    #[pymodule_export]
    const VERSION: &str = env!("CARGO_PKG_VERSION");
}
