//! [`Caller`]: the credentials of a request, and the access that they give.

use std::{net::SocketAddr, sync::Arc};

use futures_util::future::OptionFuture;
use http::HeaderMap;
use tokio::sync::watch;
use tonic::Status;

use super::{
    access::{Access, Clients},
    connection::ConnectionState,
    credentials::Policy,
    report,
};
use crate::errors::to_status;

/// A client whose request was accepted.
pub(super) struct Caller {
    pub(super) access: Access,
    /// The header with the access token.
    headers: HeaderMap,
    connection: Arc<ConnectionState>,
    /// The policy that has given the access is marked as seen.
    policies: watch::Receiver<Arc<Policy>>,
}

impl Caller {
    /// Checks the access token and the certificate of a request against the current policy.
    pub(super) fn authenticate<B>(
        request: &http::Request<B>,
        mut policies: watch::Receiver<Arc<Policy>>,
    ) -> Result<Self, Status> {
        let connection = request.extensions().get::<Arc<ConnectionState>>().cloned().unwrap_or_default();
        let token = request.headers().get(http::header::AUTHORIZATION);
        let headers = token.map(|token| (http::header::AUTHORIZATION, token.clone())).into_iter().collect();
        let policy = policies.borrow_and_update().clone();
        let access = access(&policy, &headers, &connection)
            .inspect_err(|status| report::refused(connection.address(), "credentials", status.message()))?;
        connection.set_used();
        Ok(Self { access, headers, connection, policies })
    }

    pub(super) fn address(&self) -> Option<SocketAddr> {
        self.connection.address()
    }

    /// Waits until a new policy gives the caller another access, or none.
    ///
    /// A stream must end then. Otherwise a removed access token would work for as long as it stays
    /// open.
    pub(super) async fn access_changed(&self) {
        let mut policies = self.policies.clone();
        let mut cluster = policies.borrow().cluster.clone();
        loop {
            tokio::select! {
                result = policies.changed() => if result.is_err() { return },
                Some(Ok(())) = OptionFuture::from(cluster.as_mut().map(watch::Receiver::changed)) => {}
            }
            let policy = policies.borrow_and_update().clone();
            if !access(&policy, &self.headers, &self.connection).is_ok_and(|access| access == self.access) {
                return;
            }
        }
    }
}

fn access(policy: &Arc<Policy>, headers: &HeaderMap, connection: &ConnectionState) -> Result<Access, Status> {
    if !connection.is_trusted_by(policy) {
        // Clients treat this like a failed handshake: they read their certificates again, and
        // retry.
        return Err(Status::unavailable("the server does not trust the certificate of the client"));
    }
    let cluster = policy.cluster.as_ref().map(|cluster| *cluster.borrow()).unwrap_or_default();
    let clients = if headers.is_empty() && !cluster.requires_token { &Clients::All } else { &policy.clients };
    let access = clients.authenticate(headers).map_err(|error| to_status(&error))?;
    let has_only_certificate = policy.tls.is_some() && matches!(clients, Clients::All);
    Ok(access.limited_to(connection.role().or(has_only_certificate.then_some(cluster.default_role))))
}
