//! Opens a store by its URL, or with its layers from a stack file.
//!
//! Applications use these items through the crate `leasehold`. Those that it does not export serve
//! the operations and the command, and can change in any release.

#![cfg_attr(docsrs, feature(doc_cfg))]

mod guard;
mod registry;
#[cfg(feature = "stack")]
mod stack;
#[cfg(feature = "stack")]
mod upgrade;
mod url;

pub use guard::Frames;
pub use registry::Registry;
#[cfg(feature = "stack")]
pub use stack::*;
#[cfg(feature = "stack")]
pub use upgrade::{Upgrade, UpgradeEvent, UpgradeReport, upgrade};
pub use url::{
    create, open, open_existing,
    scheme::{OpenRequest, Scheme},
};
