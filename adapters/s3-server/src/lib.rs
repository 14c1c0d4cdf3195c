//! Serves any store over the S3 protocol.
//!
//! [`S3Server`] makes a [`Store`](leasehold_core::Store) available to S3 clients, with any adapter
//! and any layers. The guarantees of the store also hold for S3 clients. The store evaluates a
//! condition when it applies the write. An object is never partly visible. Lists are in byte order.
//!
//! # Storage layout
//!
//! The object `KEY` of the bucket `B` is stored under `B/KEY`. Records of buckets and of multipart
//! uploads are stored under `_s3/`, which is not a valid bucket name. Values that exist under `B/`
//! when the bucket is created become objects of it.
//!
//! A server caches for up to five seconds that a bucket exists. A client can therefore write to a
//! bucket while another server deletes it. A server does not delete a bucket to which it is writing
//! itself (409 `OperationAborted`).
//!
//! # Multipart uploads
//!
//! `CompleteMultipartUpload` writes the object in one step. If the response is lost, the client can
//! retry the request to any server of the same store. It gets the first result, unless the object
//! has been replaced since. For this, the store must support attributes. With other stores, only
//! the server that completed the upload can repeat its response.
//!
//! A part that is sent again does not replace the first one. The client selects one of them by its
//! `ETag` when it completes the upload. Uploads that are never completed expire after
//! [`MAX_UPLOAD_AGE`].
//!
//! The object gets a checksum if the client selects an algorithm when it starts the upload. The
//! server computes it from the checksums of the parts. The sizes and checksums of the parts remain
//! available through `partNumber` and `GetObjectAttributes`. They have a record under `_s3/`, which
//! a later upload deletes after the object was replaced or deleted.
//!
//! After a response with an unknown outcome (500 `InternalError`), read the object before retrying
//! the request. If the upload was applied and another client then replaced the object, the retried
//! request overwrites that newer object.
//!
//! # Timeouts
//!
//! The server rejects a request if no byte of its body arrives for 60 seconds (400
//! `RequestTimeout`). It closes the connection if the client reads no byte of a response for 60
//! seconds. Connections are also closed if they are inactive while other clients wait.
//!
//! # Logging
//!
//! The server reports each request through `tracing`, as a span and as an event at its end. They
//! have the target `leasehold_s3_server::requests` and the level INFO, and contain no secrets.
//! Requests that are refused, fail or are slow cause a warning. All requests are counted in the
//! recorder of the crate `metrics`.
//!
//! # Differences from S3
//!
//! - An `ETag` is the version of the value in the store, not a digest of its content. If the store
//!   never repeats versions, `If-Match` also detects a value that changed and changed back.
//! - Keys have no control characters. Writing to such a key fails (400), and reading it returns
//!   `NoSuchKey`. All other keys of S3 work, with up to 1,024 bytes, unless the store has a smaller
//!   limit or lacks [`AllKeys`](leasehold_core::Capability::AllKeys).
//! - Metadata follows the rules of [`Attributes`](leasehold_core::Attributes), and has at most
//!   [`max_attributes_bytes`](leasehold_core::Limits::max_attributes_bytes). For a multipart
//!   upload, this is 109 bytes less. If the store does not support attributes, the server ignores
//!   `Content-Type`, which every client sends, and rejects all other metadata (501).
//! - The server stores a checksum with an object if the store supports attributes. It is the one
//!   from the request headers, or one that the server computes for bodies of up to 256 KiB. A
//!   checksum that follows a larger body in a trailer is verified but not stored. Decimal integers
//!   have no stored checksum, because the store can increment them without this server.
//! - A copy of an object onto itself, which replaces its metadata, does not overwrite a concurrent
//!   write. The server restarts the copy instead. For this, the store must support conditional
//!   writes.
//! - Objects have one version and no tags. ACLs, encryption, object lock and policies are not
//!   supported. The server rejects requests that use them (501) instead of ignoring them.
//! - Signatures of version 2 are accepted only in presigned URLs. Those of version 4 must cover
//!   `host` and every `x-amz-` header.
//! - If a client sends `Content-MD5` with an object, the server returns it as
//!   `x-amz-meta-md5chksum`, where rclone looks for it.
//! - A host name with dots must be one of [`S3Server::domain`].

// Connections.
mod client_stream;
mod listener;
mod server;
mod tls;

// Requests and responses.
mod accepted_headers;
mod auth;
mod body;
mod disposition;
mod endpoint;
mod host_names;
mod query;
mod report;
mod request_log;

// The S3 operations.
mod backend;
mod operations;

// Conversion between S3 and the store.
mod conditions;
mod errors;
mod etag;
mod metadata;

// The buckets, objects and multipart uploads in the store.
mod keyed_locks;
mod storage;

pub use auth::Credentials;
pub use endpoint::Endpoint;
pub use listener::SHUTDOWN_TIMEOUT;
pub use server::{MAX_UPLOAD_AGE, MIN_PART_BYTES, S3Server, ServerHandle};
