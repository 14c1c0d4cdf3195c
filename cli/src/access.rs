//! The certificates and access tokens with which a server accepts its callers.

pub(crate) mod certificates;
pub(crate) mod chain;
pub(crate) mod files;
pub(crate) mod reload;
pub(crate) mod tokens;
