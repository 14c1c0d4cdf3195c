//! The rules of a cluster for its callers, and the file in which a member keeps them.
//!
//! A cluster without credentials receives its access token one member at a time. The others cannot
//! send it yet, so a member does not require it until all have it. That opens nothing only if each
//! caller can use the cluster through those members, so none of them may require a token already.

use std::{sync::Arc, time::Duration};

use futures_util::future::join_all;
use http::HeaderValue;
use leasehold_core::{Error, ErrorKind, Result, Store};
use leasehold_remote::{
    Role,
    protocol::{ClusterAccess, to_error},
};
use parking_lot::RwLock;
use serde::{Deserialize, Serialize};

use crate::{
    group::Group,
    messages::StatusRequest,
    peers::{self, Credentials},
};

const KEY: &str = "access";
/// The time between two questions to a member without credentials.
const INTERVAL: Duration = Duration::from_secs(1);
const ROUNDS_PER_WARNING: u64 = 600;
/// The time limit for the response.
const TIMEOUT: Duration = Duration::from_secs(2);

/// The content of the file, as JSON. A member from before 0.2.0 writes it when the others respond.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct AccessRecord {
    /// Whether a certificate without a role is that of a client. It is not in a cluster from before
    /// 0.2.0, whose members can have such certificates.
    pub(crate) needs_roles: bool,
    /// Whether another member still lacks the access token.
    pub(crate) is_open: bool,
}

/// The callers that another member accepts.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Accepts {
    /// It has no access token.
    All,
    /// It has one, and waits for a member that has none.
    NoToken,
    OnlyToken,
}

impl AccessRecord {
    pub(crate) async fn read(state: &Store) -> Result<Option<Self>> {
        let Some(file) = state.get(KEY).await? else { return Ok(None) };
        serde_json::from_slice(&file.bytes().await?)
            .map(Some)
            .map_err(|_| Error::new(ErrorKind::Corrupt, "state/access has invalid content"))
    }

    pub(crate) async fn write(self, state: &Store) -> Result<()> {
        state.put(KEY, serde_json::to_vec(&self).expect("booleans are valid JSON")).await.map(drop)
    }

    pub(crate) fn to_access(self) -> ClusterAccess {
        let default_role = if self.needs_roles { Role::Client } else { Role::Member };
        ClusterAccess { default_role, requires_token: !self.is_open }
    }
}

impl Group {
    /// Returns `true` if a certificate without a role is that of a client.
    pub(crate) fn needs_roles(&self) -> bool {
        self.access.borrow().default_role == Role::Client
    }

    /// Returns `true` if the log of this member has reached the entry that has added it.
    fn knows_members(&self) -> bool {
        self.members().iter().any(|(id, _)| *id == self.member)
    }

    /// Lets a member that has just joined accept the callers that its `peers` accept.
    ///
    /// Otherwise a leader without the access token could not send it the log.
    pub(crate) async fn follow_access_of(&self, peers: &[String]) {
        if self.knows_members() {
            return;
        }
        let responses = join_all(peers.iter().map(|address| self.accepted_by(address))).await;
        if responses.iter().any(Option::is_some) && !responses.contains(&Some(Accepts::OnlyToken)) {
            self.set_open(true).await;
        }
    }

    async fn set_open(&self, is_open: bool) {
        // Without the file, the next start asks again.
        _ = AccessRecord { needs_roles: false, is_open }.write(&self.state).await;
        self.access.send_modify(|access| access.requires_token = !is_open);
    }

    /// Asks the other members whether they have the access token, and follows their responses.
    ///
    /// Skips those in `with_token`, and adds to it. Returns `true` if the token is required
    /// permanently.
    pub(crate) async fn settle_access(&self, with_token: &mut Vec<u64>) -> bool {
        if !self.knows_members() {
            return false;
        }
        let mut others = self.members();
        others.retain(|(id, _)| *id != self.member && !with_token.contains(id));
        let responses = join_all(others.iter().map(|(_, member)| self.accepted_by(&member.address))).await;
        let has_token = |accepts: &Option<Accepts>| accepts.is_some_and(|accepts| accepts != Accepts::All);
        with_token
            .extend(others.iter().zip(&responses).filter(|(_, it)| has_token(it)).map(|((id, _), _)| id));
        let was_open = !self.access.borrow().requires_token;
        let is_settled =
            responses.iter().all(has_token) || !was_open && responses.contains(&Some(Accepts::OnlyToken));
        if is_settled || !was_open && responses.contains(&Some(Accepts::All)) {
            self.set_open(!is_settled).await;
        }
        is_settled
    }

    /// Repeats [`settle_access`](Self::settle_access) until the access token is required
    /// permanently.
    pub(crate) async fn wait_for_tokens(self: Arc<Self>, mut with_token: Vec<u64>) {
        for round in 0_u64.. {
            if round % ROUNDS_PER_WARNING == 0 && !self.access.borrow().requires_token {
                let others = self.members().into_iter().filter(|(id, _)| *id != self.member);
                let names = others.filter(|(id, _)| !with_token.contains(id)).map(|(_, member)| member.name);
                let members = Vec::from_iter(names).join(", ");
                tracing::warn!(
                    members,
                    "callers need no access token until these members have it, or are removed"
                );
            }
            self.environment.clock.sleep(INTERVAL).await;
            if self.settle_access(&mut with_token).await {
                return;
            }
        }
    }

    /// Returns `None` if the member at `address` does not respond.
    async fn accepted_by(&self, address: &str) -> Option<Accepts> {
        let accepts = async |token: Option<&'static str>| {
            let credentials =
                Credentials { token: token.map(HeaderValue::from_static), ..Credentials::default() };
            let calls = peers::connect(address, &Arc::new(RwLock::new(credentials))).ok()?;
            let status = peers::in_group(calls, self.id).unary(StatusRequest { is_forwarded: true });
            match tokio::time::timeout(TIMEOUT, status).await.ok()? {
                Ok(_) => Some(true),
                Err(status) => (to_error(status).kind() == ErrorKind::PermissionDenied).then_some(false),
            }
        };
        Some(match accepts(None).await? {
            true if accepts(Some("Bearer not a token")).await? => Accepts::All,
            true => Accepts::NoToken,
            false => Accepts::OnlyToken,
        })
    }
}
