//! Uploads a large value in parts. The value becomes visible when the upload is completed.

use std::{
    fmt::Write as _,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use bytes::Bytes;
use http::Method;
use leasehold_core::{
    Error, ErrorKind, Key, Part, PartReader, Precondition, PutOptions, Result, UploadProgress, Version,
    WriteError,
    transfer::{PartSizes, PendingAbort, send_parts},
};
use serde::Deserialize;
use tokio::runtime::Handle;

use crate::{
    checksum::content_md5,
    client::{MAX_DOCUMENT_BYTES, S3Client},
    headers,
    pending_write::{PendingWrite, insert_precondition},
    request::S3Request,
    write_history::WriteId,
};

/// The time that a server may need to combine the parts before it responds. Some copy all of them.
const COMPLETION_TIME: Duration = Duration::from_secs(60);

/// A multipart upload. Dropping it aborts the upload, unless it was or may have been completed.
pub(crate) struct MultipartUpload {
    client: Arc<S3Client>,
    key: Key,
    upload_id: String,
    write_id: WriteId,
    progress: Option<UploadProgress>,
    aborts_on_drop: AtomicBool,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct InitiateMultipartUploadResult {
    upload_id: String,
}

impl MultipartUpload {
    /// Starts an upload.
    pub(crate) async fn create(client: &Arc<S3Client>, key: &Key, options: &PutOptions) -> Result<Self> {
        let write_id = WriteId::random(&client.environment);
        let mut request = S3Request::new(Method::POST, Some(key));
        request.query = vec![("uploads", "")];
        request.is_transfer = true;
        request.headers.clone_from(&client.new_value_headers);
        let history = client.histories.of(key, &options.precondition);
        headers::insert_metadata(&mut request.headers, &options.attributes, &write_id, &history)?;
        let result: InitiateMultipartUploadResult =
            client.send_xml(&request, "InitiateMultipartUploadResult").await?;
        Ok(Self {
            client: client.clone(),
            progress: options.progress.clone(),
            key: key.clone(),
            upload_id: result.upload_id,
            write_id,
            aborts_on_drop: AtomicBool::new(true),
        })
    }

    /// Sends `first` and the remaining parts, and creates the value if the precondition holds.
    ///
    /// Aborts the upload before it returns an error, because the process may exit then.
    pub(crate) async fn finish(
        self,
        first: Part,
        remaining: PartReader,
        sizes: PartSizes,
        precondition: &Precondition,
    ) -> Result<Version> {
        let result =
            match send_parts(first, remaining, sizes, |number, part| self.send_part(number, part)).await {
                Ok(etags) => {
                    self.complete(&etags, precondition).await.map_err(|error| error.into_error(precondition))
                }
                Err(error) => Err(error),
            };
        if self.aborts_on_drop.load(Ordering::Relaxed) {
            abort(&self.client, &self.key, &self.upload_id).await;
            self.aborts_on_drop.store(false, Ordering::Relaxed);
        }
        result
    }

    /// Returns the ETag of the part.
    async fn send_part(&self, number: u64, content: Bytes) -> Result<String> {
        let number_text = number.to_string();
        let mut request = S3Request::new(Method::PUT, Some(&self.key));
        request.query = vec![("partNumber", number_text.as_str()), ("uploadId", self.upload_id.as_str())];
        (request.body, request.progress) = (content.clone(), self.progress.clone());
        request.is_transfer = true;
        // Buckets with Object Lock require a checksum. Unlike the newer algorithms, MD5 works on
        // all servers without a declaration at the start of the upload.
        let digest = tokio::task::spawn_blocking(move || content_md5(&content)).await.map_err(|source| {
            Error::new(ErrorKind::Unavailable, "the runtime is shutting down").with_source(source)
        })?;
        request.headers.extend([digest]);
        let response = self.client.send_idempotent(&request, MAX_DOCUMENT_BYTES as u64).await;
        let response = response.map_err(|error| self.client.to_error(error))?;
        let version = headers::version(&response.head.headers)?;
        Ok(version.as_str().to_owned())
    }

    /// Creates the value from the uploaded parts, if the precondition holds.
    async fn complete(&self, etags: &[String], precondition: &Precondition) -> Result<Version, WriteError> {
        let mut document =
            String::from("<CompleteMultipartUpload xmlns=\"http://s3.amazonaws.com/doc/2006-03-01/\">");
        for (index, etag) in etags.iter().enumerate() {
            let etag = quick_xml::escape::escape(etag);
            let number = index + 1;
            let _ = write!(document, "<Part><PartNumber>{number}</PartNumber><ETag>\"{etag}\"</ETag></Part>");
        }
        document.push_str("</CompleteMultipartUpload>");
        let mut request = S3Request::new(Method::POST, Some(&self.key));
        request.query = vec![("uploadId", self.upload_id.as_str())];
        request.body = document.into();
        request.extra_time = COMPLETION_TIME;
        request.is_transfer = true;
        insert_precondition(&self.client, &mut request.headers, precondition)
            .map_err(WriteError::NotApplied)?;
        let write = PendingWrite {
            key: &self.key,
            request,
            precondition,
            id: self.write_id.clone(),
            completes_upload: true,
            is_probe: false,
        };
        // Some servers lose the value if an abort arrives while they complete the upload. So the
        // upload is aborted only if the server certainly did not complete it, also if this future
        // is dropped. A lifecycle rule of the bucket can delete parts that remain.
        self.aborts_on_drop.store(false, Ordering::Relaxed);
        let result = write.execute(&self.client).await;
        let is_not_applied = matches!(result, Err(WriteError::Conflict | WriteError::NotApplied(_)));
        self.aborts_on_drop.store(is_not_applied, Ordering::Relaxed);
        result
    }
}

impl Drop for MultipartUpload {
    fn drop(&mut self) {
        let (true, Ok(runtime)) = (*self.aborts_on_drop.get_mut(), Handle::try_current()) else { return };
        let (client, key) = (self.client.clone(), self.key.clone());
        let (upload_id, pending) = (std::mem::take(&mut self.upload_id), PendingAbort::start());
        runtime.spawn(async move {
            abort(&client, &key, &upload_id).await;
            drop(pending);
        });
    }
}

async fn abort(client: &S3Client, key: &Key, upload_id: &str) {
    let mut request = S3Request::new(Method::DELETE, Some(key));
    request.query = vec![("uploadId", upload_id)];
    // A lifecycle rule of the bucket can delete the parts if this fails.
    let _ = client.send_idempotent(&request, 0).await;
}
