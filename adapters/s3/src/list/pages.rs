//! Requests the pages of a list, in the order of the server.

use std::sync::Arc;

use http::Method;
use leasehold_core::{Error, ErrorKind, Metadata, Prefix, Result};
use percent_encoding::percent_decode_str;
use serde::Deserialize;

use crate::{client::S3Client, headers, request::S3Request};

/// One page of a list.
#[derive(Deserialize, Default)]
#[serde(default, rename_all = "PascalCase")]
struct ListBucketResult {
    is_truncated: bool,
    next_continuation_token: Option<String>,
    encoding_type: Option<String>,
    contents: Vec<ListedObject>,
    common_prefixes: Vec<CommonPrefix>,
}

#[derive(Deserialize)]
struct CommonPrefix {
    #[serde(rename = "Prefix")]
    name: String,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct ListedObject {
    key: String,
    #[serde(rename = "ETag")]
    etag: String,
    size: u64,
    #[serde(default)]
    last_modified: String,
}

/// The pages of a list that were not requested yet. A clone reads the same pages again.
#[derive(Clone)]
pub(super) struct Pages {
    pub(super) client: Arc<S3Client>,
    prefix: Prefix,
    /// The query parameter that selects the next page, if it needs one.
    position: Option<(&'static str, String)>,
    pub(super) has_ended: bool,
    /// Whether the list has the delimiter `/`. Its common prefixes then appear as empty objects.
    pub(super) is_level: bool,
}

impl Pages {
    pub(super) fn new(client: Arc<S3Client>, prefix: Prefix, start_after: Option<String>) -> Self {
        let position = start_after.map(|name| ("start-after", name));
        Self { client, prefix, position, has_ended: false, is_level: false }
    }

    pub(super) fn is_common_prefix(&self, name: &str) -> bool {
        self.is_level && name.len() > self.prefix.as_str().len() && name.ends_with('/')
    }

    /// Returns the names of the next page, also those that are not valid keys.
    pub(super) async fn next(&mut self) -> Result<Vec<(String, Metadata)>> {
        let unexpected = |message| Err(Error::new(ErrorKind::Unexpected, message));
        let mut request = S3Request::new(Method::GET, None);
        request.query = vec![("encoding-type", "url"), ("list-type", "2"), ("max-keys", "1000")];
        request.query.push(("prefix", self.prefix.as_str()));
        request.query.extend(self.position.as_ref().map(|(name, value)| (*name, value.as_str())));
        request.query.extend(self.is_level.then_some(("delimiter", "/")));
        request.query.sort_unstable();
        let mut page: ListBucketResult = self.client.send_xml(&request, "ListBucketResult").await?;
        let as_object = |it: CommonPrefix| ListedObject { key: it.name, ..ListedObject::default() };
        page.contents.extend(page.common_prefixes.into_iter().filter(|_| self.is_level).map(as_object));
        if page.encoding_type.as_deref() != Some("url") && !page.contents.is_empty() {
            // XML parsers would remove white space at the ends of a name.
            return unexpected("the server does not encode the keys of a list, so they may be wrong");
        }
        let next = page.next_continuation_token.map(|token| ("continuation-token", token));
        if page.is_truncated && (next.is_none() || next == self.position) {
            return unexpected("the server truncates the list and does not return the rest");
        }
        (self.position, self.has_ended) = (next, !page.is_truncated);
        let mut names = Vec::with_capacity(page.contents.len());
        for object in page.contents {
            let mut name = decode_name(&object.key)?;
            if !name.starts_with(self.prefix.as_str()) {
                return unexpected("the server lists keys that do not start with the requested prefix");
            }
            // A server can ignore the delimiter, or list the marker of a folder as an object.
            if self.is_level
                && let Some(slash) = name[self.prefix.as_str().len()..].find('/')
            {
                name.truncate(self.prefix.as_str().len() + slash + 1);
            }
            let mut metadata = Metadata::new(headers::version_of_etag(&object.etag), object.size);
            metadata.modified = humantime::parse_rfc3339(&object.last_modified).ok();
            names.push((name, metadata));
        }
        if self.is_level {
            // A response has the objects and the common prefixes in two lists.
            names.sort_by(|a, b| a.0.cmp(&b.0));
        }
        Ok(names)
    }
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
        let page: ListBucketResult = quick_xml::de::from_str(
            "<?xml version=\"1.0\"?><ListBucketResult xmlns=\"http://s3.amazonaws.com/doc/2006-03-01/\"><Name>b</Name>\
             <EncodingType>url</EncodingType><IsTruncated>true</IsTruncated>\
             <Contents><Key>+a%2Bb%C3%A9</Key><LastModified>2026-11-21T14:59:01.000Z</LastModified>\
             <ETag>&quot;abc&quot;</ETag><Size>5</Size><StorageClass>STANDARD</StorageClass></Contents>\
             <NextContinuationToken>t</NextContinuationToken></ListBucketResult>",
        )
        .unwrap();
        assert!(page.is_truncated && page.next_continuation_token.as_deref() == Some("t"));
        assert_eq!(decode_name(&page.contents[0].key).unwrap(), " a+bé");
        assert_eq!(headers::version_of_etag(&page.contents[0].etag).as_str(), "abc");
        let empty: ListBucketResult =
            quick_xml::de::from_str("<ListBucketResult></ListBucketResult>").unwrap();
        assert!(empty.contents.is_empty() && !empty.is_truncated);
    }
}
