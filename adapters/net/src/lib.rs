//! TCP connections and the checks of certificates, for the adapters of Leasehold.
//!
//! Applications do not need this crate.

mod certificate;
mod tcp;
mod verifier;

pub use certificate::Certificate;
pub use tcp::{ADDRESS_HEAD_START, TcpConnector, first_success};
pub use verifier::{Roots, Verifier};
