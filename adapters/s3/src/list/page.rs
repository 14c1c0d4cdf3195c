//! Requests one page of a list, and decodes its names.

use http::Method;
use leasehold_core::{Error, ErrorKind, Result};
use percent_encoding::percent_decode_str;
use serde::Deserialize;

use crate::{client::S3Client, request::S3Request};

/// The largest number of keys in a page.
pub(crate) const MAX_PAGE_KEYS: usize = 1_000;

/// One page of a list.
#[derive(Deserialize, Default)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct Page {
    pub(super) is_truncated: bool,
    pub(super) next_continuation_token: Option<String>,
    encoding_type: Option<String>,
    /// After [`request`], also the common prefixes, as empty objects.
    pub(super) contents: Vec<ListedObject>,
    common_prefixes: Vec<CommonPrefix>,
}

#[derive(Deserialize)]
struct CommonPrefix {
    #[serde(rename = "Prefix")]
    name: String,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct ListedObject {
    pub(super) key: String,
    #[serde(default, rename = "ETag")]
    pub(super) etag: String,
    pub(super) size: u64,
    #[serde(default)]
    pub(super) last_modified: String,
}

/// Requests a page of the names that start with `prefix`. `query` has the other parameters.
pub(super) async fn request(client: &S3Client, prefix: &str, query: &[(&str, &str)]) -> Result<Page> {
    let mut request = S3Request::new(Method::GET, None);
    request.query = [&[("encoding-type", "url"), ("list-type", "2"), ("prefix", prefix)], query].concat();
    request.query.sort_unstable();
    let mut page: Page = client.send_xml(&request, "ListBucketResult").await?;
    if query.iter().any(|(name, _)| *name == "delimiter") {
        let as_object = |it: CommonPrefix| ListedObject { key: it.name, ..ListedObject::default() };
        page.contents.extend(page.common_prefixes.drain(..).map(as_object));
    }
    for object in &mut page.contents {
        if page.encoding_type.as_deref() == Some("url") {
            object.key = decode_name(&object.key)?;
        }
        if !object.key.starts_with(prefix) {
            let message = "the server lists keys that do not start with the requested prefix";
            return Err(Error::new(ErrorKind::Unexpected, message));
        }
    }
    Ok(page)
}

/// Returns the first names and their sizes in the order of the server, and `true` if these are all.
pub(crate) async fn first_page(
    client: &S3Client,
    prefix: &str,
    start_after: Option<&str>,
    max_keys: usize,
) -> Result<(Vec<(String, u64)>, bool)> {
    let max_keys = max_keys.to_string();
    let query = [("max-keys", &*max_keys)].into_iter().chain(start_after.map(|name| ("start-after", name)));
    let page = request(client, prefix, &query.collect::<Vec<_>>()).await?;
    Ok((page.contents.into_iter().map(|object| (object.key, object.size)).collect(), !page.is_truncated))
}

/// Decodes the name of an object. Lists encode names like HTML forms, with `+` for a space.
fn decode_name(text: &str) -> Result<String> {
    let decoded = percent_decode_str(&text.replace('+', " ")).decode_utf8().map(|name| name.into_owned());
    decoded.map_err(|source| {
        let message = "the server lists a key that is not valid UTF-8; check the endpoint";
        Error::new(ErrorKind::Unexpected, message).with_source(source)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn list_page_is_parsed_and_decoded() {
        let page: Page = quick_xml::de::from_str(
            "<?xml version=\"1.0\"?><ListBucketResult xmlns=\"http://s3.amazonaws.com/doc/2006-03-01/\"><Name>b</Name>\
             <EncodingType>url</EncodingType><IsTruncated>true</IsTruncated>\
             <Contents><Key>+a%2Bb%C3%A9</Key><LastModified>2026-11-21T14:59:01.000Z</LastModified>\
             <ETag>&quot;abc&quot;</ETag><Size>5</Size><StorageClass>STANDARD</StorageClass></Contents>\
             <NextContinuationToken>t</NextContinuationToken></ListBucketResult>",
        )
        .unwrap();
        assert!(page.is_truncated && page.next_continuation_token.as_deref() == Some("t"));
        assert_eq!(decode_name(&page.contents[0].key).unwrap(), " a+bé");
        assert_eq!(crate::headers::version_of_etag(&page.contents[0].etag).as_str(), "abc");
        let empty: Page = quick_xml::de::from_str("<ListBucketResult></ListBucketResult>").unwrap();
        assert!(empty.contents.is_empty() && !empty.is_truncated);
    }
}
