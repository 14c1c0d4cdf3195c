//! The deletion guards between a store, each of its parts, and a target.

use leasehold_core::{
    Capability, Error, Result, Store,
    safety::{Gate, GateOptions, Refusal},
};

use crate::agreement::find;

/// A deciding store whose keys can be divided between several stores, and its target.
///
/// A combined store has its record of a deletion guard in only one of its parts. Any other part can
/// be an old clone, too, so each has a guard of its own.
#[derive(Clone, Debug)]
pub(crate) struct PartGates<'a> {
    pub(crate) decider: &'a Store,
    pub(crate) parts: &'a [Store],
    pub(crate) target: &'a Store,
    pub(crate) name: String,
}

impl PartGates<'_> {
    /// Works like [`Gate::check`].
    pub(crate) async fn check(&self, is_dry_run: bool) -> Result<Gate> {
        let mut gate = Gate::check(self.decider, self.target, &self.name, is_dry_run).await?;
        for (part, name) in self.named_parts().await? {
            gate.include(Gate::check(part, self.target, &name, is_dry_run).await.map_err(as_old_part)?);
        }
        Ok(gate)
    }

    /// Works like [`Gate::check_age`].
    pub(crate) async fn check_age(&self) -> Result<bool> {
        let mut is_known = Gate::check_age(self.decider, self.target, &self.name).await?;
        for (part, name) in self.named_parts().await? {
            is_known |= Gate::check_age(part, self.target, &name).await.map_err(as_old_part)?;
        }
        Ok(is_known)
    }

    /// Works like [`Gate::open`].
    pub(crate) async fn open(&self, options: GateOptions) -> Result<Gate> {
        // If one part is old, a checkpoint would make the backups of the others old, too.
        if !self.parts.is_empty() && !options.dry_run {
            self.check(false).await?;
        }
        let mut gate = Gate::open(self.decider, self.target, &self.name, options).await?;
        for (part, name) in self.named_parts().await? {
            gate.include(Gate::open(part, self.target, &name, options).await.map_err(as_old_part)?);
        }
        Ok(gate)
    }

    /// Works like [`Gate::open_without_checkpoint`].
    ///
    /// Skips a part that has failed, because the keys of the other parts must stay available.
    pub(crate) async fn open_without_checkpoint(&self) -> Result<Gate> {
        let options = GateOptions::default();
        let mut gate = Gate::open_without_checkpoint(self.decider, self.target, &self.name, options).await?;
        for part in self.parts {
            let Ok(Some(name)) = self.name_of(part).await else { continue };
            match Gate::open_without_checkpoint(part, self.target, &name, options).await {
                Ok(opened) => gate.include(opened),
                Err(error) if Refusal::of(&error).is_some() => return Err(as_old_part(error)),
                Err(error) => tracing::debug!(%error, "an underlying store was not checked"),
            }
        }
        Ok(gate)
    }

    /// Works like [`Gate::replace_decider`].
    pub(crate) async fn replace_decider(&self, options: GateOptions) -> Result<Gate> {
        let mut gate = Gate::replace_decider(self.decider, self.target, &self.name, options).await?;
        for (part, name) in self.named_parts().await? {
            gate.include(Gate::replace_decider(part, self.target, &name, options).await?);
        }
        Ok(gate)
    }

    /// Returns the deciding store, and the parts that have a deletion guard.
    pub(crate) async fn deciders(&self) -> Result<Vec<&Store>> {
        let parts = self.named_parts().await?.into_iter().map(|(part, _)| part);
        Ok([self.decider].into_iter().chain(parts).collect())
    }

    async fn named_parts(&self) -> Result<Vec<(&Store, String)>> {
        let mut named = Vec::new();
        for part in self.parts {
            named.extend(self.name_of(part).await?.map(|name| (part, name)));
        }
        Ok(named)
    }

    /// Returns the name of the deletion guard of `part`, or `None` if it cannot keep the records.
    async fn name_of(&self, part: &Store) -> Result<Option<String>> {
        let capabilities = part.capabilities();
        if !capabilities.supports(Capability::ConditionalPut)
            || capabilities.is_volatile() && !self.target.capabilities().is_volatile()
        {
            return Ok(None);
        }
        // Unlike the id of a store, this record is in each clone that was made of the part.
        let record = find(part).await?.1;
        Ok(record.map(|record| format!("{}-{}-{}", self.name, record.id, record.role).replace(' ', "-")))
    }
}

/// Counts a part without the expected id as old. Its role shows that it is no foreign store.
fn as_old_part(error: Error) -> Error {
    match Refusal::of(&error) {
        Some(Refusal::Foreign) => {
            Error::invalid_input(error.message().to_owned()).with_refusal(Refusal::OldCopy)
        }
        _ => error,
    }
}
