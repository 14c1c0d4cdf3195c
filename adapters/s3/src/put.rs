//! Writes a value, in one request or as a multipart upload.

use leasehold_core::{
    Body, Bytes, Error, ErrorKind, Key, PartReader, Precondition, PutOptions, Result, StorageAdapter,
    Version, WriteError, transfer::PartSizes,
};

use crate::{multipart::MultipartUpload, pending_write::PendingWrite, read, server::Write, store::S3};

/// The largest value with a precondition on a server without exact conditional multipart uploads.
/// Such a value must be in memory, because it is sent in one request.
const MAX_CONDITIONAL_BYTES: u64 = 256 << 20;

impl S3 {
    pub(crate) async fn put_value(&self, key: &Key, body: Body, options: &PutOptions) -> Result<Version> {
        let max_value_bytes = self.settings.max_value_bytes;
        if let Some(size) = body.size().filter(|size| *size > max_value_bytes) {
            return Err(Error::invalid_input(format!(
                "a value of {size} bytes is over the limit of {max_value_bytes} bytes"
            )));
        }
        self.capabilities().check_put(options)?;
        let (is_empty, is_of_job) = (body.size() == Some(0), options.is_of_job);
        let mut admission =
            self.admit(Write { is_empty, is_of_job, ..Write::new(key, &options.precondition) }).await?;
        if admission.must_read_first {
            match read::head(&self.client, key).await.map(|it| it.map(|it| Precondition::Matches(it.version)))
            {
                Ok(found) if found.as_ref() == Some(&options.precondition) => {}
                Ok(_) => return Err(WriteError::Conflict.into_error(&options.precondition)),
                Err(error) if error.kind() == ErrorKind::PermissionDenied => admission.is_unchecked = true,
                Err(error) => return Err(error),
            }
        }
        self.upload(key, body, options).await.inspect(|_| self.applied(admission))
    }

    async fn upload(&self, key: &Key, body: Body, options: &PutOptions) -> Result<Version> {
        let needs_single_request =
            options.precondition != Precondition::None && !self.settings.conditional_multipart;
        let sizes = match body.size() {
            None if !self.settings.needs_equal_parts => PartSizes::growing(self.settings.part_bytes),
            size => PartSizes::equal(self.settings.part_bytes, size),
        };
        let part_bytes = match needs_single_request {
            true => body.size().unwrap_or(u64::MAX).min(MAX_CONDITIONAL_BYTES).max(self.settings.part_bytes),
            false => sizes.of(0),
        };
        let body = match body.try_into_bytes() {
            Ok(bytes) if bytes.len() as u64 <= part_bytes => {
                return self.put_in_one_request(key, bytes, options).await;
            }
            Ok(bytes) => Body::from_bytes(bytes),
            Err(body) => body,
        };
        let mut parts = PartReader::new(body, self.settings.max_value_bytes)?;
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
        let upload = MultipartUpload::create(&self.client, key, options).await?;
        upload.finish(first, parts, sizes, &options.precondition).await
    }

    async fn put_in_one_request(&self, key: &Key, body: Bytes, options: &PutOptions) -> Result<Version> {
        let PutOptions { precondition, attributes, .. } = options;
        let history = self.client.histories.of(key, precondition);
        let mut write = PendingWrite::put(&self.client, key, body, precondition, attributes, &history)?;
        (write.is_probe, write.request.progress) = (options.is_probe, options.progress.clone());
        let version = write.execute(&self.client).await.map_err(|error| error.into_error(precondition))?;
        if *precondition != Precondition::None {
            self.client.histories.note(key, version.clone(), &write.request.headers);
        }
        Ok(version)
    }
}
