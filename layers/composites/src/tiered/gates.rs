//! The deletion guards of the cold store, which decide whether a hot store may change it.

use leasehold_core::{
    Error, ErrorKind, Result, Store,
    safety::{Gate, GateOptions, Identity, Refusal, find_record},
};

use crate::{agreement::check_clone_ids, gates::PartGates};

/// The name of the deletion guard through which runs delete.
pub(crate) const GATE: &str = "tier";
/// The record in the cold store with the name of the hot store that its deletion guards accept.
const HOT_NAME: &str = leasehold_formats::jobs::HOT_STORE;

/// The stores between which the deletion guards are.
#[derive(Clone, Copy, Debug)]
pub(super) struct Gates<'a> {
    pub(super) hot: &'a Store,
    pub(super) parts: &'a [Store],
    pub(super) cold: &'a Store,
}

impl<'a> Gates<'a> {
    /// Checks that no deletion guard refuses its store, and makes no checkpoint.
    pub(super) async fn check(self, is_dry_run: bool) -> Result<Gate> {
        check_clone_ids(&[self.hot.clone(), self.cold.clone()]).await?;
        self.all().check(is_dry_run).await.map_err(explain_refusal)
    }

    /// Checks only the id and the age of the hot store. Writes nothing.
    ///
    /// Returns `false` if the cold store has never seen a hot store.
    pub(super) async fn check_age(self) -> Result<bool> {
        self.all().check_age().await.map_err(explain_refusal)
    }

    /// Opens the deletion guard through which runs delete.
    pub(super) async fn open(self, options: GateOptions) -> Result<Gate> {
        let gate = self.all().open(options).await.map_err(explain_refusal)?;
        // A recovery must still find the original, and not take the cold store from it.
        if !options.dry_run && !gate.is_clone() {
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
        self.record_hot_name().await
    }

    /// Returns the name that the accepted hot store had in its last run, if it is known.
    pub(super) async fn hot_name(self) -> Result<Option<String>> {
        match find_record(self.cold, HOT_NAME).await.1? {
            Some(record) => record.text().await.map(Some),
            None => Ok(None),
        }
    }

    pub(super) async fn record_hot_name(self) -> Result<()> {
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
