//! [`Encoded`]: the note with which layers pass a value to the guard of its store.

use std::num::NonZeroU16;

use super::Frame;

/// The layers that have encoded the value of a put.
///
/// It is a part of the [options](crate::PutOptions), so it passes the wrappers of a program.
#[derive(Clone, Copy, Debug, Default)]
pub struct Encoded {
    /// For each of [`LAYERS`](Self::LAYERS), the position in the key at which its own key starts,
    /// counted from 1. Namespaces below the layer move it.
    starts: [Option<NonZeroU16>; 3],
    /// The check value of the key of `Encrypt`.
    check: u64,
}

impl Encoded {
    const LAYERS: [&str; 3] = ["encrypt", "compress", "verify"];

    /// Adds the layer that writes `frame`. `check` is the check value of its key, if it has one.
    pub fn add(&mut self, frame: Frame, check: Option<u64>) {
        if let Some(index) = Self::LAYERS.iter().position(|name| *name == frame.name()) {
            self.starts[index] = Some(NonZeroU16::MIN);
        }
        self.check = check.unwrap_or(self.check);
    }

    /// Adds a namespace whose name has this length.
    pub(crate) fn add_namespace(&mut self, name_bytes: usize) {
        self.starts
            .iter_mut()
            .flatten()
            .for_each(|start| *start = start.saturating_add(name_bytes as u16 + 1));
    }

    /// Returns the names of the layers that are directly above the namespace `prefix`.
    pub fn layers_at(self, prefix: &str) -> impl Iterator<Item = &'static str> + use<> {
        let start = NonZeroU16::new(prefix.len() as u16 + 1);
        Self::LAYERS.into_iter().zip(self.starts).filter_map(move |(name, it)| (it == start).then_some(name))
    }

    /// Returns the check value of the key of `Encrypt`, unless that layer is above a namespace
    /// inside of `prefix`.
    pub fn check_value(self, prefix: &str) -> Option<u64> {
        self.starts[0].filter(|start| usize::from(start.get()) <= prefix.len() + 1).map(|_| self.check)
    }
}
