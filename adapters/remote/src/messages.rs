//! The messages of the protocol: Protocol Buffers over gRPC, in the service `leasehold.v1.Store`.
//!
//! Clients and servers can have different versions. So numbers and types never change. A field can
//! be added under a new number, and older versions ignore it. If a server must not ignore it, such
//! as a new precondition, it belongs to a new call or needs a new capability.
//!
//! This is version 1 of the protocol. The path of each call contains the version, so a server
//! refuses a call of another one by name.
//!
//! Raft clusters store the public messages in their logs and snapshots. A new field in one of them
//! also needs a new format of clusters, which `format.rs` in `leasehold-raft` describes. The
//! fields `min_index`, `latest` and `index` need none, because no stored message has them.

#[rustfmt::skip]
#[expect(missing_docs, unreachable_pub, reason = "it is generated")]
mod generated;

pub use self::generated::{batch_operation::Kind as BatchOperationKind, *};
