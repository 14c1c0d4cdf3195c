//! The rules that keep background work from destroying the last copy of a value.
//!
//! Combined stores, snapshots and the command share this code. Applications do not need it, and it
//! is outside of the promise of compatibility. The records that it stores are inside.
//!
//! - [`Identity`] identifies a store, and shows whether it is a clone. A URL can do neither.
//! - [`Membership`] is the role of a store in a combined store.
//! - [`Encoding`] names the layers that change its values, and their keys.
//! - [`LayerRecord`] names those through which its values were written.
//! - [`check_outlasts`] keeps values out of stores that end with their process.
//! - [`Gate`], the deletion guard, deletes and overwrites in one store because of another one.
//! - [`Record`] is the table of the keys in which Leasehold stores its own state.

mod announcement;
mod encoded;
mod encoding;
mod folder;
mod frame;
mod gate;
mod generation;
mod grace;
mod identity;
mod layer_record;
mod lifetime;
mod membership;
mod origin;
mod refusal;
mod role;
mod store_id;

pub use announcement::Announcement;
pub use encoded::Encoded;
pub use encoding::Encoding;
pub use folder::{FOLDER, MAX_DEPTH, find_record};
pub use frame::{Frame, KeyId, MissingKey};
pub use gate::{DEFAULT_GRACE, Evidence, Gate, GateOptions};
pub use grace::{Deferred, Trash, TrashedValue};
pub use identity::Identity;
pub use layer_record::{LayerRecord, RecordedFrames, is_out_of_reach};
pub use leasehold_formats::snapshots::{
    CATALOG as SNAPSHOT_CATALOG, HISTORY as SNAPSHOT_HISTORY, UNFINISHED_RESTORE,
};
pub use leasehold_formats::{
    InternalFolder, Record,
    record::{self, is_job_key},
};
pub use lifetime::check_outlasts;
pub use membership::{MEMBER_RECORD, Membership, PLACEHOLDER_BYTES, Phase, is_placeholder_content};
pub use origin::Origin;
pub use refusal::{Archived, Refusal};
pub use role::{Kind, Role};
pub use store_id::StoreId;

/// The first bytes of each value that a fenced store has written.
pub const FENCED_PREFIX: &str = "leasehold-fenced/";
