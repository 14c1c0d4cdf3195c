//! Decides whether a call agrees with the records of its store. It does no I/O.

use leasehold_core::{
    Bytes, Error, ErrorKind, Key, Prefix,
    safety::{
        Encoded, FOLDER, Frame, InternalFolder, KeyId, Kind, LayerRecord, Membership, Record, Role,
        is_placeholder_content, record::has_optional_layers,
    },
};
use leasehold_formats::mirror::MULTI_PRIMARY_MAGIC;

use super::{
    atomic::{AtomicUse, namespace_phrase},
    layers::{KnownLayers, OwnLayers},
    role::{Effect, Standing},
};

/// The way in which a store was opened.
#[derive(Clone, Debug, Default)]
pub(crate) struct Handle {
    pub(crate) roles: Roles,
    pub(crate) frames: Frames,
    pub(crate) own: OwnLayers,
}

/// The roles that a handle follows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Roles {
    /// None, because a combined store or the clients of a server need the stored values.
    #[default]
    Ignored,
    /// Only those in a migration. The caller uses a namespace, whose stubs are its own.
    #[cfg_attr(not(any(feature = "stack", feature = "remote")), expect(dead_code, reason = "no namespaces"))]
    OfOuterStore,
    /// All. Such a handle also leaves the keys of the layer `Atomic` to that layer.
    All,
}

/// What a handle refuses because of the recorded layers. Each level includes the ones before it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Frames {
    /// Only its own wrong key. A combined store has checked the values already.
    #[default]
    Unchecked,
    /// A value that lacks a required frame. This is for Rust programs, which can have several
    /// handles with different layers.
    Required,
    /// The replacement of an encrypted or verified value by one without that frame.
    Protected,
    /// The read of a value whose frame the handle cannot decode.
    Hidden,
}

/// What is known about the store. A record is `None` until it was read.
pub(super) struct Records<'a> {
    /// Whether the call is at the place at which the values have their stored form.
    pub(super) is_below_layers: bool,
    /// Whether a combined store uses the handle.
    pub(super) is_member: bool,
    pub(super) role: Option<&'a Standing>,
    pub(super) layers: Option<&'a KnownLayers>,
    pub(super) atomic: &'a AtomicUse,
}

/// One call, and what was found out for it.
pub(super) struct Call<'a> {
    pub(super) key: &'a Key,
    pub(super) action: Action,
    /// The first bytes of the value that is written or returned.
    pub(super) start: Option<Bytes>,
    pub(super) stored: Option<Stored>,
    /// Whether the namespaces of `Atomic` were read during this call.
    pub(super) has_read_atomic: bool,
    /// Whether the marker of `Atomic` was found.
    pub(super) is_marked: bool,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Action {
    /// Lists the key, reads its metadata, or reads a value that is judged when it is returned.
    Look,
    /// Reads a range, which need not show the frame of the value.
    GetRange,
    /// Hands a value that was read to the caller.
    Return,
    /// `is_new` is set if the write would start a missing key again, as a counter.
    Put {
        is_new: bool,
        encoded: Encoded,
    },
    Delete,
}

/// The present content of a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Stored {
    Missing,
    Tombstone,
    /// A value or a stub, with its first bytes.
    Value(Bytes),
}

/// The reason why a call cannot be sent.
#[derive(Debug)]
pub(super) enum Stop {
    Refused(Error),
    /// These records must be read first, at the same time.
    Read {
        role: bool,
        layers: bool,
        atomic: bool,
    },
    /// The marker of `Atomic` must be read in the namespace with this length.
    ReadMarker(usize),
    ReadStart,
    ReadStored,
    /// The layers of the stack file must be recorded.
    RecordOwn,
    /// These layers, which a program has added, must be recorded.
    RecordAdded(Vec<&'static str>),
}

type Verdict = Result<(), Stop>;

impl<'a> Call<'a> {
    pub(super) fn new(key: &'a Key, action: Action, start: Option<Bytes>) -> Self {
        Self { key, action, start, stored: None, has_read_atomic: false, is_marked: false }
    }

    /// Returns the frames of the stored value.
    fn stored_frames(&self) -> Result<impl Iterator<Item = Frame>, Stop> {
        Ok(Frame::nested(match self.action {
            Action::Return => self.start.as_deref().unwrap_or_default(),
            _ => match self.stored()? {
                Stored::Value(start) => start,
                _ => &[],
            },
        }))
    }

    fn stored(&self) -> Result<&Stored, Stop> {
        self.stored.as_ref().ok_or(Stop::ReadStored)
    }
}

/// Allows `call`, refuses it, or asks for what the decision needs.
pub(super) fn judge(handle: &Handle, records: &Records<'_>, call: &Call<'_>) -> Verdict {
    let (key, own, start) = (call.key, &handle.own, call.start.as_deref().unwrap_or_default());
    if matches!(call.action, Action::Return) && call.start.is_none() {
        return Err(Stop::ReadStart);
    }
    let is_alone = handle.roles != Roles::Ignored && !records.is_member;
    // These records end a role, or move an inner store away.
    let is_of_store =
        || key.starts_with(FOLDER) || handle.roles != Roles::All && InternalFolder::Leasehold.contains(key);
    let asks_role = is_alone && matches!(call.action, Action::Put { .. } | Action::Delete) && !is_of_store();
    let asks_atomic = is_alone
        && handle.roles == Roles::All
        && match call.action {
            Action::Return => Frame::of(start) == Some(Frame::Atomic) && !records.atomic.allows(key),
            _ => records.is_below_layers && !records.atomic.is_unused(),
        }
        && !passes_atomic(key);
    let asks_layers = records.is_below_layers
        && match call.action {
            Action::Look => false,
            Action::GetRange => handle.frames == Frames::Hidden && !has_optional_layers(key),
            Action::Return => {
                (lacks_checksum(own, call) || handle.frames == Frames::Hidden && Frame::of(start).is_some())
                    && !has_optional_layers(key)
            }
            Action::Put { .. } => {
                own.has_layers() || handle.frames >= Frames::Required && !has_optional_layers(key)
            }
            Action::Delete => !own.keys.is_empty(),
        };
    // The first write through `Atomic` may be later than the first call of this handle.
    let may_be_old = matches!(call.action, Action::Return) && !call.has_read_atomic;
    let (role, layers, atomic) = (
        asks_role && records.role.is_none(),
        asks_layers && records.layers.is_none(),
        asks_atomic && (may_be_old || !records.atomic.is_known()),
    );
    if role || layers || atomic {
        return Err(Stop::Read { role, layers, atomic });
    }
    records.role.filter(|_| asks_role).map_or(Ok(()), |role| judge_role(&own.prefix, role, call))?;
    if let Some(prefix) = asks_atomic.then(|| records.atomic.owner(key)).flatten() {
        return Err(if call.is_marked { refusal_of_atomic(prefix) } else { Stop::ReadMarker(prefix.len()) });
    }
    records.layers.filter(|_| asks_layers).map_or(Ok(()), |layers| judge_frames(handle, layers, call))
}

/// Returns `true` for keys that `Atomic` passes on unchanged, and for those of conformance tests.
fn passes_atomic(key: &str) -> bool {
    use InternalFolder::{Conformance, Leasehold};
    InternalFolder::is_coordination(key) || Leasehold.contains(key) || Conformance.contains(key)
}

fn refusal_of_atomic(prefix: &str) -> Stop {
    refusal(format!(
        "the store is used through the layer Atomic{}, and other access would break its transactions; use the \
         stack file that has atomic = {{}}, or add Atomic::new() in a program",
        namespace_phrase(prefix)
    ))
}

/// Judges a write through a handle of the namespace `prefix`.
fn judge_role(prefix: &str, role: &Standing, call: &Call<'_>) -> Verdict {
    let key = call.key;
    let needs_all_keys =
        || matches!(call.action, Action::Put { is_new: true, .. }) || InternalFolder::is_coordination(key);
    let message = match (role.enclosing.unwrap_or(role.effect), &role.part) {
        (Effect::Old, _) => {
            "the store is the old store of a migration or of a change of routes, and accepts no writes; use the \
             new store, or see `leasehold migrate --help` for --release"
        }
        (Effect::Unfilled, _) if needs_all_keys() => {
            "the store is the new store of a migration, and this write could hide a value, a lock or a log of the \
             old one; use the stack file that has both until `leasehold migrate` has copied all values"
        }
        (Effect::Recovering, _) if needs_all_keys() => {
            "a recovery into the store, or a change of its routes, has not ended, so this write could repeat an \
             id or hide a value; wait for its command, or run it again"
        }
        (_, Some(part)) if !may_write_alone(prefix, part, key) => &format!(
            "the store is {part}, whose programs would not see this write, or would have the same locks and ids; \
             use their stack file"
        ),
        _ => return Ok(()),
    };
    match (call.action, &role.part) {
        (Action::Delete, Some(part)) if is_hidden(part, call)? => Ok(()),
        _ => Err(refusal(message)),
    }
}

/// Returns `true` if a replica, a partition or a store of a route accepts a write of `key`.
fn may_write_alone(prefix: &str, part: &Membership, key: &Key) -> bool {
    let is_of_job = InternalFolder::Snapshots.contains(key) || InternalFolder::Leasehold.contains(key);
    // A program that only shows locks tests the store, too. A repository, a block store or a
    // namespace can be older than the route around it.
    Record::StoreTest.matches(key)
        || !prefix.is_empty() && Prefix::new(prefix).is_ok_and(|it| part.has_all_of(&it))
        || is_of_job && part.kind() == Some(Kind::Route) && !part.routes_elsewhere(key)
}

/// Returns `true` for a key that the stack file of a route or of partitions may not reach, and for
/// a tombstone in a replica. That keeps some servers from storing the keys below it.
fn is_hidden(part: &Membership, call: &Call<'_>) -> Result<bool, Stop> {
    let is_divided = part.kind() == Some(Kind::Partitions) || part.routes_elsewhere(call.key);
    Ok(match part.role() {
        _ if is_divided && part.unfinished_command().is_none() => *call.stored()? != Stored::Missing,
        Role::Replica(_) => *call.stored()? == Stored::Tombstone,
        _ => false,
    })
}

fn judge_frames(handle: &Handle, known: &KnownLayers, call: &Call<'_>) -> Verdict {
    let (key, own, record) = (call.key, &handle.own, &known.record);
    let lacks = |layer: &&String| !own.frames.layers.contains(*layer);
    let encoded = match call.action {
        Action::Look => return Ok(()),
        Action::Return
            if lacks_checksum(own, call)
                && record.required(key).1.any(|layer| layer == Frame::Verify.name()) =>
        {
            let message = "the value has no checksum, although the store has had the layer verify from its start; look \
                           for it in a replica or a backup (to accept such values, run `leasehold init --force` with the \
                           stack file)";
            return Err(Stop::Refused(Error::new(ErrorKind::Corrupt, message)));
        }
        Action::Return if handle.frames != Frames::Hidden => return Ok(()),
        Action::Return | Action::GetRange => {
            return refuse_frames(record.layers(key).filter(lacks), call, "was written");
        }
        Action::Delete => return own.check_keys(record).map_err(Stop::Refused),
        Action::Put { encoded, .. } => encoded,
    };
    own.check_keys(record).map_err(Stop::Refused)?;
    if known.lacks_own(own) && !is_trace(key) {
        return Err(Stop::RecordOwn);
    }
    if handle.frames == Frames::Unchecked || has_optional_layers(key) {
        return Ok(());
    }
    if record.containing(key).next().is_some() {
        judge_value(handle, record, call)?;
    }
    // A namespace can have its own key under the id of the store around it.
    if let Some(id) = Frame::nested(call.start.as_deref().unwrap_or_default()).find_map(Frame::key)
        && let Some((prefix, recorded)) =
            record.containing(key).filter_map(|(at, it)| Some((at, it.keys.get(&id)?))).last()
        && let Some(check) = encoded.check_value(prefix).filter(|_| own.keys.is_empty())
        && u64::from_str_radix(recorded, 16) != Ok(check)
    {
        return Err(Stop::Refused(wrong_key(id)));
    }
    let added = Vec::from_iter(encoded.layers_at(&own.prefix).filter(|layer| known.lacks(own, layer)));
    if added.is_empty() || is_trace(key) { Ok(()) } else { Err(Stop::RecordAdded(added)) }
}

/// Checks that a new value has the frames that its namespace requires, and those of the old value.
fn judge_value(handle: &Handle, record: &LayerRecord, call: &Call<'_>) -> Verdict {
    let start = call.start.as_deref().ok_or(Stop::ReadStart)?;
    if needs_no_frame(start) {
        return Ok(());
    }
    let lacks = |layer: &&String| !handle.own.frames.layers.contains(*layer) && !has_frame(start, layer);
    let (prefix, mut required) = record.required(call.key);
    if let Some(layer) = required.find(lacks) {
        return Err(refusal(format!(
            "the store is used through the layer {layer}{}, so nothing was written; use the stack file of the \
             programs (if they write without the layer, run `leasehold init --force` with that file)",
            namespace_phrase(prefix)
        )));
    }
    // The record of a lock is decoded before it is replaced.
    let may_replace = matches!(call.action, Action::Put { is_new: false, .. })
        && !InternalFolder::is_coordination(call.key);
    if handle.frames < Frames::Protected || !may_replace {
        return Ok(());
    }
    let protected = record.layers(call.key).filter(|layer| *layer != Frame::Compress.name());
    refuse_frames(protected.filter(lacks), call, "is not replaced, because it was written")
}

/// Refuses a call if the stored value has the frame of one of `layers`.
fn refuse_frames<'a>(layers: impl Iterator<Item = &'a String>, call: &Call<'_>, fact: &str) -> Verdict {
    for layer in layers {
        if call.stored_frames()?.any(|frame| frame.name() == layer) {
            return Err(refusal(format!(
                "the value {fact} through the layer {layer}; use a stack file that has it"
            )));
        }
    }
    Ok(())
}

/// Returns `true` if the layer `verify` would return a value unchecked. It reads the start of each
/// value that does not end like a frame.
fn lacks_checksum(own: &OwnLayers, call: &Call<'_>) -> bool {
    own.verifies() && !call.start.as_ref().is_some_and(|start| start.starts_with(&Frame::VERIFY_MAGIC[..4]))
}

pub(super) fn has_frame(start: &[u8], layer: &str) -> bool {
    Frame::nested(start).any(|frame| frame.name() == layer)
}

/// Returns `true` for the values without plain text that a combined store in a program writes.
pub(super) fn needs_no_frame(start: &[u8]) -> bool {
    is_placeholder_content(start) || start.starts_with(MULTI_PRIMARY_MAGIC.as_bytes())
}

/// Returns `true` for a key that a job writes before it notices that its encryption key is wrong.
///
/// Such a write records nothing, or it would lock out the programs.
fn is_trace(key: &str) -> bool {
    let is_early = |(_, record)| matches!(record, Record::History | Record::StoreTest | Record::Conformance);
    InternalFolder::Leasehold.contains(key) || Record::all(key).any(is_early)
}

pub(super) fn wrong_key(id: KeyId) -> Error {
    Error::invalid_input(format!(
        "the store was written with another key under the id {id:?}, so nothing was written; use the key of the \
         programs (if this is theirs, run `leasehold init --force` with a stack file that has it)"
    ))
}

fn refusal(message: impl Into<String>) -> Stop {
    Stop::Refused(Error::invalid_input(message.into()))
}

#[cfg(test)]
mod tests;
