//! Remembers recently completed uploads, so that a retried completion gets the same response.

use std::collections::{HashMap, VecDeque};

use leasehold_core::{Key, Version};
use s3s::dto;

/// The number of uploads that are remembered.
const MAX_UPLOADS: usize = 1_024;

/// An object that a multipart upload has created.
#[derive(Clone)]
pub(crate) struct CreatedObject {
    pub(crate) version: Version,
    /// The checksum of the object. It is empty if the upload has no algorithm.
    pub(crate) checksum: dto::Checksum,
}

/// The results of uploads that this server has completed.
#[derive(Default)]
pub(super) struct CompletedUploads {
    /// The key of the created object and the object, by upload id.
    objects: HashMap<String, (Key, CreatedObject)>,
    /// The upload ids, starting with the oldest.
    order: VecDeque<String>,
}

impl CompletedUploads {
    /// Returns the object that the upload created under `key`.
    pub(super) fn get(&self, id: &str, key: &Key) -> Option<CreatedObject> {
        self.objects.get(id).filter(|(created, _)| created == key).map(|(_, object)| object.clone())
    }

    /// Adds a completed upload and removes the oldest one if there are too many.
    pub(super) fn insert(&mut self, id: &str, key: Key, object: CreatedObject) {
        if self.order.len() == MAX_UPLOADS
            && let Some(oldest) = self.order.pop_front()
        {
            self.objects.remove(&oldest);
        }
        self.order.push_back(id.to_owned());
        self.objects.insert(id.to_owned(), (key, object));
    }
}
