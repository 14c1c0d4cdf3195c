//! The deletion guards of the cold store, which decide whether a hot store may change it.

use leasehold_core::{
    Error, ErrorKind, Result, Store,
    safety::{Gate, GateOptions, Identity, Refusal, find_record},
};

use crate::{
    FollowerOrigin,
    agreement::{check_clone_ids, renew_clone_id},
    gates::PartGates,
};

/// The name of the deletion guard through which runs delete.
pub(crate) const GATE: &str = "tier";
/// The record in the cold store with the name of the hot store that its deletion guards accept.
const HOT_NAME: &str = "hot-store";
/// The record in both stores with the name of the cold one in the last run that found all values.
const COLD_NAME: &str = "cold-store";

/// The stores between which the deletion guards are.
#[derive(Clone, Copy, Debug)]
pub(super) struct Gates<'a> {
    pub(super) hot: &'a Store,
    pub(super) parts: &'a [Store],
    pub(super) cold: &'a Store,
}

impl<'a> Gates<'a> {
    /// Checks that no deletion guard refuses its store, and makes no checkpoint.
    pub(super) async fn check(self, is_dry_run: bool) -> Result<()> {
        check_clone_ids(&[self.hot.clone(), self.cold.clone()]).await?;
        self.all().check(is_dry_run).await.map_err(explain_refusal)
    }

    /// Refuses a clone of the cold store under a new name.
    ///
    /// The programs may still use its original, where they would not find the moved values.
    pub(super) async fn check_cold_store(self) -> Result<()> {
        let Self { hot, cold, .. } = self;
        if let Some(previous) = self.read_name(COLD_NAME).await?.filter(|name| *name != cold.to_string())
            && FollowerOrigin(cold).is_clone().await? == Some(true)
        {
            let message = format!(
                "{hot} uses {previous}, and {cold} is a clone of that, so nothing was moved; for staging, name \
                 clones of all stores; after a move, see `leasehold adopt --help`"
            );
            return Err(Error::invalid_input(message).with_refusal(Refusal::Copy));
        }
        Ok(())
    }

    /// Works like [`check`](Self::check), but accepts a clone that is not old. Writes nothing.
    ///
    /// Returns `false` if the cold store has never seen a hot store.
    pub(super) async fn check_age(self) -> Result<bool> {
        self.all().check_age().await.map_err(explain_refusal)
    }

    /// Opens the deletion guard through which runs delete.
    pub(super) async fn open(self, options: GateOptions) -> Result<Gate> {
        let gate = self.all().open(options).await.map_err(explain_refusal)?;
        if !options.dry_run {
            self.record_hot_name().await?;
        }
        Ok(gate)
    }

    /// Makes the hot store the original, and the only one that the deletion guards accept.
    pub(super) async fn take_over(self) -> Result<()> {
        for decider in self.all().deciders().await? {
            Identity::adopt(decider).await?;
        }
        self.all().replace_decider(GateOptions::default()).await?;
        FollowerOrigin(self.cold).record().await?;
        self.record_hot_name().await
    }

    /// Returns the name that the accepted hot store had in its last run, if it is known.
    pub(super) async fn hot_name(self) -> Result<Option<String>> {
        self.read_name(HOT_NAME).await
    }

    /// Makes the hot store refuse the previous cold store, if this one has a new name.
    ///
    /// The caller must have seen that it has all values. After a mere rename, nothing is refused.
    pub(super) async fn follow_cold_store(self) -> Result<()> {
        FollowerOrigin(self.cold).record().await?;
        let (name, (folder, record)) = (self.cold.to_string(), find_record(self.cold, COLD_NAME).await);
        if let Some(record) = record? {
            if record.bytes().await? == name {
                return Ok(());
            }
            renew_clone_id(&[self.hot.clone(), self.cold.clone()], false).await?;
        }
        self.hot.put(find_record(self.hot, COLD_NAME).await.0 + COLD_NAME, name.clone()).await?;
        self.cold.put(format!("{folder}{COLD_NAME}"), name).await?;
        self.cold.flush().await
    }

    /// Records the names of two stores that were just combined.
    pub(super) async fn record_names(self) -> Result<()> {
        self.record_hot_name().await?;
        self.follow_cold_store().await
    }

    async fn read_name(self, record: &str) -> Result<Option<String>> {
        match find_record(self.cold, record).await.1? {
            Some(record) => record.text().await.map(Some),
            None => Ok(None),
        }
    }

    async fn record_hot_name(self) -> Result<()> {
        let (name, (folder, record)) = (self.hot.to_string(), find_record(self.cold, HOT_NAME).await);
        if let Some(record) = record?
            && record.bytes().await? == name
        {
            return Ok(());
        }
        self.cold.put(format!("{folder}{HOT_NAME}"), name).await?;
        self.cold.flush().await
    }

    fn all(self) -> PartGates<'a> {
        PartGates { decider: self.hot, parts: self.parts, target: self.cold, name: GATE.to_owned() }
    }
}

/// Adds the next step to the error of a deletion guard that has refused the hot store.
fn explain_refusal(error: Error) -> Error {
    if error.kind() != ErrorKind::InvalidInput {
        return error;
    }
    let explained = Error::invalid_input(format!(
        "{error} (if the right store is lost, see `leasehold tier recover --help`)"
    ));
    match Refusal::of(&error) {
        Some(refusal) => explained.with_refusal(refusal),
        None => explained,
    }
}
