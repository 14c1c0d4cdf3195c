//! Buckets, objects and multipart uploads in the store.

pub(crate) mod buckets;
pub(crate) mod complete_upload;
pub(crate) mod completed_uploads;
pub(crate) mod keys;
pub(crate) mod listing;
mod object_parts;
pub(crate) mod parts_body;
mod record;
pub(crate) mod upload_checksum;
pub(crate) mod upload_parts;
pub(crate) mod uploads;
