//! [`Opener`]: turns the addresses of block stores into stores, and checks their identities.

use std::{
    collections::HashMap,
    fmt,
    sync::{Arc, Mutex, MutexGuard},
};

use leasehold_core::{
    BoxFuture, Capability, Error, ErrorKind, Result, Store,
    safety::{Membership, StoreId},
};

use super::Member;
use crate::{retry::retry, segment::MAX_SEGMENT_BYTES};

type Open = dyn Fn(String) -> BoxFuture<'static, Result<Store>> + Send + Sync;
type CheckRole = dyn Fn(String) -> BoxFuture<'static, Result<()>> + Send + Sync;

/// The way in which this process opens the [block stores](crate::BlockStores) of logs.
///
/// Cloning is cheap, and clones share the open stores. The default opens none.
#[derive(Clone, Default)]
pub struct Opener {
    open: Option<Arc<Open>>,
    check_role: Option<Arc<CheckRole>>,
    opened: Arc<Mutex<HashMap<String, Store>>>,
}

impl Opener {
    /// Creates an opener from a function that returns the store at an address.
    ///
    /// The function is called when a store is first needed, and again after a failure. It should
    /// not create a missing store. The address comes from the store of the log, so each process
    /// that can write there can choose it.
    pub fn new<F>(open: impl Fn(String) -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Result<Store>> + Send + 'static,
    {
        Self { open: Some(Arc::new(move |address| Box::pin(open(address)))), ..Self::default() }
    }

    /// Sets a function that refuses the address of a store that was migrated or combined.
    ///
    /// The log itself sees no role below the layers of a block store, or around its prefix.
    #[doc(hidden)]
    #[must_use]
    pub fn checking_roles(
        self,
        check: impl Fn(String) -> BoxFuture<'static, Result<()>> + Send + Sync + 'static,
    ) -> Self {
        Self { check_role: Some(Arc::new(check)), ..self }
    }

    /// Fails for the default, which opens no store.
    pub(crate) fn check(&self) -> Result<()> {
        self.function().map(drop)
    }

    /// Returns a block store. Its identity is read each time, because a mount can disappear.
    pub(crate) async fn connect(&self, member: &Member) -> Result<Store> {
        let (open, address) = (self.function()?, &member.address);
        let connect = async {
            let known = self.opened().get(address).cloned();
            let store = if let Some(store) = known { store } else { open(address.clone()).await? };
            match StoreId::read(&store).await? {
                Some(id) if id == member.id => Ok(store),
                _ => Err(Error::invalid_input("it is empty, or another store than the log has used")),
            }
        };
        let result = connect.await;
        match &result {
            Ok(store) => self.opened().insert(address.clone(), store.clone()),
            Err(_) => self.opened().remove(address),
        };
        result.map_err(|error| member.unusable(error))
    }

    /// Opens a store that joins the block stores `others` of a log in `home`.
    pub(crate) async fn admit(&self, address: &str, home: &Store, others: &[Member]) -> Result<Member> {
        let store = self.function()?(address.to_owned()).await?;
        store.require(Capability::Linearizable)?;
        let problem = if store.capabilities().limits().max_value_bytes < MAX_SEGMENT_BYTES {
            "does not accept values of 64 MiB"
        } else if self.check_is_whole(address, &store).await.is_err() {
            "is part of a combined store, which can move or delete its values"
        } else {
            let id = retry(home, || StoreId::ensure(&store)).await?;
            let is_home = retry(home, || StoreId::read(home)).await?.as_ref() == Some(&id);
            if !is_home && others.iter().all(|other| other.id != id && other.address != address) {
                return Ok(Member { address: address.to_owned(), id });
            }
            "is a store that the log has already, or a clone of one"
        };
        Err(Error::invalid_input(format!("block store {address:?} {problem}; use another store")))
    }

    /// Refuses a block store that was migrated, or has become a part of a combined store.
    pub(crate) async fn check_is_whole(&self, address: &str, store: &Store) -> Result<()> {
        // A record that was written through other layers cannot be read.
        let role = match (Membership::read_outermost(store).await.unwrap_or_default(), &self.check_role) {
            (Some(member), _) if !member.has_all_values() => member.to_string(),
            (_, Some(check))
                if check(address.to_owned()).await.is_err_and(|it| it.kind() == ErrorKind::InvalidInput) =>
            {
                "in a store that was migrated or combined".to_owned()
            }
            _ => return Ok(()),
        };
        Err(Error::invalid_input(format!(
            "block store {store} is {role}; name the store with all its values in `leasehold log repair --replace`"
        )))
    }

    fn function(&self) -> Result<&Open> {
        let missing =
            || Error::invalid_input("the log has its segments in block stores; pass an Opener for them");
        self.open.as_deref().ok_or_else(missing)
    }

    fn opened(&self) -> MutexGuard<'_, HashMap<String, Store>> {
        self.opened.lock().expect("no holder of the lock panics")
    }
}

impl fmt::Debug for Opener {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Opener").finish_non_exhaustive()
    }
}
