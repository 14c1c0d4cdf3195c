//! The findings about a store that `check` and the status page share.

pub mod composites;
pub mod logs;
mod section;
pub mod snapshots;
mod survey;
pub mod times;

pub use section::{Cell, Finding, Health, Row, Section, Square, verdict};
pub use survey::Survey;
