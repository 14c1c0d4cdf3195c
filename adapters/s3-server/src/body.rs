//! Request and response bodies.
//!
//! The body of a request passes these modules in this order:
//!
//! 1. [`request_body`] applies a timeout, and limits the size of chunks with [`aws_chunked`].
//! 2. [`xml_body`] verifies the checksums of XML documents.
//! 3. `s3s` decodes `aws-chunked` bodies and verifies their signatures.
//! 4. [`verified_body`] verifies the length and the checksums of objects and parts.
//!
//! [`response_body`] sends the content of objects, and [`xml_response`] corrects XML documents.
//! [`keep_alive`] sends white space during a slow copy.

pub(crate) mod aws_chunked;
pub(crate) mod checksums;
pub(crate) mod keep_alive;
pub(crate) mod request_body;
pub(crate) mod response_body;
pub(crate) mod verified_body;
pub(crate) mod xml_body;
pub(crate) mod xml_response;
