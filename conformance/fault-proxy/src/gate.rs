//! A gate that holds requests until the test opens it.

use std::sync::Arc;

use tokio::sync::watch;

/// A gate that holds requests until it is [opened](Self::open). It then stays open.
///
/// Clones are the same gate.
#[derive(Debug, Clone)]
pub struct Gate {
    state: Arc<watch::Sender<GateState>>,
}

#[derive(Debug, Default)]
struct GateState {
    is_open: bool,
    arrived: usize,
}

impl Gate {
    /// Creates a closed gate.
    #[must_use]
    pub fn new() -> Self {
        Self { state: Arc::new(watch::Sender::default()) }
    }

    /// Releases all waiting requests, and lets all later ones pass.
    pub fn open(&self) {
        self.state.send_modify(|state| state.is_open = true);
    }

    /// Waits until at least `count` requests have arrived at the gate since its creation.
    ///
    /// # Cancel safety
    ///
    /// This method is cancel safe.
    pub async fn arrived(&self, count: usize) {
        self.wait_for(|state| state.arrived >= count).await;
    }

    pub(crate) async fn pass(&self) {
        self.state.send_modify(|state| state.arrived += 1);
        self.wait_for(|state| state.is_open).await;
    }

    async fn wait_for(&self, condition: impl Fn(&GateState) -> bool) {
        let mut receiver = self.state.subscribe();
        receiver.wait_for(|state| condition(state)).await.expect("the gate owns the sender");
    }
}

impl Default for Gate {
    fn default() -> Self {
        Self::new()
    }
}
