//! The rules of a cluster for its callers, and the file in which a member keeps them.
//!
//! A cluster without credentials receives its access token one member at a time. The others cannot
//! send it yet, so a member does not require it until all have it. That opens nothing, because each
//! caller can use the cluster through those members.

use std::{sync::Arc, time::Duration};

use futures_util::future::join_all;
use leasehold_core::{Error, ErrorKind, Result, Store};
use leasehold_remote::{
    Role,
    protocol::{ClusterAccess, to_error},
};
use parking_lot::RwLock;
use serde::{Deserialize, Serialize};

use crate::{
    group::Group,
    messages::{Member, StatusRequest},
    peers::{self, Credentials},
};

const KEY: &str = "access";
/// The time between two questions to a member without credentials.
const INTERVAL: Duration = Duration::from_secs(1);
/// The time limit for the response.
const TIMEOUT: Duration = Duration::from_secs(2);

/// The content of the file, as JSON. The file exists once the cluster requires credentials.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct AccessRecord {
    /// Whether a certificate without a role is that of a client. It is not in a cluster from before
    /// 0.2.0, whose members can have such certificates.
    pub(crate) needs_roles: bool,
}

impl AccessRecord {
    pub(crate) async fn read(state: &Store) -> Result<Option<Self>> {
        let Some(file) = state.get(KEY).await? else { return Ok(None) };
        serde_json::from_slice(&file.bytes().await?)
            .map(Some)
            .map_err(|_| Error::new(ErrorKind::Corrupt, "state/access has invalid content"))
    }

    pub(crate) async fn write(self, state: &Store) -> Result<()> {
        state.put(KEY, serde_json::to_vec(&self).expect("a boolean is valid JSON")).await.map(drop)
    }

    pub(crate) fn to_access(self) -> ClusterAccess {
        let default_role = if self.needs_roles { Role::Client } else { Role::Member };
        ClusterAccess { default_role, requires_token: true }
    }
}

impl Group {
    /// Returns `true` if a certificate without a role is that of a client.
    pub(crate) fn needs_roles(&self) -> bool {
        self.access.borrow().default_role == Role::Client
    }

    /// Returns the other members that check no credentials. If there is one, this member accepts
    /// callers without an access token.
    pub(crate) async fn admit_anonymous_members(&self) -> Vec<u64> {
        let others = self.members().into_iter().filter(|(id, _)| *id != self.member);
        let ask = async |(id, member)| self.is_anonymous(&member).await?.then_some(id);
        let anonymous: Vec<_> = join_all(others.map(ask)).await.into_iter().flatten().collect();
        self.access.send_modify(|access| access.requires_token = anonymous.is_empty());
        anonymous
    }

    /// Waits until the `anonymous` members check credentials or have left. Then requires the access
    /// token, permanently.
    pub(crate) async fn require_token_after(self: Arc<Self>, anonymous: Vec<u64>) {
        for id in anonymous {
            while let Some((_, member)) = self.members().into_iter().find(|(other, _)| *other == id)
                && self.is_anonymous(&member).await != Some(false)
            {
                self.environment.clock.sleep(INTERVAL).await;
            }
        }
        self.access.send_modify(|access| access.requires_token = true);
        // Without the file, the next start asks again.
        _ = AccessRecord { needs_roles: false }.write(&self.state).await;
    }

    /// Returns whether `member` accepts a wrong access token, or `None` if it does not respond.
    async fn is_anonymous(&self, member: &Member) -> Option<bool> {
        let token = Some(http::HeaderValue::from_static("Bearer not a token"));
        let wrong = Arc::new(RwLock::new(Credentials { token, ..Credentials::default() }));
        let calls = peers::in_group(peers::connect(&member.address, &wrong).ok()?, self.id);
        match tokio::time::timeout(TIMEOUT, calls.unary(StatusRequest { is_forwarded: true })).await.ok()? {
            Ok(_) => Some(true),
            Err(status) => (to_error(status).kind() == ErrorKind::PermissionDenied).then_some(false),
        }
    }
}
