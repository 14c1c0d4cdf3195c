//! Writes a value, in one request or as a multipart upload.

use leasehold_core::{
    Body, Bytes, Error, Key, PartReader, Precondition, PutOptions, Result, StorageAdapter, Version,
};

use crate::{
    multipart::{MAX_PARTS, MultipartUpload},
    pending_write::PendingWrite,
    store::S3,
    write_history::WriteHistory,
};

/// The largest value with a precondition on a server without exact conditional multipart uploads.
/// Such a value must be in memory, because it is sent in one request.
const MAX_CONDITIONAL_BYTES: u64 = 256 << 20;

/// The largest part, and the largest value in one request, on S3.
const MAX_PART_BYTES: u64 = 5 << 30;

impl S3 {
    pub(crate) async fn put_value(&self, key: &Key, body: Body, options: &PutOptions) -> Result<Version> {
        let max_value_bytes = self.settings.max_value_bytes;
        if let Some(size) = body.size().filter(|size| *size > max_value_bytes) {
            return Err(Error::invalid_input(format!(
                "a value of {size} bytes is over the limit of {max_value_bytes} bytes"
            )));
        }
        self.capabilities().check_put(options)?;
        let needs_single_request =
            options.precondition != Precondition::None && !self.settings.conditional_multipart;
        let mut part_bytes = self.settings.part_bytes;
        if needs_single_request {
            let size = body.size().unwrap_or(MAX_CONDITIONAL_BYTES);
            part_bytes = size.min(MAX_CONDITIONAL_BYTES).max(part_bytes);
        } else if let Some(size) = body.size() {
            part_bytes = part_bytes.max(size.div_ceil(MAX_PARTS)).min(MAX_PART_BYTES);
        }
        let body = match body.try_into_bytes() {
            Ok(bytes) if bytes.len() as u64 <= part_bytes => {
                return self.put_in_one_request(key, bytes, options).await;
            }
            Ok(bytes) => Body::from_bytes(bytes),
            Err(body) => body,
        };
        let mut parts = PartReader::new(body, max_value_bytes)?;
        let first = parts.next_contiguous(part_bytes as usize).await?;
        if first.is_last {
            return self.put_in_one_request(key, first.into_bytes(), options).await;
        }
        if needs_single_request {
            return Err(Error::invalid_input(format!(
                "a value of more than {MAX_CONDITIONAL_BYTES} bytes cannot be written under a precondition here; \
                 if the server's multipart uploads are exact, open the bucket with conditional_multipart"
            )));
        }
        let upload = MultipartUpload::create(&self.client, key, &options.attributes).await?;
        let etags = upload.send_parts(first, parts, part_bytes as usize).await?;
        let result = upload.complete(&etags, &options.precondition).await;
        result.map_err(|error| error.into_error(&options.precondition))
    }

    async fn put_in_one_request(&self, key: &Key, body: Bytes, options: &PutOptions) -> Result<Version> {
        let PutOptions { precondition, attributes, .. } = options;
        let history = WriteHistory::default();
        let write = PendingWrite::put(&self.client, key, body, precondition, attributes, &history)?;
        let write = PendingWrite { is_probe: options.is_probe, ..write };
        write.execute(&self.client).await.map_err(|error| error.into_error(precondition))
    }
}
