//! Writes long values as multipart uploads.

use futures_util::future::TryFutureExt;
use leasehold_core::{
    Part, PartReader, Result, Version,
    transfer::{PendingAbort, send_parts},
};
use object_store::{MultipartUpload, PutMultipartOptions, PutPayload, PutResult, UploadPart};

use super::{profiled_store::ProfiledStore, write::PendingWrite};
use crate::error::WriteError;

impl ProfiledStore {
    /// Writes a value in parts. Readers see it only after the upload is completed.
    pub(super) async fn put_multipart(
        &self,
        write: &PendingWrite,
        first: Part,
        parts: PartReader,
    ) -> Result<Version> {
        let options =
            PutMultipartOptions { attributes: write.attributes.clone(), ..PutMultipartOptions::default() };
        let upload = self.store.put_multipart_opts(&write.path, options).await.map_err(upload_error)?;
        let mut upload = UploadGuard::new(upload);
        let send = |_, part: bytes::Bytes| upload.put_part(part.into()).map_err(upload_error);
        if let Err(error) = send_parts(first, parts, self.part_sizes, send).await {
            upload.abort().await;
            return Err(error);
        }
        let sent = match upload.complete().await {
            Ok(response) => self.written_version(write, &response).await,
            Err(error) => Err(WriteError::unconditional(error, self.profile.has_internal_retries)),
        };
        match &sent {
            // The service may still be completing the upload. Aborting it could delete the value.
            Ok(_) | Err(WriteError::Overloaded(_) | WriteError::Indeterminate(_)) => upload.forget(),
            Err(WriteError::PreconditionFailed | WriteError::NotApplied(_)) => upload.abort().await,
        }
        self.resolve_unconditional(write, sent).await
    }
}

/// Converts the error of a request before the completion. Such a request never changes the value.
fn upload_error(error: object_store::Error) -> leasehold_core::Error {
    WriteError::new(error, false).into_determinate_error()
}

/// A multipart upload that is aborted when it is dropped, unless its completion was requested.
struct UploadGuard {
    upload: Option<Box<dyn MultipartUpload>>,
    completion_requested: bool,
}

impl UploadGuard {
    fn new(upload: Box<dyn MultipartUpload>) -> Self {
        Self { upload: Some(upload), completion_requested: false }
    }

    fn upload(&mut self) -> &mut dyn MultipartUpload {
        &mut **self.upload.as_mut().expect("only methods that consume the guard take the upload")
    }

    fn put_part(&mut self, part: PutPayload) -> UploadPart {
        self.upload().put_part(part)
    }

    async fn complete(&mut self) -> object_store::Result<PutResult> {
        self.completion_requested = true;
        self.upload().complete().await
    }

    /// Ends the guard without aborting the upload.
    fn forget(mut self) {
        self.upload = None;
    }

    async fn abort(mut self) {
        if let Some(mut upload) = self.upload.take() {
            // If this fails, the service deletes the parts by its rule for incomplete uploads.
            drop(upload.abort().await);
        }
    }
}

impl Drop for UploadGuard {
    fn drop(&mut self) {
        if self.completion_requested {
            return;
        }
        if let (Some(mut upload), Ok(runtime)) = (self.upload.take(), tokio::runtime::Handle::try_current()) {
            // The task needs no owner: it sends one request, which has a timeout.
            let pending = PendingAbort::start();
            runtime.spawn(async move { drop((upload.abort().await, pending)) });
        }
    }
}
