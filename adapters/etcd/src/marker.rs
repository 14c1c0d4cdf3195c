//! Finds out whether a prefix is a store, so that a mistyped one does not get locks of its own.

use leasehold_core::{Error, ErrorKind, Result};

use crate::{
    client::Client,
    error::Failure,
    keyspace::{Keyspace, NameRange},
    messages::{Compare, Op, PutRequest, RangeRequest, TxnRequest},
};

/// The content of the record that marks a new store. A prefix with other names needs none.
const FORMAT: &str = "Leasehold store, format 1";

/// Checks that the prefix is a store. Makes an empty one a store if `create` is set.
///
/// Returns the id of the cluster, or `None` if the user may not read the marker.
pub(crate) async fn open(client: &Client, keyspace: &Keyspace, create: bool) -> Result<Option<u64>> {
    let mut cluster_id = None;
    match find(client, keyspace, create, &mut cluster_id).await {
        // The user may have access to only some keys, or only to read. Calls report what it lacks.
        Err(error) if matches!(error.kind(), ErrorKind::PermissionDenied | ErrorKind::StorageFull) => {}
        result => result?,
    }
    Ok(cluster_id)
}

async fn find(
    client: &Client,
    keyspace: &Keyspace,
    create: bool,
    cluster_id: &mut Option<u64>,
) -> Result<()> {
    let mut first = async |request| {
        let response = client.call_idempotent::<RangeRequest>(request).await.map_err(Failure::into_error)?;
        *cluster_id = response.header.map(|header| header.cluster_id);
        Ok::<_, Error>(response.kvs.into_iter().next())
    };
    let name = keyspace.own_name("store");
    match first(RangeRequest { key: name.clone(), ..RangeRequest::default() }).await? {
        Some(marker) if marker.value == FORMAT => return Ok(()),
        Some(_) => {
            return Err(Error::new(
                ErrorKind::Corrupt,
                "the store has an unknown format; use a newer program",
            ));
        }
        None => {}
    }
    // A store without a prefix cannot be mistyped.
    let Some(NameRange { start, end }) = keyspace.all_names() else { return Ok(()) };
    if first(RangeRequest { key: start, range_end: end, limit: 1, revision: 0, keys_only: true })
        .await?
        .is_some()
    {
        return Ok(());
    }
    if !create {
        return Err(Error::new(
            ErrorKind::StoreNotFound,
            "no key has this prefix; check the URL, or create a store",
        ));
    }
    let mark = TxnRequest {
        compare: vec![Compare::created_by(name.clone(), 0)],
        success: vec![Op::Put(PutRequest { key: name, value: FORMAT.into() }).into()],
        failure: Vec::new(),
    };
    client.call_idempotent(mark).await.map(drop).map_err(Failure::into_error)
}
