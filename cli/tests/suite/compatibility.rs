//! The stores of earlier releases, and the output that scripts parse.

mod format_2;
#[cfg(all(feature = "gossip", feature = "raft"))]
mod output_listing;
mod released;
