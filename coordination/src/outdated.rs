//! Recognizes the records of preview 1, which have the format number of the current ones.
//!
//! They are refused until `leasehold::upgrade` has converted them.

use futures_util::TryStreamExt;
use leasehold_core::{Error, Result, Store};
use serde_json::Value;

use crate::{
    call::{CALL_WITHIN, listed, read_with_timeout, retry_transient},
    lease::record::MAX_RECORD_BYTES,
};

/// The start of an old fenced value.
pub(crate) const FENCED: &[u8] = b"leasehold-guarded/1 lease=";

/// The prefix of the old records of members.
pub(crate) const MEMBERS: &str = "_cluster/members/info/";

/// Returns the error for an old record.
pub(crate) fn error() -> Error {
    Error::invalid_input(
        "the record has the format of Leasehold preview 1 and was not changed; stop the programs of that \
         version, and run `leasehold upgrade` on the store",
    )
}

/// Fails if `record` is the JSON of an old lease, range of ids or request.
pub(crate) fn check_json(record: &Value) -> Result<()> {
    let has_state = |name: &str| record["state"].get(name).is_some();
    let is_old = match record["kind"].as_str() {
        None => ["token", "holder", "ttl_ms", "op_id"].iter().all(|name| record.get(name).is_some()),
        Some("id-range") => has_state("divided") || has_state("given-back"),
        Some("request") => has_state("ask"),
        Some(_) => false,
    };
    if is_old { Err(error()) } else { Ok(()) }
}

/// Fails if a cluster has an old member, or if the record at `lease_key` is an old lease.
///
/// A coordinator retries errors in the background. Without this check it would wait for shards
/// permanently.
pub(crate) async fn check_cluster(store: &Store, lease_key: &str) -> Result<()> {
    let environment = store.environment();
    let find = || async move {
        if listed(store, MEMBERS).try_next().await?.is_some() {
            return Ok(true);
        }
        let Some(lease) = store.get(lease_key).await? else { return Ok(false) };
        let lease = lease.body.receive(MAX_RECORD_BYTES).await?;
        Ok(serde_json::from_slice(&lease).is_ok_and(|record| check_json(&record).is_err()))
    };
    let find = || read_with_timeout(&*environment.clock, CALL_WITHIN, Box::pin(find()));
    if retry_transient(environment, find).await? {
        return Err(error().with_operation("join").with_store(store));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use leasehold_core::ErrorKind;
    use leasehold_memory::Memory;

    use super::*;
    use crate::{Leases, Node};

    #[tokio::test]
    async fn old_fenced_value_is_not_adopted() {
        let old = "leasehold-guarded/1 lease=a token=1 sequence=1 op=1f recent= state=value\nreport";
        let store = Store::new(Memory::new());
        store.put("k", old).await.unwrap();
        let leases = Leases::connect(store.clone(), Node::new("node").unwrap()).await.unwrap();
        let lease = leases.acquire("a").await.unwrap();
        let error = lease.fenced(store.clone()).adopt("k").await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::InvalidInput);
        assert_eq!(store.get("k").await.unwrap().unwrap().text().await.unwrap(), old);
    }

    #[test]
    fn old_request_is_recognized() {
        let request = |field: &str| serde_json::json!({"kind": "request", "state": {field: {}}});
        assert!(check_json(&request("ask")).is_err());
        assert!(check_json(&request("request")).is_ok());
    }
}
