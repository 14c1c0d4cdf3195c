//! Stores and output of earlier releases.

mod format_2;
mod released;
mod released_output;
