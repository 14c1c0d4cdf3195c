//! Elements that the responses of list operations share.

use s3s::{S3Result, dto, s3_error};

use crate::{etag, metadata, storage::listing::PageEntry};

/// Returns the number of entries in a page: the requested number, but at most `max`.
pub(super) fn page_size(requested: Option<i32>, max: usize) -> S3Result<usize> {
    match requested {
        None => Ok(max),
        Some(requested) => usize::try_from(requested)
            .map(|requested| requested.min(max))
            .map_err(|_| s3_error!(InvalidArgument, "a page cannot have {requested} entries")),
    }
}

/// Returns the owner of all buckets and objects.
pub(super) fn owner() -> dto::Owner {
    dto::Owner { display_name: Some("leasehold".into()), id: Some("leasehold".into()) }
}

/// Returns `None` for an empty list, because S3 omits the XML elements of empty lists.
pub(super) fn non_empty<T>(list: Vec<T>) -> Option<Vec<T>> {
    if list.is_empty() { None } else { Some(list) }
}

/// The encoding of keys in a response. Percent-encoding allows keys that are invalid in XML.
pub(super) struct KeyEncoding {
    is_url: bool,
}

impl KeyEncoding {
    pub(super) fn new(requested: Option<&dto::EncodingType>) -> S3Result<Self> {
        match requested.map(dto::EncodingType::as_str) {
            None => Ok(Self { is_url: false }),
            Some("url") => Ok(Self { is_url: true }),
            Some(_) => Err(s3_error!(InvalidArgument, "the encoding type must be \"url\"")),
        }
    }

    /// Returns the value of the response's `EncodingType`.
    pub(super) fn name(&self) -> Option<dto::EncodingType> {
        self.is_url.then(|| dto::EncodingType::from_static(dto::EncodingType::URL))
    }

    pub(super) fn encode(&self, text: &str) -> String {
        const UNESCAPED: &percent_encoding::AsciiSet = &percent_encoding::NON_ALPHANUMERIC
            .remove(b'-')
            .remove(b'_')
            .remove(b'.')
            .remove(b'~')
            .remove(b'/');
        if self.is_url {
            percent_encoding::utf8_percent_encode(text, UNESCAPED).to_string()
        } else {
            text.to_owned()
        }
    }

    /// Returns the delimiter of a request for its response. An empty one is left out, as on S3.
    pub(super) fn delimiter(&self, requested: Option<&str>) -> Option<String> {
        requested.filter(|delimiter| !delimiter.is_empty()).map(|delimiter| self.encode(delimiter))
    }

    /// Returns the objects of a page.
    pub(super) fn objects(&self, entries: &[PageEntry], with_owner: bool) -> Vec<dto::Object> {
        let object = |entry: &PageEntry| match entry {
            PageEntry::CommonPrefix(_) => None,
            PageEntry::Object(key, metadata) => Some(dto::Object {
                key: Some(self.encode(key)),
                e_tag: Some(etag::from_version(&metadata.version)),
                size: i64::try_from(metadata.size).ok(),
                last_modified: Some(metadata::last_modified(metadata)),
                storage_class: Some(dto::ObjectStorageClass::from_static(dto::ObjectStorageClass::STANDARD)),
                owner: with_owner.then(owner),
                ..Default::default()
            }),
        };
        entries.iter().filter_map(object).collect()
    }

    /// Returns the common prefixes of a page.
    pub(super) fn common_prefixes(&self, entries: &[PageEntry]) -> Vec<dto::CommonPrefix> {
        let prefix = |entry: &PageEntry| match entry {
            PageEntry::CommonPrefix(prefix) => Some(dto::CommonPrefix { prefix: Some(self.encode(prefix)) }),
            PageEntry::Object(..) => None,
        };
        entries.iter().filter_map(prefix).collect()
    }
}
