//! The rules of Azure Blob Storage, for an account with a hierarchical namespace.

use http::{Response, request::Parts};

use super::{edit_page, parameter, reads_archive};
use crate::error_response::ErrorResponse;
use crate::relay_body::RelayBody;
use crate::upstream::NoResponse;

pub(super) fn admit(head: &Parts, is_overloaded: bool) -> Result<(), ErrorResponse> {
    // Status 503 while the service moves partitions or limits the request rate:
    // https://learn.microsoft.com/en-us/answers/questions/5815580/multiple-documents-in-the-same-container-and-folde
    if is_overloaded {
        return Err(ErrorResponse::server_busy());
    }
    // An archived blob must be rehydrated first:
    // https://learn.microsoft.com/en-us/rest/api/storageservices/blob-service-error-codes
    if reads_archive(head) {
        return Err(ErrorResponse::new(409, "BlobArchived", "The blob is in an archive."));
    }
    Ok(())
}

/// Sorts a list without a delimiter as UTF-16, except that `/` comes before all other characters.
///
/// See <https://learn.microsoft.com/en-in/rest/api/storageservices/list-blobs> and
/// <https://github.com/blobfile/blobfile/pull/238>. Only the order within each page is changed.
/// Azurite itself divides a list into pages in the order of UTF-16.
pub(super) async fn respond(
    request: &Parts,
    response: Response<RelayBody>,
) -> Result<Response<RelayBody>, NoResponse> {
    if parameter(request, "comp") != Some("list") || parameter(request, "delimiter").is_some() {
        return Ok(response);
    }
    edit_page(response, sort).await
}

fn sort(mut page: String) -> String {
    if let (Some(start), Some(end)) = (page.find("<Blob>"), page.rfind("</Blobs>")) {
        let mut blobs: Vec<&str> = page[start..end].split_inclusive("</Blob>").collect();
        let rank = |name: &str| name.replace('/', "\0").encode_utf16().collect::<Vec<_>>();
        blobs.sort_by_cached_key(|blob| blob.split("</Name>").next().map(rank));
        // Only accounts with a hierarchical namespace report this property.
        let blobs = blobs.concat().replace("</Properties>", "<ResourceType>file</ResourceType></Properties>");
        page.replace_range(start..end, &blobs);
    }
    page
}
