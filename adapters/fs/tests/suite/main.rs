//! Tests of a directory that start no process, because a child would inherit the locks of others.

mod attributes;
mod batch;
mod blocked;
mod directory;
mod hardening;
mod watch;
