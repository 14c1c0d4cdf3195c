//! Serves the calls of programs: writes to the primary, and reads from it or from a replica.

pub(super) mod adapter;
pub(super) mod circuit_breaker;
pub(super) mod own_write;
pub(super) mod quorum;
pub(super) mod read_order;
pub(super) mod read_replica;
