//! Tests of the S3 server with the AWS SDK, and with raw HTTP requests.

#![allow(clippy::unwrap_used, reason = "these are tests")]

mod authentication;
mod buckets;
mod concurrency;
mod conditions;
mod connections;
mod copy_object;
mod delete_objects;
mod hosts;
mod list_objects;
mod metadata;
mod multipart_uploads;
mod object_parts;
mod objects;
mod raw_http;
mod request_bodies;
mod server;
mod store_errors;
mod support;
mod timeouts;
mod upload_checksums;
