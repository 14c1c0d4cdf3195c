//! The command `leader`.

use std::pin::pin;

use clap::Args;
use leasehold::coordination::{Elections, Node, Wait, election::LeaderView};
use leasehold_operations::node_name;

use crate::{
    exit::{CliError, EXIT_NEGATIVE},
    leader_format::{leader_json, leader_sentence},
    outage::Deadline,
    output,
    signals::Signals,
    store,
};

#[derive(Args, Debug)]
#[command(after_help = "\
A leader that died is printed until another node has taken over. To protect data from a leader \
that was replaced, use its term as a fencing token.

Exits with 1 if there is no leader.")]
pub(crate) struct LeaderArgs {
    /// The name of the election
    name: String,
    /// Print each change until interrupted
    #[arg(long)]
    watch: bool,
    /// Print one line of JSON
    #[arg(long)]
    json: bool,
}

pub(crate) async fn run_leader(arguments: LeaderArgs, url: String) -> Result<u8, CliError> {
    let LeaderArgs { name, watch, json } = arguments;
    let mut signals = Signals::receive()?;
    let deadline = Deadline::after(if watch { Wait::Forever } else { Wait::Try });
    let connect = deadline.retry(async || {
        let store = store::open_to_observe(&url).await?;
        Ok(Elections::connect(store, Node::new(node_name::process())?).await?)
    });
    let elections = signals.run_until_terminated(connect).await?;
    let print = |view: &LeaderView| match json {
        true => output::print_json(&leader_json(view)),
        false => output::print_line(&leader_sentence(view)),
    };
    if !watch {
        let observe = async { Ok(elections.observe(&name).await?) };
        let view = signals.run_until_terminated(observe).await?;
        let view = view.filter(LeaderView::is_led).ok_or_else(|| {
            let message = format!("{name:?} has no leader; start a candidate with: leasehold elect");
            CliError::new(EXIT_NEGATIVE, message)
        })?;
        return print(&view).map(|_| 0);
    }
    let mut last = None;
    let mut stdout_closed = pin!(output::stdout_closed());
    loop {
        let change = tokio::select! {
            change = elections.changed(&name, last.as_ref(), Wait::Forever) => change?,
            _ = signals.terminated() => return Ok(0),
            () = &mut stdout_closed => return Ok(0),
        };
        if let Some(view) = change {
            if !print(&view)? {
                return Ok(0);
            }
            last = Some(view);
        }
    }
}
