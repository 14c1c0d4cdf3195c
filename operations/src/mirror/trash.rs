//! Reads the values in the trash of replicas, and makes them the current ones again.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, btree_map::Entry},
    future::ready,
    time::Duration,
};

use futures_util::TryStreamExt;
use leasehold_composites::{KeptCopy, MirrorStore};
use leasehold_core::{
    Body, Clock, Error, ErrorKind, Key, Result, Store, SystemClock, async_trait, safety::MissingKey,
};
use leasehold_formats::{
    KnownKey,
    log::{ROOT, slot_number},
};
use leasehold_log::backup::{LogKey, first_slot};
use leasehold_stack::{OpenStack, Stack};
use serde_json::json;

use super::sync::open_mirrors;
use crate::{
    Context, Emit, Mode, Operation, Plan, Report, Severity, Status, Summary,
    logs::{
        found::FoundLogs,
        recovered::{cut_new_gaps, find_whole_logs},
    },
    stores::roles::refuse_read_only,
    text::{count, rfc3339, values},
};

/// The operation of `leasehold mirror recover`.
#[derive(Debug, Default)]
#[expect(missing_docs, reason = "the fields are flags of the command")]
pub struct RecoverTrash {
    pub url: String,
    pub ids: Vec<String>,
    pub since: Option<Duration>,
}

/// The plan of [`RecoverTrash`].
pub struct TrashPlan {
    stack: Stack,
    store: Store,
    chosen: Vec<(MirrorStore, KeptCopy)>,
    is_by_id: bool,
}

/// A result of [`RecoverTrash`].
#[derive(Debug)]
pub enum TrashReport {
    /// The value is the current one again.
    Recovered(Box<KeptCopy>),
    /// The key keeps its intact value, because that in the trash is damaged.
    Damaged(Key),
    /// The key is a record of a log, a lock or a sequence, whose old state must not return.
    Outdated(Key),
    /// All values were handled.
    Ended {
        /// The number of recovered values.
        recovered: u64,
        /// Whether a log was cut, or a slot was left out although its id was given.
        lacks_messages: bool,
    },
}

#[async_trait(?Send)]
impl Operation for RecoverTrash {
    type Plan = TrashPlan;

    async fn plan(self, cx: &Context) -> Result<TrashPlan> {
        let (stack, OpenStack { store, mirrors, .. }) = open_mirrors(cx, &self.url).await?;
        refuse_read_only(cx, &stack)?;
        let mut chosen = Vec::new();
        for mirror in mirrors {
            chosen.extend(self.choose(&mirror).await?.into_iter().map(|value| (mirror.clone(), value)));
        }
        if let Some(id) = self.ids.iter().find(|id| !chosen.iter().any(|(_, value)| value.id == **id)) {
            return Err(unknown(id));
        }
        let (all, is_by_id) = (chosen.len(), self.since.is_none());
        chosen.retain(|(_, value)| is_by_id || LogKey::generation_of_offset(&value.key).is_none());
        if chosen.len() < all {
            cx.warn("left out the offsets of groups, which could skip new messages; see `leasehold log move-group`");
        }
        Ok(TrashPlan { stack, store, chosen, is_by_id })
    }
}

impl RecoverTrash {
    /// Returns the values in the trash of `mirror` that the request selects.
    async fn choose(&self, mirror: &MirrorStore) -> Result<Vec<KeptCopy>> {
        let is_chosen = |value: &KeptCopy| match self.since {
            Some(since) => SystemClock.wall().duration_since(value.removed).unwrap_or_default() <= since,
            None => self.ids.contains(&value.id),
        };
        let values: Vec<_> = mirror.kept().try_filter(|value| ready(is_chosen(value))).try_collect().await?;
        Ok(if self.since.is_some() { first_of_each_key(values) } else { values })
    }
}

#[async_trait(?Send)]
impl Plan for TrashPlan {
    type Report = TrashReport;

    async fn execute(self, cx: &Context, emit: Emit<'_, TrashReport>) -> Result<()> {
        let Self { stack, store, chosen, is_by_id } = self;
        let (mut logs, mut recovered, mut skipped_slots) = (FoundLogs::default(), 0, 0);
        for (_, value) in chosen.iter().filter(|_| !cx.is_dry_run()) {
            logs.add(value.key.strip_prefix(&stack.key_prefix()).unwrap_or_default());
        }
        let whole_logs = find_whole_logs(&store, &logs).await;
        for (mirror, value) in chosen {
            if is_compacted_slot(&stack, mirror.store(), &value).await? {
                skipped_slots += 1;
            } else if would_damage(&stack, &mirror, &value).await? {
                emit(TrashReport::Damaged(value.key));
            } else if recover(cx, &mirror, &value).await? {
                recovered += 1;
                emit(TrashReport::Recovered(Box::new(value)));
            } else {
                emit(TrashReport::Outdated(value.key));
            }
        }
        // Each compaction puts slots into the trash, so only one that was asked for is a failure.
        let lacks_messages = !cut_new_gaps(cx, &whole_logs).await? || is_by_id && skipped_slots > 0;
        if skipped_slots > 0 {
            cx.warn(&format!(
                "left out {} of logs that were compacted since; if a log lacks their messages, read them \
                 with leasehold mirror kept --get ID",
                count(skipped_slots, "slot", "slots")
            ));
        }
        emit(TrashReport::Ended { recovered, lacks_messages });
        Ok(())
    }
}

impl Report for TrashReport {
    fn summary(&self, mode: Mode) -> Summary {
        let (key, reason) = match self {
            Self::Recovered(value) => return value.summary(mode),
            Self::Ended { recovered, lacks_messages } => {
                let note = format!("{} {}", mode.pick("recovered", "would recover"), values(*recovered));
                return Summary::default()
                    .messages(Severity::Note, [note])
                    .status_if(*lacks_messages, Status::Failed);
            }
            Self::Damaged(key) => (key, "it is intact, and its value in the trash is damaged"),
            Self::Outdated(key) if LogKey::parse(key).is_some() => {
                (key, "its log has a later state; see `leasehold log show`")
            }
            Self::Outdated(key) => (
                key,
                "fencing tokens or ids could be issued twice; skip the ids that may have been used with \
                 leasehold ids allocate NAME COUNT",
            ),
        };
        Summary::default().problems([format!("{key:?} was not replaced, because {reason}")])
    }
}

impl Report for KeptCopy {
    fn summary(&self, _: Mode) -> Summary {
        let (Self { id, key, size, .. }, removed) = (self, rfc3339(self.removed));
        let json = json!({
            "id": id,
            "key": key.as_str(),
            "size": size,
            "written": self.written.map(rfc3339),
            "removed": removed,
            "copy": self.copy,
        });
        Summary::new(json).line(format!("{id}  {removed}  {size:>10}  {key}"))
    }
}

/// Reads the value `id` in the trash of `mirrors`, through the layers of their `stack`.
pub async fn read_from_trash(stack: &Stack, mirrors: &[MirrorStore], id: &str) -> Result<Body> {
    for mirror in mirrors {
        if let Some(value) = mirror.kept().try_filter(|value| ready(value.id == id)).try_next().await? {
            return stack.decode(&value.key, value.read().await?.0).await;
        }
    }
    Err(unknown(id))
}

/// Works like [`MirrorStore::recover`], but writes nothing in a dry run.
async fn recover(cx: &Context, mirror: &MirrorStore, value: &KeptCopy) -> Result<bool> {
    Ok(if cx.is_dry_run() { !value.is_refused().await? } else { mirror.recover(value).await? })
}

/// Returns `true` if the layers of `stack` reject `value`, and read the one that it would replace.
async fn would_damage(stack: &Stack, mirror: &MirrorStore, value: &KeptCopy) -> Result<bool> {
    let read = async |stored: Body| {
        stack.decode(&value.key, stored).await?.into_stream().try_for_each(|_| ready(Ok(()))).await
    };
    let is_rejection = |error: Error| error.kind() == ErrorKind::Corrupt || MissingKey::of(&error).is_some();
    if !read(value.read().await?.0).await.is_err_and(is_rejection) {
        return Ok(false);
    }
    let Some(current) = mirror.store().get(&value.key).await? else { return Ok(false) };
    Ok(read(current.body).await.is_ok())
}

fn unknown(id: &str) -> Error {
    Error::conflict(format!("no value in the trash has the id {id:?}; see leasehold mirror kept"))
}

/// Takes the value of each key that each replica has removed first, and of these the newest.
fn first_of_each_key(mut values: Vec<KeptCopy>) -> Vec<KeptCopy> {
    values.sort_by_cached_key(|value| {
        (value.key.clone(), value.copy.clone(), value.removed, Reverse(value.written))
    });
    values.dedup_by(|later, first| (&later.key, &later.copy) == (&first.key, &first.copy));
    let mut newest = BTreeMap::<Key, KeptCopy>::new();
    for value in values {
        match newest.entry(value.key.clone()) {
            Entry::Occupied(mut other) if other.get().written < value.written => _ = other.insert(value),
            entry => _ = entry.or_insert(value),
        }
    }
    newest.into_values().collect()
}

/// Returns `true` if `trashed` is a slot that a compaction has emptied, or whose place segments
/// have.
///
/// `stored` is the store below the layers of `stack`.
async fn is_compacted_slot(stack: &Stack, stored: &Store, trashed: &KeptCopy) -> Result<bool> {
    let Some((partition, KnownKey::Slot(name))) = KnownKey::of(&trashed.key) else { return Ok(false) };
    let root = Key::new(format!("{partition}{ROOT}"))?;
    let decode = async |key, body| stack.decode(key, body).await?.bytes().await;
    // A damaged root must not keep the last copy of a message in the trash.
    if let Some(object) = stored.get(&root).await?
        && let Ok(first) = decode(&root, object.body).await.and_then(|root| first_slot(&root))
        && slot_number(name).is_some_and(|number| number < first)
    {
        return Ok(true);
    }
    Ok(async { decode(&trashed.key, trashed.read().await?.0).await }.await.is_ok_and(|slot| slot.is_empty()))
}
