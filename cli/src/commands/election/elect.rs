//! The command `elect`.

use clap::Args;
use leasehold::coordination::{Elections, Leadership, Wait};

use crate::{
    exit::{CliError, EXIT_LOST, shutdown_with_timeout},
    leader_format::leader_sentence,
    outage::Deadline,
    output,
    supervise::{self, HeldResource, SuperviseArgs},
};

const HELP: &str = "\
Start the same command on several nodes: CMD runs on one of them, and on another one if that node \
fails. When CMD ends, the node resigns and the next candidate becomes the leader.

Examples:
  leasehold elect scheduler -- ./scheduler.sh
  leasehold elect --proclaim 10.0.0.1:8080 scheduler -- ./scheduler.sh

CMD receives these environment variables:
  LEASEHOLD_ELECTION  the name of the election
  LEASEHOLD_TERM      the term, a number that grows with every leader
  LEASEHOLD_TOKEN     the same number, as a fencing token

Pass the fencing token to the systems that CMD writes to, and let them reject writes with a \
smaller token.";

#[derive(Args, Debug)]
#[command(
    override_usage = "leasehold elect [OPTIONS] <NAME> -- <CMD>...",
    after_help = format!("{HELP}\n\n{}", supervise::help("leadership"))
)]
pub(crate) struct ElectArgs {
    /// The name of the election, without a "/"
    name: String,
    /// Publish this text while this node is the leader, such as its address
    #[arg(long, value_name = "TEXT")]
    proclaim: Option<String>,
    #[command(flatten)]
    pub(crate) options: SuperviseArgs,
}

pub(crate) async fn run_elect(arguments: ElectArgs, url: String) -> Result<u8, CliError> {
    let ElectArgs { name, proclaim, options } = arguments;
    let (node, ttl) = (options.node()?, options.ttl()?);
    let deadline = Deadline::after(options.wait());
    let mut signals = options.receive_signals()?;
    let store = signals.run_until_terminated(deadline.open(&url)).await?;
    let connect = deadline.retry(async || Ok(Elections::connect(store.clone(), node.clone()).await?));
    let elections = signals.run_until_terminated(deadline.enforce(&store, connect)).await?;
    let leader = async || {
        let view = elections.observe(&name).await.ok()??;
        view.is_led().then(|| leader_sentence(&view))
    };
    let campaign = async || {
        let request = elections.campaign(&name).ttl(ttl).wait(deadline.remaining());
        let request = request.observe_holder_up_to(options.max_observed_ttl());
        let won = supervise::with_wait_message(request.into_future(), &leader).await?;
        if let Some(leadership) = won {
            return Ok(leadership);
        }
        // The leader may have resigned meanwhile.
        let reason = leader().await.unwrap_or_else(|| format!("{name:?} was led by another node"));
        Err(options.not_acquired(&reason))
    };
    loop {
        let leadership = signals.run_until_terminated(deadline.enforce(&store, campaign())).await?;
        let publish = deadline.retry(async || match &proclaim {
            Some(text) => Ok(leadership.proclaim(text.clone()).await?),
            None => Ok(()),
        });
        match signals.run_until_terminated(deadline.enforce(&store, publish)).await {
            Ok(()) => {
                return supervise::run(HeldResource::Leadership(Box::new(leadership)), &options, signals)
                    .await;
            }
            // The leadership has expired during an outage, before the command was started.
            Err(error) if error.code == EXIT_LOST && deadline.remaining() != Wait::Try => {}
            Err(error) => {
                resign(leadership).await;
                return Err(error);
            }
        }
    }
}

async fn resign(leadership: Leadership) {
    if let Err(problem) = shutdown_with_timeout(leadership.resign()).await {
        output::print_error(&format!(
            "the leadership could not be released and is left to expire: {problem}"
        ));
    }
}
