//! Saves and restores whole logs. Only other crates of Leasehold may use this.
//!
//! A copy of the keys of a log can have a gap, because compaction moves messages meanwhile. So a
//! backup copies only the segments, which never change. It then adds an *archive* with everything
//! else, which is read by catching up. That includes the blocks of a log with block stores, so a
//! restored log needs none of these stores.
//!
//! An archive is a sequence of frames: a byte for the kind, a length of four bytes, and the
//! content. That is a slot (kind 0), or a `Frame` as a JSON record (kind 1).

mod export;
mod groups;
mod import;
mod remains;

use std::ops::Range;

use leasehold_core::{Bytes, Error, ErrorKind, Object, Result, Store, versioned};
use leasehold_formats::{
    log::{FORMAT, ROOT, SEGMENTS, SETTINGS},
    namespace_of,
};
use serde::{Deserialize, Serialize};

pub use export::{export, is_empty_archive};
pub use groups::EarlyOffsets;
pub use import::{Import, ImportStart};
pub use leasehold_formats::log::{BLOCKS, LOGS};

use crate::{
    Cut, Log, Opener,
    damage::damaged,
    log::StoredGenerations,
    progress::FencedProgress,
    record::Record,
    root::Root,
    scaling::Scaling,
    segment::{MAX_SEGMENT_BYTES, decode_end, segment_offsets},
    settings::{LOST_SETTINGS_ADVICE, Settings, State, check_name},
};

const SLOT_FRAME: u8 = 0;
const RECORD_FRAME: u8 = 1;

/// The frames of an archive other than slots, in their order.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", tag = "frame")]
enum Frame {
    /// The first frame. It is the only one, and has no settings, if the log was not usable.
    Start {
        settings: Option<Settings>,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        scaling: Option<Scaling>,
    },
    /// The offset of a group. It can be anywhere outside of a partition.
    Progress {
        generation: u32,
        partition: u32,
        group: String,
        stored: FencedProgress,
    },
    /// The slots of this partition follow, as far as the copied segments lack them.
    Partition {
        generation: u32,
        partition: u32,
    },
    /// The end of these slots.
    Root {
        root: Root,
    },
    End,
}

impl Record for Frame {
    fn is_valid(&self) -> bool {
        match self {
            Self::Start { settings, scaling } => {
                settings.as_ref().is_none_or(|it| it.is_valid() && it.blocks.is_none())
                    && scaling.is_none_or(|it| it.check().is_ok())
            }
            Self::Progress { group, stored, .. } => {
                check_name("group", group).is_ok() && stored.progress.is_valid()
            }
            Self::Root { root } => root.is_valid(),
            Self::Partition { .. } | Self::End => true,
        }
    }

    fn format(&self) -> u8 {
        match self {
            Self::Start { settings: Some(settings), .. } => settings.format(),
            Self::Progress { stored, .. } => stored.progress.format(),
            _ => FORMAT,
        }
    }
}

/// What a key of a log is for a backup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LogKey {
    /// The last key of the log. A backup has the archive in its place.
    Settings,
    /// A value that a backup copies.
    Segment(SegmentName),
    /// A key whose content is in the archive, or must not be restored.
    Other,
}

/// The place of a segment in its log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SegmentName {
    generation: u32,
    partition: u32,
    offsets: Range<u64>,
}

/// Returns the first slot of a partition that is not compacted, by its stored `root`.
///
/// # Errors
/// [`Corrupt`](leasehold_core::ErrorKind::Corrupt) if it is not a root.
pub fn first_slot(root: &[u8]) -> Result<u64> {
    Root::decode(root).map(|root| root.floor.slot)
}

impl SegmentName {
    /// Returns the offsets of the messages in the segment.
    pub fn offsets(&self) -> Range<u64> {
        self.offsets.clone()
    }

    /// Reads `object` into memory, and checks that it is this segment.
    ///
    /// # Errors
    /// [`Corrupt`](leasehold_core::ErrorKind::Corrupt) if it is damaged, or a layer has encoded it.
    pub async fn read(&self, object: Object) -> Result<Bytes> {
        if object.metadata.size <= MAX_SEGMENT_BYTES {
            let bytes = object.bytes().await?;
            if decode_end(&bytes)
                .map_err(versioned::unknown)?
                .is_some_and(|end| end.offset == self.offsets.end)
            {
                return Ok(bytes);
            }
        }
        Err(damaged(format!("the segment with offsets {:?} is damaged", self.offsets)))
    }
}

impl LogKey {
    /// Returns the start of the keys of the log that `key` belongs to, in any namespace, and what
    /// the key is. Returns `None` for the keys of no log.
    pub fn parse(key: &str) -> Option<(&str, Self)> {
        let (start, _) =
            key.match_indices(LOGS).find(|(start, _)| *start == 0 || key[..*start].ends_with('/'))?;
        let (_, rest) = key[start + LOGS.len()..].split_once('/')?;
        let segment = || match Vec::from_iter(rest.splitn(3, '/'))[..] {
            [generation, partition, name] => Some(Self::Segment(SegmentName {
                generation: generation.parse().ok()?,
                partition: partition.parse().ok()?,
                offsets: segment_offsets(name.strip_prefix(SEGMENTS)?)?,
            })),
            _ => None,
        };
        let kind = if rest == SETTINGS { Self::Settings } else { segment().unwrap_or(Self::Other) };
        Some((&key[..key.len() - rest.len()], kind))
    }

    /// Works like [`parse`](Self::parse), but returns `None` for a root.
    ///
    /// An interrupted creation leaves only roots, so they do not show that a log exists.
    pub fn parse_unless_root(key: &str) -> Option<(&str, Self)> {
        Self::parse(key).filter(|_| namespace_of(key, ROOT).is_none())
    }

    /// Returns the generation in which `key` has the offset of a group, or `None` for other keys.
    pub fn generation_of_offset(key: &str) -> Option<u32> {
        let (folder, _) = Self::parse(key)?;
        match Vec::from_iter(key[folder.len()..].split('/'))[..] {
            [generation, "groups", _, "offsets", _] => generation.parse().ok(),
            _ => None,
        }
    }
}

/// Checks that the log whose keys start with `folder` has settings. A backup omits it otherwise.
///
/// # Errors
/// [`Corrupt`](leasehold_core::ErrorKind::Corrupt) if they are missing.
pub async fn check_settings(store: &Store, folder: &str) -> Result<()> {
    let is_deleted = match Log::find(store, folder).await {
        Ok(found) => found.ok_or_else(no_settings)?.1.state == State::Deleted,
        // The caller reports settings that it cannot read.
        Err(_) => return store.head(format!("{folder}{SETTINGS}")).await?.map(drop).ok_or_else(no_settings),
    };
    if !is_deleted {
        return Ok(());
    }
    let stored = StoredGenerations::list(store, folder).await?;
    let found = Log::find(store, folder).await?.map(|(_, settings)| settings);
    stored.without_settings(found.as_ref()).map_or(Ok(()), |_| Err(no_settings()))
}

/// Calls [`Log::cut_at_gaps`] for the copy of a log whose keys start with `folder`.
pub async fn cut_copy(store: &Store, folder: &str, opener: &Opener) -> Result<Vec<Cut>> {
    match Log::find(store, folder).await? {
        None => Err(no_settings()),
        Some((_, Settings { state: State::Deleting | State::Deleted, .. })) => {
            check_settings(store, folder).await.map(|()| Vec::new())
        }
        Some((log, _)) => log.with_opener(opener).cut_at_gaps().await,
    }
}

fn no_settings() -> Error {
    Error::new(ErrorKind::Corrupt, format!("the settings of the log are missing; {LOST_SETTINGS_ADVICE}"))
}
