//! The `leasehold` command: a store, its locks and its cluster from the shell.

mod access;
mod admin;
mod child;
mod commands;
mod descriptors;
mod duration;
mod events;
mod exit;
#[cfg(test)]
#[cfg(feature = "raft")]
mod flag_listing;
mod hints;
mod html;
mod http_server;
mod input;
mod leader_format;
mod lock_reader;
mod operation;
mod outage;
mod output;
mod overview;
mod progress;
#[cfg(feature = "raft")]
mod raft_member;
#[cfg(test)]
#[cfg(all(feature = "gossip", feature = "raft"))]
mod reference_pages;
mod signals;
mod skip_ids;
mod store;
mod supervise;
mod table;
mod text_file;
mod unreadable;
mod version;

use std::{env, ffi::OsString, iter, process::ExitCode, time::Duration};

use clap::{CommandFactory, FromArgMatches, Parser, Subcommand, builder::FalseyValueParser};
use leasehold::Stack;
use leasehold_operations::Handle;

use crate::{
    admin::{Admin, log::LogSettings},
    commands::{
        adopt, cert, check, cluster, conformance, data, demo, election, geo, ids, init, lock, log, maintain,
        manual, migrate, mirror, partitions, rekey, routes, serve, snapshot, stack, tier, ui, upgrade,
    },
    exit::CliError,
    store::require_url,
    supervise::SuperviseArgs,
};

/// The time limit for the aborts of uploads at the end of a command.
const ABORT_TIMEOUT: Duration = Duration::from_secs(6);

/// A key-value store, locks and leader election on a directory, a bucket or a database
#[derive(Parser, Debug)]
#[command(name = "leasehold", version, long_version = version::LONG.as_str())]
#[command(after_help = exit::HELP, max_term_width = 100)]
struct Cli {
    /// The store: a directory, s3://BUCKET/PREFIX, or another URL of `leasehold help stores`
    #[arg(long, value_name = "URL", env = "LEASEHOLD_STORE", hide_env_values = true)]
    #[arg(global = true, help_heading = "Store options")]
    store: Option<String>,

    /// Use the store and the layers that this TOML file describes, instead of --store
    #[arg(long, value_name = "FILE", global = true, help_heading = "Store options")]
    config: Option<String>,

    /// Bypass caches, replicas and delayed writes, as locks require
    #[arg(long, env = "LEASEHOLD_LATEST", value_parser = FalseyValueParser::new(), hide_env_values = true)]
    #[arg(global = true, help_heading = "Store options")]
    latest: bool,

    /// Print only results and errors; a lock that others hold is not an error
    #[arg(short, long, global = true, help_heading = "Output options")]
    quiet: bool,

    /// Print what happens inside, such as retries
    #[arg(short, long, global = true, help_heading = "Output options", conflicts_with = "quiet")]
    verbose: bool,

    /// Whether the command has the flag `--dry-run`.
    #[arg(skip)]
    is_dry_run: bool,
    #[command(subcommand)]
    command: Command,
}

// To define the arguments of all commands would take a third of the start of a process. Tests read
// these definitions.
#[derive(Subcommand, Debug)]
#[cfg_attr(not(test), command(defer = true))]
enum Command {
    /// Create a store
    Init(init::InitArgs),
    #[command(flatten)]
    Data(data::DataCommand),
    /// Run a command while holding one or more locks
    Lock(lock::LockArgs),
    /// Run a command while holding one of N permits
    Semaphore(lock::SemaphoreArgs),
    /// List the locks with the processes that hold them or wait for them
    Locks(lock::LocksArgs),
    /// Run a command while this node is the leader
    Elect(election::ElectArgs),
    /// Print the leader of an election
    Leader(election::LeaderArgs),
    /// Allocate ranges of unique ids
    Ids(ids::IdsArgs),
    /// Append to an ordered log, follow it, and share its messages among workers
    Log(log::LogArgs),
    /// Show and manage the nodes that share a store; for Raft, see `node`
    Cluster(cluster::ClusterArgs),
    /// Serve a status page that shows what is wrong with the store and its cluster
    Ui(ui::UiArgs),
    /// Print the layers of the store and the guarantees that remain above them
    Stack(stack::StackArgs),
    /// Do all work that the store needs from a timer
    Maintain(maintain::MaintainArgs),
    /// Check that nothing is missing, and that the backup would restore; changes nothing
    Check(check::CheckArgs),
    /// Back up the store and restore it
    Snapshot(snapshot::SnapshotArgs),
    /// Replace old encryption keys with the current one, and list what still needs them
    Rekey(rekey::RekeyArgs),
    /// Make a clone of a store the original, as after a move to another disk
    Adopt(adopt::AdoptArgs),
    /// Make a clone of a store, or a former part of a combined store, independent
    Detach(adopt::DetachArgs),
    /// Move values that are rarely used to a cheaper store, where they stay readable
    Tier(tier::TierArgs),
    /// Replace a store with another one, also while processes use it
    Migrate(migrate::MigrateArgs),
    /// Bring the replicas of a store up to date, and compare them
    Mirror(mirror::MirrorArgs),
    /// Resolve conflicts of multi-primary keys, and change which keys these are
    Geo(geo::GeoArgs),
    /// Show and move the partitions of a store that consists of several
    Partitions(partitions::PartitionsArgs),
    /// Convert a store that Leasehold preview 1 wrote
    Upgrade(upgrade::UpgradeArgs),
    /// Change which store has which keys
    Routes(routes::RoutesArgs),
    /// Test whether the store behaves as Leasehold requires
    Conformance(conformance::ConformanceArgs),
    /// Serve the store over another protocol
    Serve(serve::ServeArgs),
    /// Run and manage a Raft cluster, which replicates a store on several hosts
    #[cfg(feature = "raft")]
    Node(commands::node::NodeArgs),
    /// Create a certificate authority (CA), and certificates for servers and clients
    Cert(cert::CertArgs),
    /// Show that processes on one store survive failures without losing data
    Demo(leasehold_demo::DemoArgs),
    /// Explain the URLs of stores and their parameters
    #[command(after_help = manual::STORES_HELP, help_template = "{about}{after-help}")]
    Stores,
    /// Print the completions for a shell
    Completions(manual::CompletionsArgs),
    /// Write the manual pages
    Man(manual::ManArgs),
    #[command(name = demo::NODE_COMMAND, hide = true)]
    DemoNode,
    #[command(name = supervise::JOB_COMMAND, hide = true)]
    Job(supervise::JobArgs),
}

impl Command {
    /// Returns `true` for the demo and the conformance suite, which cause failures on purpose.
    fn hides_warnings(&self) -> bool {
        matches!(self, Self::Conformance(_) | Self::Demo(_) | Self::DemoNode)
    }

    /// Returns `true` if the command prints what a stack file means, like a dry run.
    fn only_describes(&self) -> bool {
        matches!(self, Self::Stack(_)) || matches!(self, Self::Partitions(arguments) if arguments.is_plan())
    }

    /// Returns `true` if the command can write large values, and does not receive signals itself.
    fn uploads(&self) -> bool {
        use Command::{Data, Detach, Geo, Migrate, Mirror, Partitions, Rekey, Routes, Tier, Upgrade};
        matches!(self, Data(data::DataCommand::Put(_)) | Detach(_) | Geo(_) | Migrate(_) | Mirror(_))
            || matches!(self, Partitions(_) | Rekey(_) | Routes(_) | Tier(_) | Upgrade(_))
    }

    /// Returns `true` if the command can have many connections to each underlying store.
    fn is_job(&self) -> bool {
        use data::DataCommand::{Export, Import, Ls};
        self.uploads()
            || matches!(self, Self::Check(_) | Self::Maintain(_) | Self::Snapshot(_))
            || matches!(self, Self::Data(Export(_) | Import(_) | Ls(_)))
    }

    /// Returns the handle of the store that the command uses without `--latest`.
    ///
    /// `lock` must refuse a fast handle, from which its job would read old values. A command that
    /// combines stores must see them as programs will.
    fn default_handle(&self) -> Handle {
        use Command::{Cluster, Ids, Leader, Locks, Maintain, Snapshot};
        match self {
            Maintain(_) | Snapshot(_) | Locks(_) | Leader(_) | Ids(_) | Cluster(_) => Handle::LatestIfOffered,
            _ => Handle::Fast,
        }
    }

    /// Returns the settings of the log if the command is a server.
    fn log_settings(&self) -> Option<LogSettings> {
        match self {
            Self::Serve(arguments) => Some(arguments.log_settings()),
            #[cfg(feature = "raft")]
            Self::Node(arguments) => arguments.log_settings(),
            _ => None,
        }
    }

    /// Returns the options of a command that runs another one.
    fn supervise_args(&mut self) -> Option<&mut SuperviseArgs> {
        match self {
            Self::Lock(arguments) => Some(&mut arguments.options),
            Self::Semaphore(arguments) => Some(&mut arguments.options),
            Self::Elect(arguments) => Some(&mut arguments.options),
            _ => None,
        }
    }
}

fn main() -> ExitCode {
    let mut cli = match parse() {
        Ok(cli) => cli,
        Err(error) => return explain(error),
    };
    if cli.quiet {
        output::set_quiet();
    }
    if let Some(settings) = cli.command.log_settings() {
        admin::log::start(settings, cli.verbose);
    } else if cli.verbose || !cli.quiet && !cli.command.hides_warnings() {
        events::print(cli.verbose);
    }
    if let Some(options) = cli.command.supervise_args()
        && let Some(result) = supervise::run_watchdog(options).transpose()
    {
        return exit_code(result);
    }
    // Other commands keep the limit, because the programs that they start would inherit it.
    if cli.command.is_job() {
        descriptors::raise_limit();
    }
    // The HTTP client of these stores has no provider of its own, and would panic.
    #[cfg(any(feature = "azure", feature = "gcs"))]
    #[expect(deprecated, reason = "the other provider, aws-lc, takes minutes to compile")]
    drop(rustls::crypto::ring::default_provider().install_default());
    // A child receives its parent-death signal when the *thread* that started it ends. On a runtime
    // with one thread that is the main thread, which ends with the process. `serve` and
    // `conformance` start no children and need parallelism.
    let mut runtime = match &cli.command {
        Command::Serve(_) | Command::Conformance(_) => tokio::runtime::Builder::new_multi_thread(),
        #[cfg(feature = "raft")]
        Command::Node(_) => tokio::runtime::Builder::new_multi_thread(),
        _ => tokio::runtime::Builder::new_current_thread(),
    };
    let runtime = match runtime.enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => return exit_code(Err(CliError::system("cannot start the runtime", error))),
    };
    let result = runtime.block_on(async {
        let uploads = !cli.is_dry_run && cli.command.uploads();
        let result = signals::run_command(uploads, run(cli)).await;
        finish_aborts().await;
        result
    });
    // A blocked read of stdin would otherwise keep the process alive.
    runtime.shutdown_timeout(Duration::from_millis(100));
    // A thread of the runtime may still have a handle of a store.
    #[cfg(feature = "sqlite")]
    leasehold::sqlite::Sqlite::checkpoint_all();
    exit_code(result)
}

fn parse() -> Result<Cli, clap::Error> {
    let root = Cli::command();
    let template = overview::template(&root);
    let matches = &root.help_template(template).try_get_matches()?;
    let mut levels = iter::successors(Some(matches), |level| Some(level.subcommand()?.1));
    let is_dry_run = levels.any(|level| matches!(level.try_get_one("dry_run"), Ok(Some(true))));
    Ok(Cli { is_dry_run, ..Cli::from_arg_matches(matches)? })
}

/// Prints an error in the arguments, or the help that was requested.
fn explain(mut error: clap::Error) -> ExitCode {
    let arguments: Vec<OsString> = env::args_os().collect();
    let runs_command = |arguments: &[OsString]| {
        Cli::try_parse_from(arguments).is_ok_and(|mut cli| cli.command.supervise_args().is_some())
    };
    if error.use_stderr()
        && let Some(missing) = supervise::missing_separator(&arguments, runs_command)
    {
        return exit_code(Err(missing));
    }
    hints::suggest_command(&mut error, Cli::command);
    error.exit()
}

/// Runs the command, and then flushes all stores that it has opened.
async fn run(cli: Cli) -> Result<u8, CliError> {
    // A draft of a stack file must not change the role of a store that programs use.
    let is_dry_run = cli.is_dry_run || cli.command.only_describes();
    let reads_count =
        !is_dry_run && matches!(cli.command, Command::Data(_) | Command::Log(_) | Command::Serve(_));
    let handle = if cli.latest { Handle::Latest } else { cli.command.default_handle() };
    let context = operation::create_context(is_dry_run, reads_count, handle);
    let command = Box::pin(dispatch(cli));
    let result = if is_dry_run { leasehold_stack::dry_run(command).await } else { command.await };
    match (result, context.flush().await) {
        (Ok(0), Err(error)) => Err(error.into()),
        (result, _) => result,
    }
}

/// Waits until the uploads that the command has dropped are aborted. Their parts would be billed.
async fn finish_aborts() {
    // The tasks that the command has cancelled drop their uploads when the runtime polls them.
    tokio::task::yield_now().await;
    let _ = tokio::time::timeout(ABORT_TIMEOUT, leasehold::transfer::aborts_sent()).await;
}

async fn dispatch(mut cli: Cli) -> Result<u8, CliError> {
    let url = match cli.config {
        Some(file) if Stack::is_stack_file(&file) => Some(file),
        Some(file) => {
            return Err(CliError::usage(format!("{file:?} is not a stack file; its name must end in .toml")));
        }
        None => cli.store.filter(|url| !url.is_empty()),
    };
    let _admin = cli.command.supervise_args().map(|options| Admin::of_holder(&options.admin)).transpose()?;
    match cli.command {
        Command::Init(arguments) => {
            let url = arguments.url.clone().or(url);
            init::run(arguments, require_url(url)?).await
        }
        Command::Data(command) => data::run(command, &require_url(url)?).await,
        Command::Lock(arguments) => lock::run_lock(arguments, require_url(url)?).await,
        Command::Semaphore(arguments) => lock::run_semaphore(arguments, require_url(url)?).await,
        Command::Locks(arguments) => lock::run_locks(arguments, require_url(url)?).await,
        Command::Elect(arguments) => election::run_elect(arguments, require_url(url)?).await,
        Command::Leader(arguments) => election::run_leader(arguments, require_url(url)?).await,
        Command::Ids(arguments) => ids::run(arguments, require_url(url)?).await,
        Command::Log(arguments) => Box::pin(log::run(arguments, &require_url(url)?)).await,
        Command::Cluster(arguments) => Box::pin(cluster::run(arguments, url)).await,
        Command::Ui(arguments) => Box::pin(ui::run(arguments, require_url(url)?)).await,
        Command::Stack(arguments) => stack::run(arguments, require_url(url)?).await,
        Command::Maintain(arguments) => maintain::run(arguments, url).await,
        Command::Check(arguments) => check::run(arguments, url).await,
        Command::Snapshot(arguments) => snapshot::run(arguments, url).await,
        Command::Rekey(arguments) => rekey::run(arguments, url).await,
        Command::Adopt(arguments) => adopt::run_adopt(arguments, url).await,
        Command::Detach(arguments) => adopt::run_detach(arguments, url).await,
        Command::Tier(arguments) => tier::run(arguments, url).await,
        Command::Migrate(arguments) => migrate::run(arguments).await,
        Command::Mirror(arguments) => mirror::run(arguments, url).await,
        Command::Geo(arguments) => geo::run(arguments, url).await,
        Command::Partitions(arguments) => partitions::run(arguments, url).await,
        Command::Upgrade(arguments) => {
            let url = arguments.url.clone().or(url);
            upgrade::run(arguments, require_url(url)?).await
        }
        Command::Routes(arguments) => routes::run(arguments).await,
        Command::Conformance(arguments) => Box::pin(conformance::run(arguments, url)).await,
        Command::Serve(arguments) => serve::run(arguments, require_url(url)?).await,
        #[cfg(feature = "raft")]
        Command::Node(arguments) => Box::pin(commands::node::run(arguments)).await,
        Command::Cert(arguments) => cert::run(arguments),
        Command::Demo(arguments) => demo::run(arguments, url).await,
        Command::Stores => manual::print_topic("stores", Cli::command()),
        Command::Completions(arguments) => manual::run_completions(arguments, Cli::command()),
        Command::Man(arguments) => manual::run_man(arguments, Cli::command()),
        Command::DemoNode => demo::run_node(url).await,
        Command::Job(arguments) => arguments.run().await,
    }
}

/// Prints the error, if there is one, and returns the exit code of the process.
fn exit_code(result: Result<u8, CliError>) -> ExitCode {
    let code = result.unwrap_or_else(|error| {
        if !error.message.is_empty() {
            output::print_error(&error.message);
        }
        if let Some(signal) = error.signal {
            signals::end_by(signal);
        }
        error.code
    });
    ExitCode::from(code)
}

#[cfg(test)]
mod tests {
    use clap::{CommandFactory, Parser};

    use super::Cli;

    #[test]
    fn command_line_definition_is_valid() {
        Cli::command().debug_assert();
    }

    #[test]
    fn dry_run_always_has_the_short_form() {
        let mut commands = vec![Cli::command()];
        while let Some(command) = commands.pop() {
            for flag in command.get_arguments().filter(|flag| flag.get_long() == Some("dry-run")) {
                assert_eq!(flag.get_short(), Some('n'), "{command}");
            }
            commands.extend(command.get_subcommands().cloned());
        }
    }

    #[test]
    fn examples_in_help_texts_are_accepted() {
        assert!(check_examples(&Cli::command()) > 10);
    }

    /// Parses each example in the help of `command` and its subcommands, and returns their number.
    fn check_examples(command: &clap::Command) -> usize {
        let help = command.get_after_help().map(ToString::to_string).unwrap_or_default();
        let examples: Vec<&str> = help.lines().filter(|line| line.starts_with("  leasehold ")).collect();
        for example in &examples {
            if let Err(error) = Cli::try_parse_from(example.split_whitespace()) {
                panic!("{example}: {error}");
            }
        }
        examples.len() + command.get_subcommands().map(check_examples).sum::<usize>()
    }
}
