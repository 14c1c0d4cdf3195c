//! A sole member refuses clients if one of its peers belongs to another cluster.
//!
//! That happens after `init` on several hosts. Clients would use these clusters as one store.

use std::sync::Arc;

use futures_util::future::join_all;
use leasehold_core::{Error, ErrorKind, Json, Result};
use serde::{Deserialize, Serialize};

use crate::{
    greetings::{INTERVAL, TIMEOUT},
    group::Group,
    messages::Greeting,
};

/// The file with the [`Rival`]. Without it, the member would serve clients while that peer is down.
const KEY: &str = "rival";

/// A peer that has responded for another cluster.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Rival {
    address: String,
    /// The setting with which the member has found it.
    peers: Vec<String>,
}

impl Group {
    /// Returns an error if this member has stopped, or must not serve clients.
    pub(crate) fn check_serving(&self) -> Result<()> {
        self.check_running()?;
        let Some(Rival { address, .. }) = self.rival.lock().clone() else { return Ok(()) };
        let message = format!(
            "{} is the only member of its cluster, and its peer {address} belongs to another cluster; keep the \
             member that has your values, and start the others with a new `directory` and without `node init`, or \
             remove that address from `peers`",
            self.name
        );
        // With this kind of error, clients change to another member.
        Err(Error::new(ErrorKind::Unavailable, message))
    }

    /// Reads the rival of an earlier run, or looks for one.
    pub(crate) async fn find_rival(&self, peers: &[String]) -> Result<()> {
        match self.state.get_json::<Rival>(KEY).await {
            Ok(None) => {}
            Ok(Some(rival)) if rival.peers == peers => *self.rival.lock() = Some(rival),
            Err(error) if error.kind() != ErrorKind::Corrupt => return Err(error),
            Ok(Some(_)) | Err(_) => self.state.delete(KEY).await?,
        }
        self.update_rival(peers).await
    }

    /// Looks for a rival regularly. Runs until it is dropped.
    pub(crate) async fn watch_for_rivals(self: Arc<Self>, peers: Vec<String>) {
        while self.check_running().is_ok() {
            if let Err(error) = self.update_rival(&peers).await {
                tracing::warn!(%error, "state/rival cannot be written");
            }
            self.environment.clock.sleep(INTERVAL).await;
        }
    }

    async fn update_rival(&self, peers: &[String]) -> Result<()> {
        let has_rival = self.rival.lock().is_some();
        match (self.members().len(), has_rival) {
            (1, false) => {
                let responses = join_all(peers.iter().map(|peer| self.is_of_another_cluster(peer))).await;
                let Some(index) = responses.iter().position(|it| *it) else { return Ok(()) };
                let rival = Rival { address: peers[index].clone(), peers: peers.to_vec() };
                *self.rival.lock() = Some(rival.clone());
                _ = self.check_serving().inspect_err(|error| tracing::error!("{}", error.message()));
                self.state.put(KEY, Json(rival).to_bytes()?).await.map(drop)
            }
            (2.., true) => self.state.delete(KEY).await.map(|()| *self.rival.lock() = None),
            _ => Ok(()),
        }
    }

    /// Greets a peer. A greeting that this member receives does not show which process has sent it.
    async fn is_of_another_cluster(&self, peer: &str) -> bool {
        let Ok(calls) = self.peers.calls_to_any_member(peer) else { return false };
        let own = Greeting { sender: None, ..self.incarnations.greeting() };
        let response = tokio::time::timeout(TIMEOUT, calls.unary(own.clone())).await;
        let Ok(Ok(Greeting { group, .. })) = response else { return false };
        group != own.group && !own.former_groups.contains(&group)
    }
}
