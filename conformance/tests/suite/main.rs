//! The suite on the stores and layers on which it depends, and tests of the suite itself.

mod altered;
mod cleanup;
mod content_versions;
mod defects;
mod disk_cache;
mod faults;
mod idle_keys;
mod lost_responses;
mod memory;
mod options;
mod outcomes;
mod verdicts;
