//! The names in a directory that belong to keys, sorted like the keys.

use std::{cmp::Ordering, num::NonZeroU16, ops::Range, os::fd::OwnedFd};

use leasehold_core::{MAX_STORED_KEY_BYTES, Result};
use rustix::{
    fs::{self, FileType},
    io::Errno,
};

use crate::{
    error::from_errno,
    open_flags::OPEN_DIR,
    path::{EMPTY_SEGMENT, MAX_PIECE_BYTES, PathEncoding},
    system::for_each_name,
};

/// An upper bound for the path of one segment, with all its bytes escaped. A longer path holds no
/// keys.
const MAX_SEGMENT_PATH_BYTES: usize = 4 * MAX_STORED_KEY_BYTES;

/// The names of values and of directories with values, in the order of their keys.
#[derive(Debug, Default)]
pub(crate) struct DirNames {
    /// The file name of each item, followed by its segment if that differs.
    text: String,
    items: Vec<Item>,
    /// The number of names that belong to no key.
    pub(crate) omitted: u64,
    /// Whether a name was read from a directory below, because its segment is long.
    pub(crate) has_long_segments: bool,
}

/// A value or a directory with values. It has 16 bytes, because a directory can have millions.
#[derive(Clone, Copy, Debug)]
struct Item {
    /// The offset of the file name in the text.
    start: usize,
    /// The length of the file name. A long segment has a path of several names.
    name_bytes: u16,
    /// The length of the key segment after the file name. `None` if the segment equals the file
    /// name without the `%` at its end.
    segment_bytes: Option<NonZeroU16>,
    is_directory: bool,
}

/// A name of a directory, with the key segment that it stands for.
#[derive(Clone, Copy, Debug)]
pub(crate) struct DirName<'a> {
    pub(crate) name: &'a str,
    pub(crate) segment: &'a str,
    pub(crate) is_directory: bool,
}

impl DirName<'_> {
    /// Returns the bytes that the keys of this name have in common. Keys in a directory continue
    /// with a slash after the segment.
    fn key_bytes(&self) -> impl Iterator<Item = u8> {
        self.segment.bytes().chain(self.is_directory.then_some(b'/'))
    }
}

impl DirNames {
    /// Reads the names in `directory`.
    pub(crate) fn read(encoding: PathEncoding, directory: &OwnedFd) -> Result<Self> {
        let mut names = Self::default();
        names.read_segments(encoding, directory, "")?;
        names.sort_and_dedup();
        Ok(names)
    }

    /// Returns the number of names.
    pub(crate) fn len(&self) -> usize {
        self.items.len()
    }

    /// Returns the size in memory, in bytes.
    pub(crate) fn bytes(&self) -> usize {
        self.text.capacity() + self.items.capacity() * size_of::<Item>()
    }

    pub(crate) fn get(&self, index: usize) -> DirName<'_> {
        self.resolve(&self.items[index])
    }

    fn resolve(&self, item: &Item) -> DirName<'_> {
        let end = item.start + usize::from(item.name_bytes);
        let name = &self.text[item.start..end];
        let segment = match item.segment_bytes {
            Some(bytes) => &self.text[end..end + usize::from(bytes.get())],
            None if name == EMPTY_SEGMENT => "",
            None => &name[..name.len() - usize::from(item.is_directory)],
        };
        DirName { name, segment, is_directory: item.is_directory }
    }

    /// Returns the range of the names whose keys can start with `prefix` and be greater than
    /// `start_after`.
    ///
    /// Both are relative to this directory. `prefix` contains no slash.
    pub(crate) fn range(&self, prefix: &str, start_after: Option<&str>) -> Range<usize> {
        let is_before = |item: &Item| {
            let name = self.resolve(item);
            name.key_bytes().lt(prefix.bytes())
                || start_after.is_some_and(|start_after| is_at_or_before(&name, start_after))
        };
        let start = self.items.partition_point(is_before);
        let matches = |item: &Item| self.resolve(item).segment.starts_with(prefix);
        start..start + self.items[start..].partition_point(matches)
    }

    fn sort_and_dedup(&mut self) {
        let mut items = std::mem::take(&mut self.items);
        items.sort_unstable_by(|a, b| cmp_keys(&self.resolve(a), &self.resolve(b)));
        items.dedup_by(|later, earlier| self.resolve(later).name == self.resolve(earlier).name);
        items.shrink_to_fit();
        self.items = items;
        self.text.shrink_to_fit();
    }

    /// Adds the names in `directory`.
    ///
    /// A long segment has several names, each in the directory of the one before. `parents` is the
    /// path of those names that were already read, empty at first.
    fn read_segments(&mut self, encoding: PathEncoding, directory: &OwnedFd, parents: &str) -> Result<()> {
        let skipped = for_each_name(directory, &mut |name, file_type| {
            if name.starts_with('.') {
                return Ok(());
            }
            // A link in the place of a directory can hide keys, so a list that reaches it must
            // fail.
            let may_be_directory =
                matches!(file_type, FileType::Directory | FileType::Symlink | FileType::Unknown);
            if let Some(piece) = name.strip_suffix("%%") {
                if may_be_directory && !piece.is_empty() && parents.len() <= MAX_SEGMENT_PATH_BYTES {
                    self.has_long_segments = true;
                    match fs::openat(directory, name, OPEN_DIR | fs::OFlags::NOFOLLOW, fs::Mode::empty()) {
                        Ok(below) => self.read_segments(encoding, &below, &format!("{parents}{name}/"))?,
                        Err(Errno::NOENT) => {}
                        Err(errno) => return Err(from_errno(errno)),
                    }
                }
                return Ok(());
            }
            let (encoded, is_directory) = match name.strip_suffix('%') {
                Some(encoded) => (encoded, true),
                None => (name, false),
            };
            let may_be_value = matches!(file_type, FileType::RegularFile | FileType::Unknown);
            let has_wrong_type = if is_directory { !may_be_directory } else { !may_be_value };
            // Nearly every name equals its segment and needs no decoding.
            if has_wrong_type {
                // The file system creates this directory at its top, and it hides no values.
                self.omitted += u64::from(name != "lost+found");
            } else if parents.is_empty()
                && (encoding.is_unescaped(encoded) && encoded.len() <= MAX_PIECE_BYTES
                    || name == EMPTY_SEGMENT)
            {
                self.push(name, None, is_directory);
            } else if let Some(segment) = encoding.decode_segment(&format!("{parents}{encoded}")) {
                self.push(&format!("{parents}{name}"), Some(&segment), is_directory);
            } else {
                self.omitted += 1;
            }
            Ok(())
        })?;
        self.omitted += skipped;
        Ok(())
    }

    fn push(&mut self, name: &str, segment: Option<&str>, is_directory: bool) {
        let start = self.text.len();
        self.text.push_str(name);
        self.text.push_str(segment.unwrap_or_default());
        let length = |text: &str| u16::try_from(text.len()).expect("paths have at most 4,096 bytes");
        let segment_bytes = segment.and_then(|segment| length(segment).try_into().ok());
        self.items.push(Item { start, name_bytes: length(name), segment_bytes, is_directory });
    }
}

fn cmp_keys(a: &DirName<'_>, b: &DirName<'_>) -> Ordering {
    let common = a.segment.len().min(b.segment.len());
    let (start_a, rest_a) = a.segment.as_bytes().split_at(common);
    let (start_b, rest_b) = b.segment.as_bytes().split_at(common);
    let next = |rest: &[u8], name: &DirName<'_>| rest.first().copied().or(name.is_directory.then_some(b'/'));
    start_a.cmp(start_b).then_with(|| next(rest_a, a).cmp(&next(rest_b, b)))
}

/// Returns whether no key of `name` is greater than `start_after`.
fn is_at_or_before(name: &DirName<'_>, start_after: &str) -> bool {
    let is_less_or_equal = name.key_bytes().le(start_after.bytes());
    let contains_start =
        name.is_directory && start_after.strip_prefix(name.segment).is_some_and(|rest| rest.starts_with('/'));
    is_less_or_equal && !contains_start
}
