//! Serves a store to other hosts, and uses a store that another host serves.
//!
//! A [`StoreServer`] gives access to any store with its layers. [`Remote`] is the adapter for its
//! clients. All promises of the store hold over the network, too: compare-and-swap is exact, and
//! changes are notified. If a response is lost, the client asks the server for the outcome.
//!
//! # Security
//!
//! Clients need an [`AccessToken`], or a certificate. A server without TLS accepts only connections
//! from its own machine.
//!
//! # Monitoring
//!
//! A server warns of refused clients and of failed requests through `tracing`. It counts requests
//! in the recorder of the crate `metrics`, which must be installed before the server starts.
//!
//! # Cost
//!
//! - Each operation is one request over HTTP/2 (gRPC).
//! - Values of more than 256 KiB are sent in parts, so their size does not matter for memory.
//!   `batch` keeps up to 16 MiB in memory.
//! - A server remembers the outcome of each write until the next write of the same client. All
//!   outcomes together have at most 128 MiB.
//!
//! # Limitations
//!
//! - The outcome of a write is unknown if the server ends before the client has received it.
//! - The values of an atomic batch have at most 16 MiB in total.

// The adapter, with one file for each group of operations.
mod adapter;
mod batch;
mod list;
mod open;
mod value;

// The connection to the servers.
mod certificate_files;
mod client;
mod consistency;
mod failure;
mod router;
mod session;

// The protocol, which clients and servers share.
mod convert;
mod errors;
mod group_id;
mod messages;

mod server;

pub use adapter::Remote;
pub use consistency::Consistency;
pub use open::{DEFAULT_PORT, RemoteBuilder};
pub use router::Routing;
#[doc(hidden)]
pub use server::fuzzing;
pub use server::{AccessToken, Role, ServerCredentials, StoreServer, StoreServerHandle};

/// The size of the largest part of a value in one message.
const MAX_CONTENT_BYTES: usize = 256 << 10;
/// The largest size of a batch in one request or response, as it is estimated.
const MAX_BATCH_BYTES: usize = 16 << 20;
/// The estimated size of an operation or its result, without keys, attributes and contents.
const OPERATION_BYTES: usize = 64;
/// The estimated size of an attribute, without its name and its value.
const ATTRIBUTE_BYTES: usize = 8;
/// The size of the largest message. This is more than an estimated batch can have.
const MAX_MESSAGE_BYTES: usize = 64 << 20;

/// The messages of the protocol, and what a member of a Raft cluster needs.
///
/// These Rust items are not part of the public interface. The encoded messages never change: they
/// are version 1 of the protocol, and the logs of clusters contain them.
#[doc(hidden)]
pub mod protocol {
    pub use crate::{
        batch::{conditions_unsupported, fits_into_request, to_message, to_outcome},
        errors::{SessionEnded, outcome_forgotten, to_status, write_id_reused},
        failure::to_error,
        messages::{
            BatchCondition, BatchOperation, BatchOperationKind, BatchPut, BatchRequest, BatchResult,
            DeleteTarget, ErrorMessage, GetRequest, GetResponse, IncrementRequest, MetadataMessage,
            OutcomeRequest, OutcomeResponse, PutTarget, WriteId, WriteResponse,
        },
        open::to_header,
        server::{
            ClusterAccess, ReplicatedStore, certificate_role, check_encryption, pem_role, tls_config,
            to_batch_result,
        },
        session::{OpenWrite, Session},
    };
}
