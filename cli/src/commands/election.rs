//! The commands `elect` and `leader`.

mod elect;
mod leader;

pub(crate) use self::{
    elect::{ElectArgs, run_elect},
    leader::{LeaderArgs, run_leader},
};
