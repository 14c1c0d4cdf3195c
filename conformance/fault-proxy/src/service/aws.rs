//! The rules of Amazon S3, for a bucket with Object Lock and a policy that demands encryption.

use std::time::Duration;

use http::{Method, request::Parts};

use super::{KeyWrites, has_key, is_conditional, parameter, reads_archive};
use crate::error_response::ErrorResponse;

const ENCRYPTION: &str = "x-amz-server-side-encryption";

pub(super) fn admit(
    head: &mut Parts,
    write: Option<&KeyWrites>,
    is_overloaded: bool,
) -> Result<(), ErrorResponse> {
    // Status 503 while S3 adapts to a request rate:
    // https://aws.amazon.com/premiumsupport/knowledge-center/s3-503-within-request-rate-prefix/
    if is_overloaded {
        return Err(ErrorResponse::slow_down());
    }
    // Status 409 for a conditional write that overlaps with another write:
    // https://docs.aws.amazon.com/AmazonS3/latest/userguide/conditional-writes.html
    if is_conditional(head) && write.is_some_and(|write| write.has_other_within(Duration::ZERO)) {
        return Err(ErrorResponse::conflict());
    }
    // An archived object must be restored first:
    // https://docs.aws.amazon.com/AmazonS3/latest/API/API_GetObject.html
    if reads_archive(head) {
        return Err(ErrorResponse::new(403, "InvalidObjectState", "The object is in an archive."));
    }
    // Object Lock requires a checksum for uploaded content:
    // https://sdk.amazonaws.com/kotlin/api/latest/s3/aws.sdk.kotlin.services.s3.model/-put-object-request/content-md5.html
    let has_content = head.method == Method::PUT && has_key(head);
    let is_checksum = |name: &str| name == "content-md5" || name.starts_with("x-amz-checksum-");
    if has_content && !head.headers.keys().any(|name| is_checksum(name.as_str())) {
        return Err(ErrorResponse::new(400, "InvalidRequest", "Object Lock requires a checksum."));
    }
    // A policy can deny new objects without this header:
    // https://docs.amazonaws.cn/en_us/organizations/latest/userguide/orgs_manage_policies_scps_examples_s3.html
    let starts_object = (has_content && parameter(head, "uploadId").is_none())
        || (head.method == Method::POST && parameter(head, "uploads").is_some());
    if starts_object && !head.headers.contains_key(ENCRYPTION) {
        return Err(ErrorResponse::new(403, "AccessDenied", "The policy demands encryption."));
    }
    // The server behind the proxy has none of these features.
    for name in [ENCRYPTION, "x-amz-server-side-encryption-aws-kms-key-id", "x-amz-storage-class"] {
        head.headers.remove(name);
    }
    Ok(())
}
