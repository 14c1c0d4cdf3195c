//! Handles messages without a connection, for the fuzz targets. Not part of the public interface.

use std::sync::Arc;

use leasehold_core::{Error, Store};
use prost::Message;
use tokio::sync::watch;
use tonic::body::Body;
use tower::Service;

use super::{access::Clients, credentials::Policy, service::StoreService, sessions::Sessions};
use crate::messages::{ConnectResponse, ListResponse, MetadataMessage, WriteResponse};

/// Answers one call, as an anonymous server with one session does.
///
/// The number of the session is the next random number of `store`.
pub async fn answer(store: Store, request: http::Request<Body>) -> http::Response<Body> {
    let (policy, policies) =
        watch::channel(Arc::new(Policy { clients: Clients::All, tls: None, cluster: None }));
    let (stop, shutdown) = watch::channel(false);
    let sessions = Arc::new(Sessions::new(store.environment().clone()));
    sessions.start();
    let mut service = StoreService::new(store, policies, String::new(), sessions, None, shutdown);
    let Ok(mut response) = service.call(request).await;
    // Without the senders, the streams of the response would end at once.
    response.extensions_mut().insert((policy, stop));
    response
}

/// Converts `message` as each response that a client has to check.
///
/// Asserts that converted metadata survives another encoding. Returns `false` if `message` is none
/// of these responses.
pub fn check_response(message: &[u8]) -> bool {
    let capabilities = ConnectResponse::decode(message).map(|response| response.capabilities());
    let list = ListResponse::decode(message).map(|response| {
        for entry in response.entries.into_iter().filter_map(|entry| entry.into_entry().ok()) {
            let again =
                MetadataMessage::from(&entry.metadata).into_metadata().expect("the metadata is valid");
            assert_eq!((again.size, again.attributes), (entry.metadata.size, entry.metadata.attributes));
        }
    });
    let write = WriteResponse::decode(message).map(|response| {
        for result in response.results {
            _ = result.error.map(|error| Error::from(error).to_string());
            _ = result.value.map(|value| value.into_result());
        }
    });
    capabilities.is_ok() || list.is_ok() || write.is_ok()
}
