//! The entry of a new snapshot in the catalog, from its start to its end.

use std::mem;

use leasehold_core::{
    Environment, Error, ErrorKind, Result,
    safety::{Encoding, LayerRecord, MissingKey},
};
use leasehold_formats::snapshots::index_folder;

use super::CreateSnapshot;
use crate::{
    Snapshot, UnfinishedSnapshot,
    base::Trust,
    catalog::Catalog,
    index::deleted_while_created,
    origin::{Encodings, Origin, named_place},
    source::check_source,
};

/// The number of hexadecimal digits in the id of a snapshot.
const ID_DIGITS: usize = 16;

/// A snapshot that has its entry in the catalog.
pub(super) struct Started {
    pub(super) unfinished: UnfinishedSnapshot,
    pub(super) base: Option<Snapshot>,
    /// The unfinished snapshots of earlier moments, whose data this one takes over.
    pub(super) attempts: Vec<(UnfinishedSnapshot, Trust)>,
    /// The error that has left it without an identity.
    pub(super) identity_error: Option<String>,
}

impl Started {
    pub(super) fn attempt_ids(&self) -> Vec<String> {
        self.attempts.iter().map(|(attempt, _)| attempt.id.clone()).collect()
    }
}

impl CreateSnapshot {
    /// Adds the snapshot to the catalog, or finds the one to continue.
    pub(super) async fn start(&self) -> Result<Started> {
        let (repository, environment) = (&self.repository, self.repository.environment());
        let mut new = UnfinishedSnapshot {
            id: new_id(environment),
            source: self.name(),
            started: environment.clock.wall(),
            base: None,
            origin: None,
        };
        let mut catalog = if self.resumes { Catalog::read(repository).await? } else { Catalog::default() };
        let mut resumable = catalog.unfinished.clone();
        resumable.retain(|old| old.source == new.source);
        if resumable.is_empty() {
            // The attempt is in the list of snapshots even if the source never responds.
            catalog = Catalog::change(repository, |catalog| Ok(catalog.start(&new, true))).await?;
        }
        let seen = |id: &str| catalog.last_origin(id);
        let (origin, identity_error) = match Box::pin(self.origin(seen)).await {
            Err(error) if error.kind() == ErrorKind::InvalidInput => {
                Catalog::change(repository, |catalog| Ok(catalog.delete(std::slice::from_ref(&new.id))))
                    .await?;
                return Err(error);
            }
            origin => origin?,
        };
        let encodings =
            Encodings { source: Encoding::of(&self.source), repository: Encoding::of(repository) };
        // A store that is partly down still gets a snapshot.
        let layers = Box::pin(LayerRecord::of_values(&self.source)).await.unwrap_or_default();
        let is_named = self.source_name.is_some();
        let default_name = self.default_name.clone().unwrap_or_else(|| self.source.to_string());
        let place = origin.lineage().is_none().then(|| named_place(&self.source, &default_name));
        new.origin = Some(Origin { is_named, encodings: Some(encodings), place, layers, ..origin });
        let is_same = |old: &&UnfinishedSnapshot| {
            let has_same_layers =
                old.encodings().is_none_or(|old| old == encodings) && encodings.can_reuse(old.encodings());
            // A clone has the id of its original. Resuming the snapshot of the other one would mix
            // the values of both.
            let is_same_store = old.origin.as_ref().zip(new.origin.as_ref()).is_some_and(|(old, new)| {
                old.is_clone == new.is_clone && old.instance.is_none_or(|old| Some(old) == new.instance)
            });
            is_same_store && old.source_id() == new.source_id() && has_same_layers
        };
        let started = |catalog: &Catalog, unfinished: &UnfinishedSnapshot, attempts| Started {
            unfinished: unfinished.clone(),
            base: unfinished.base.as_ref().and_then(|base| catalog.find(base)).cloned(),
            attempts,
            identity_error,
        };
        if let Some(same) = resumable.iter().rfind(is_same).filter(|_| !self.source.has_moments()) {
            return Ok(started(&catalog, same, Vec::new()));
        }
        let mut attempts = Vec::new();
        for old in resumable.iter().filter(is_same) {
            attempts.push((old.clone(), Trust::between(&old.to_snapshot(), &new, &self.source).await?));
        }
        let is_full = self.is_full || attempts.iter().any(|(attempt, _)| attempt.base.is_none());
        let mut replaced = Vec::new();
        if let Some(old) = resumable.iter().rfind(|old| old.origin.is_none()) {
            match repository.list(index_folder(&old.id)).await?.is_empty() {
                true => new.id.clone_from(&old.id),
                // An index of format 1 lacks the records of ids, and may be of another store.
                false => replaced.push(old.id.clone()),
            }
        }
        let start = |catalog: &mut Catalog| {
            replaced.retain(|id| catalog.unfinished.iter().any(|old| old.id == *id && old.origin.is_none()));
            Ok(catalog.delete(&replaced) | catalog.start(&new, is_full))
        };
        let catalog = Catalog::change(repository, start).await?;
        let own = catalog.unfinished.iter().find(|it| it.id == new.id && it.source_id() == new.source_id());
        own.map(|own| started(&catalog, own, attempts)).ok_or_else(|| {
            Error::conflict(format!("another process continues or has deleted snapshot {}", new.id))
        })
    }

    /// Checks the source. Returns its origin, and the error that has left it without an identity.
    async fn origin<'a>(
        &self,
        seen: impl Fn(&str) -> Option<&'a Origin> + Sync,
    ) -> Result<(Origin, Option<String>)> {
        if Box::pin(check_source(&self.source)).await? {
            // A replica has the record of its primary, but can have older values.
            return Ok((Box::pin(Origin::anonymous(&self.source)).await?, None));
        }
        let error = match Box::pin(Origin::advance(&self.source, &seen)).await {
            Ok(origin) => return Ok((origin, None)),
            Err(error) => error,
        };
        // A store that is read-only, full or partly down still gets a snapshot.
        let is_refused = matches!(error.kind(), ErrorKind::PermissionDenied | ErrorKind::Unsupported(_))
            && MissingKey::of(&error).is_none();
        Ok(match Box::pin(Origin::read(&self.source, &seen)).await {
            Ok(origin) if is_refused || origin.id.is_some() => (origin, None),
            Ok(origin) => (origin, Some(error.message().to_owned())),
            Err(error) => (Origin::default(), Some(error.message().to_owned())),
        })
    }

    /// Starts another attempt. An index is never rewritten, so the attempt has another id.
    pub(super) async fn restart(&self, started: &mut Started) -> Result<()> {
        let (old, environment) = (&started.unfinished, self.repository.environment());
        let new =
            UnfinishedSnapshot { id: new_id(environment), started: environment.clock.wall(), ..old.clone() };
        let catalog = Catalog::change(&self.repository, |catalog| Ok(catalog.restart(&old.id, &new))).await?;
        if !catalog.is_unfinished(&new.id) {
            return Err(deleted_while_created(&old.id));
        }
        started.attempts.push((mem::replace(&mut started.unfinished, new), Trust::Version));
        Ok(())
    }

    /// Stores the result, and deletes the earlier `attempts`.
    pub(super) async fn finish(&self, snapshot: &Snapshot, attempts: &[String]) -> Result<Snapshot> {
        let id = &snapshot.id;
        let finish = |catalog: &mut Catalog| {
            Ok(match attempts.iter().all(|attempt| catalog.is_unfinished(attempt)) {
                true if catalog.finish(snapshot) => {
                    catalog.delete(attempts);
                    true
                }
                // A prune may have deleted the data of that attempt.
                false if catalog.is_unfinished(id) => catalog.delete(std::slice::from_ref(id)),
                _ => catalog.abandon(id),
            })
        };
        let Some(snapshot) = Catalog::change(&self.repository, finish).await?.find(id).cloned() else {
            return Err(deleted_while_created(id));
        };
        if snapshot.is_complete() || self.allows_incomplete {
            return Ok(snapshot);
        }
        let missing = &snapshot.missing;
        let first = missing.first_unreadable.as_ref().map(|key| format!(", the first one is {key:?}"));
        let message = format!(
            "the new snapshot {id} is incomplete, because it lacks {missing}{}; check the layers and encryption \
             keys of the store, and create another one",
            first.unwrap_or_default()
        );
        Err(Error::new(ErrorKind::Corrupt, message).with_store(&self.source))
    }
}

fn new_id(environment: &Environment) -> String {
    environment.random_id()[..ID_DIGITS].to_owned()
}
