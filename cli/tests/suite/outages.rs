//! Commands whose server or disk fails.

mod descriptors;
mod full_disk;
#[cfg(all(feature = "etcd", feature = "postgres", target_os = "linux"))]
mod servers;
