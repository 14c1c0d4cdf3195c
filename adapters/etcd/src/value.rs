//! Values with their attributes: how they are stored in etcd, and what the contract sees.
//!
//! The attributes have a name of their own, so that other programs see the value unchanged. They
//! count only if the same revision has written both. So a program that replaces only the value
//! also ends its attributes.

use leasehold_core::{
    Attributes, Bytes, Error, ErrorKind, GetOptions, GetResult, Key, Metadata, Object, Result, Version,
};

use crate::{
    keyspace::Keyspace,
    messages::{
        DeleteRangeRequest, KeyValue, Op, PutRequest, RangeRequest, RequestOp, TxnRequest, TxnResponse,
    },
};

/// The value of a key.
#[derive(Clone, Debug)]
pub(crate) struct Value {
    pub(crate) content: Bytes,
    pub(crate) attributes: Attributes,
    /// The revision that has written it.
    pub(crate) revision: i64,
}

impl Value {
    /// Returns the value in the response to [`read`], or `None` if the key does not exist.
    pub(crate) fn from_response(response: TxnResponse) -> Result<Option<Self>> {
        let mut found = response.responses.into_iter().map(|response| response.range?.kvs.into_iter().next());
        let Some(value) = found.next().flatten() else { return Ok(None) };
        let attributes =
            found.next().flatten().filter(|attributes| attributes.mod_revision == value.mod_revision);
        let json = attributes.as_ref().map(|attributes| std::str::from_utf8(&attributes.value)).transpose();
        let json = json.map_err(|_| {
            Error::new(ErrorKind::Corrupt, "the attributes are not text; write the value again")
        })?;
        Ok(Some(Self { attributes: Attributes::from_json(json)?, ..value.into() }))
    }

    pub(crate) fn metadata(&self) -> Metadata {
        Metadata::new(version(self.revision), self.content.len() as u64).attributes(self.attributes.clone())
    }
}

/// Converts a value without its attributes.
impl From<KeyValue> for Value {
    fn from(value: KeyValue) -> Self {
        Self { content: value.value, attributes: Attributes::default(), revision: value.mod_revision }
    }
}

/// Returns the version of a value that `revision` has written.
pub(crate) fn version(revision: i64) -> Version {
    Version::new(revision.to_string())
}

/// Returns the transaction that reads the value of `key` and its attributes. `revision` is 0 for
/// the latest one.
pub(crate) fn read(keyspace: &Keyspace, key: &Key, revision: i64) -> TxnRequest {
    let read = |key| Op::Range(RangeRequest { key, revision, ..RangeRequest::default() }).into();
    TxnRequest {
        success: vec![read(keyspace.name(key)), read(keyspace.attributes_name(key))],
        ..TxnRequest::default()
    }
}

/// Returns the operations that store a value, or that delete it if there is none.
pub(crate) fn write(keyspace: &Keyspace, key: &Key, value: Option<(Bytes, &Attributes)>) -> Vec<RequestOp> {
    let change = |key, value: Option<Bytes>| match value {
        Some(value) => Op::Put(PutRequest { key, value }).into(),
        None => Op::Delete(DeleteRangeRequest { key }).into(),
    };
    let (content, attributes) = value.unzip();
    let attributes = attributes.and_then(Attributes::to_json).map(Bytes::from);
    vec![change(keyspace.name(key), content), change(keyspace.attributes_name(key), attributes)]
}

/// Returns the result of reading `value`, which is `None` if the key does not exist.
pub(crate) fn get(value: Option<&Value>, options: &GetOptions) -> Result<GetResult> {
    let Some(value) = value else { return Ok(GetResult::NotFound) };
    let metadata = value.metadata();
    if options.if_none_match.as_ref() == Some(&metadata.version) {
        return Ok(GetResult::NotModified);
    }
    let range = options.range.resolve(metadata.size)?;
    // The offsets fit, because the value is in memory.
    let part = value.content.slice(range.start as usize..range.end as usize);
    Ok(GetResult::Found(Object::new(metadata, range, part.into())))
}
