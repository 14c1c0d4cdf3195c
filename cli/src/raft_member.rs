//! The file of a member of a Raft cluster, and the state of that cluster.

mod inspection;
mod settings;

pub(crate) use self::{
    inspection::Inspection,
    settings::{NodeFile, read_settings},
};
