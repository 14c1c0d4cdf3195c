//! The keys of the layer `Atomic`, and the start of its values.

/// The first bytes of each value that the layer has written.
pub const MAGIC: &str = "leasehold-atomic ";
/// The folder of the commit records.
pub const COMMITS: &str = "_cluster/commits/";
/// The folder of the following keys.
pub const SETTINGS: &str = "_cluster/atomic/";
/// The record that shows that a store is used through the layer, which omits it from lists.
pub const MARKER: &str = "_cluster/atomic/format";
/// The record of the namespaces in which the layer is used.
pub const NAMESPACES: &str = "_cluster/atomic/namespaces";
/// The key that the layer reads to announce itself.
pub const ANNOUNCEMENT: &str = "_cluster/atomic/announce";
