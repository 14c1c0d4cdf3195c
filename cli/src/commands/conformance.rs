//! The command `conformance`: runs the conformance suite of `leasehold-conformance` on a store.

mod findings;
mod json;
mod page;
mod probes;
mod subject;
mod text;
mod timeline;

use std::{
    fs::File,
    io::Write,
    path::{Path, PathBuf},
    time::Duration,
};

use clap::{
    Args, ValueEnum,
    builder::{PossibleValuesParser, TypedValueParser},
    value_parser,
};
use futures_util::future::{BoxFuture, join_all};
use indicatif::{ProgressBar, ProgressStyle};
use leasehold::{Clock, SystemClock, s3::collect_response_ids};
use leasehold_conformance::{
    Case, CaseReport, Effort, Options, Report, Subject, Use, cases, check_access, run_until,
};
use rustix::process::Signal;
use serde_json::json;
use tokio::sync::watch;

use self::{
    findings::Findings,
    probes::{Probe, ProbeReport},
};
use crate::{
    exit::{CliError, EXIT_FAILED, EXIT_UNKNOWN},
    output,
    signals::Signals,
    store::require_url,
    table::{Table, escape_control},
};

/// A case runs fewer rounds after this part of its time limit. That is 2 s by default.
const BUDGETS_PER_TIMEOUT: u32 = 30;

/// The least time for which a run with full effort checks the ages of one key.
const MIN_AGE_WATCH: Duration = Duration::from_secs(15);

#[derive(Args, Debug)]
#[command(after_help = "\
The suite writes below _conformance/ in the store and deletes its values afterwards. Other values \
are not touched.

A promise holds, is broken, or is not decided, for example after a timeout. The report ends with a \
verdict for each use of the store. A yes names how much was tested. Cases are repeated until that \
is enough, for at most one more --timeout.

Exits with 1 if a promise is broken, or if no case could run. Otherwise exits with 4 if the store \
cannot be used, a case is not decided, or values may remain. With --require, only the verdicts count.

Examples:
  leasehold conformance ./data
  leasehold conformance s3://my-bucket --effort light --junit report.xml
  leasehold conformance s3://my-bucket --require locks --html report.html")]
pub(crate) struct ConformanceArgs {
    /// The store to test, instead of --store
    #[arg(value_name = "URL", conflicts_with = "list")]
    url: Option<String>,
    /// The amount of work in each case; light is about a tenth of full, for a store behind a
    /// network
    #[arg(long, value_enum, default_value = "full")]
    effort: EffortArg,
    /// Exit with 0 if the store is safe for this use, with 1 if it is not, and with 4 if that is
    /// not decided; can be repeated
    #[arg(long, value_name = "USE", value_parser = use_parser())]
    require: Vec<Use>,
    /// The number of writers that race with the same condition
    #[arg(long, value_name = "N", default_value = "32", value_parser = value_parser!(u16).range(2..=1000))]
    clients: u16,
    /// The number of cases that run at the same time
    #[arg(long, value_name = "N", default_value = "4", value_parser = value_parser!(u16).range(1..=64))]
    jobs: u16,
    /// Repeat the cases with new seeds for this time, such as 1h
    #[arg(long, value_name = "DURATION", value_parser = crate::duration::parse)]
    duration: Option<Duration>,
    /// Run only the cases of this promise (C1 to C15), or with this text in their name
    #[arg(long, value_name = "TEXT")]
    filter: Option<String>,
    /// Skip a case that the store is known to fail, and print the reason in the reports; can be
    /// repeated
    #[arg(long, value_name = "CASE=REASON", value_parser = parse_skip)]
    skip: Vec<(String, String)>,
    /// Repeat the random choices of the run with this seed [default: random]
    #[arg(long, value_name = "N")]
    seed: Option<u64>,
    /// The time after which a case is not decided, such as 90s
    #[arg(long, value_name = "DURATION", default_value = "60s", value_parser = crate::duration::parse)]
    timeout: Duration,
    /// Also write a report in the JUnit format to this file
    #[arg(long, value_name = "FILE")]
    junit: Option<PathBuf>,
    /// Also write a report as one HTML page to this file
    #[arg(long, value_name = "FILE")]
    html: Option<PathBuf>,
    /// Print one line of JSON
    #[arg(long)]
    json: bool,
    /// Print the names of the cases and exit
    #[arg(long)]
    list: bool,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum EffortArg {
    Full,
    Light,
}

fn use_parser() -> impl TypedValueParser<Value = Use> {
    PossibleValuesParser::new(Use::ALL.iter().map(|purpose| purpose.name())).map(|name| {
        *Use::ALL.iter().find(|purpose| purpose.name() == name).expect("the parser accepts only these names")
    })
}

fn parse_skip(text: &str) -> Result<(String, String), String> {
    let (name, reason) = text
        .split_once('=')
        .filter(|(_, reason)| !reason.trim().is_empty())
        .ok_or("a skipped case needs a reason; use --skip CASE='why the store fails it'")?;
    match cases().iter().any(|case| case.name == name) {
        true => Ok((name.to_owned(), reason.trim().to_owned())),
        false => Err(format!("there is no case {name:?}; list them with: leasehold conformance --list")),
    }
}

impl ConformanceArgs {
    fn options(&self) -> Result<Options, CliError> {
        let (effort, min_age_watch) = match self.effort {
            EffortArg::Full => (Effort::Full, MIN_AGE_WATCH),
            EffortArg::Light => (Effort::Light, Duration::ZERO),
        };
        let options = Options::default().effort(effort).timeout(self.timeout).allow_refused_keys();
        let options = options.until_decided().watch_ages(min_age_watch).request_ids(request_ids);
        let options = options.time_budget(self.timeout / BUDGETS_PER_TIMEOUT);
        let options = options.clients(self.clients.into()).jobs(self.jobs.into());
        let options = options.filter(self.filter.as_deref().unwrap_or_default());
        let options = self.seed.into_iter().fold(options, Options::seed);
        let skip = self.skip.iter().cloned();
        let options = skip.fold(options, |options, (name, reason)| options.skip(name, reason));
        match cases().iter().any(|case| options.includes(case)) {
            true => Ok(options),
            false => Err(CliError::usage(
                "--filter matches no case and no promise; list them with: leasehold conformance --list",
            )),
        }
    }

    /// Returns the command line that runs the cases as this one does.
    fn command(&self, url: &str) -> String {
        // Reports are shown to others, so they must not contain a password.
        let has_secret = url.contains('@') || url.starts_with("postgres");
        let url = shlex::try_quote(url).ok().filter(|_| !has_secret).unwrap_or("URL".into());
        let effort = self.effort.to_possible_value().expect("no effort is hidden");
        format!("leasehold conformance {url} --effort {} --clients {}", effort.get_name(), self.clients)
    }
}

fn request_ids(call: BoxFuture<'_, ()>) -> BoxFuture<'_, Vec<String>> {
    Box::pin(async {
        collect_response_ids(call).await.1.into_iter().filter_map(|ids| ids.request_id).collect()
    })
}

pub(crate) async fn run(arguments: ConformanceArgs, url: Option<String>) -> Result<u8, CliError> {
    let options = arguments.options()?;
    if arguments.list {
        return list(&options, arguments.json);
    }
    let url = match &arguments.url {
        Some(url) => url.clone(),
        None => require_url(url)?,
    };
    let mut signals = Signals::receive()?;
    let subject = signals.run_until_terminated(Box::pin(connect(&url, &options))).await?;
    // The files are created first, so that a wrong path does not waste a whole run.
    let junit = arguments.junit.as_deref().map(ReportFile::create).transpose()?;
    let html = arguments.html.as_deref().map(ReportFile::create).transpose()?;

    let (interrupt, interrupted) = watch::channel(None);
    let second_signal = async {
        interrupt.send_replace(Some(signals.terminated().await));
        output::print_note("deleting the values of the test; interrupt again to leave them");
        CliError::terminated_by(signals.terminated().await).code
    };
    let findings = tokio::select! {
        findings = Box::pin(examine(&arguments, &url, subject, options, &interrupted)) => findings?,
        code = second_signal => return Err(CliError::new(code, "interrupted; values may remain below _conformance/")),
    };

    match arguments.json {
        true => output::print_json(&json::document(&findings))?,
        false => output::print_line(&text::conclusion(&findings))?,
    };
    junit.map(|file| file.write(&findings.report.junit())).transpose()?;
    html.map(|file| file.write(&page::document(&findings))).transpose()?;
    for problem in findings.report.stopped.clone().into_iter().chain(findings.cleanup_problem()) {
        output::print_error(&escape_control(&problem));
    }
    let signal = *interrupted.borrow();
    Ok(signal.map_or(findings.exit_code(&arguments.require), |signal| CliError::terminated_by(signal).code))
}

/// Opens the store, and checks that it can be written.
async fn connect(url: &str, options: &Options) -> Result<Subject, CliError> {
    let subject = subject::open(url).await?;
    let (access, responses) = collect_response_ids(check_access(&subject, options)).await;
    if responses.iter().any(|ids| ids.version_id.is_some()) {
        output::print_error(
            "the bucket keeps versions, so all values of the test remain as old versions; \
             let a lifecycle rule expire those below _conformance/",
        );
    }
    match access.map_err(CliError::from) {
        Ok(()) => Ok(subject::with_lost_responses(subject, url).await),
        // The outcome of this write does not matter to the user.
        Err(error) if error.code == EXIT_UNKNOWN => Err(CliError::new(EXIT_FAILED, error.message)),
        Err(error) => Err(error),
    }
}

/// Runs the suite, and then the probes unless only some cases are selected.
async fn examine(
    arguments: &ConformanceArgs,
    url: &str,
    subject: Subject,
    options: Options,
    interrupted: &watch::Receiver<Option<Signal>>,
) -> Result<Findings, CliError> {
    let stop = || {
        let mut interrupted = interrupted.clone();
        async move { drop(interrupted.wait_for(Option::is_some).await) }
    };
    let (started, mut probes) = (SystemClock.wall(), Probe::for_url(url));
    let mut suite = options.clone().duration(arguments.duration.unwrap_or_default());
    let is_bucket = ["s3://", "r2://", "gs://", "az://"].iter().any(|scheme| url.starts_with(scheme));
    if is_bucket && !probes.iter().any(|probe| probe.tests_multipart()) {
        suite = suite.race_large_values();
    }
    let report = run_suite(&subject, &suite, stop(), arguments.json).await?;
    if arguments.filter.is_some() || report.stopped.is_some() {
        probes.clear();
    }
    // They run at the same time, because one may spend most of its time waiting for the server.
    let probes = join_all(probes.into_iter().map(async |probe| {
        let subject = subject::open(&probe.url(url)).await?;
        let report = run_until(&subject, &probe.options(options.clone()), stop(), |_, _| {}, |_| {}).await;
        Ok::<_, CliError>(ProbeReport { probe, report, command: arguments.command(&probe.url(url)) })
    }));
    let probes = probes.await.into_iter().collect::<Result<_, _>>()?;
    Ok(Findings { report, probes, started, command: arguments.command(url) })
}

/// Runs the cases. Prints a line for each of them, or shows the progress on stderr if stdout is for
/// JSON.
async fn run_suite(
    subject: &Subject,
    options: &Options,
    stop: impl Future<Output = ()>,
    json: bool,
) -> Result<Report, CliError> {
    let has_colors = output::stdout_has_colors();
    let progress = if json { ProgressBar::no_length() } else { ProgressBar::hidden() };
    // The carriage return keeps the `^C` of the terminal on this line, so that it is removed as
    // well.
    let style = ProgressStyle::with_template("  {pos}/{len} {wide_msg}\r").expect("the template is valid");
    progress.set_style(style);
    let case_started = |case: &Case, count: usize| {
        progress.set_length(count as u64);
        progress.set_position(progress.position() % count as u64 + 1);
        progress.set_message(case.name);
    };
    let mut printed = Ok(true);
    let case_ended = |case: &CaseReport| {
        if !json && matches!(printed, Ok(true)) {
            printed = output::print_line(&text::case_line(case, has_colors));
        }
    };
    let report = run_until(subject, options, stop, case_started, case_ended).await;
    progress.finish_and_clear();
    printed.map(|_| report)
}

/// A file for a report.
struct ReportFile<'a>(&'a Path, File);

impl<'a> ReportFile<'a> {
    fn create(path: &'a Path) -> Result<Self, CliError> {
        Ok(Self(path, File::create(path).map_err(cannot_write(path))?))
    }

    fn write(mut self, text: &str) -> Result<(), CliError> {
        self.1.write_all(text.as_bytes()).map_err(cannot_write(self.0))
    }
}

fn cannot_write(path: &Path) -> impl Fn(std::io::Error) -> CliError {
    move |error| CliError::system(format!("{} cannot be written", path.display()), error)
}

fn list(options: &Options, json: bool) -> Result<u8, CliError> {
    let cases = cases().into_iter().filter(|case| options.includes(case)).map(|case| {
        let requires: Vec<&str> = case.requires.iter().map(|capability| capability.name()).collect();
        (case.promise.to_string(), case.name, requires)
    });
    if json {
        let case_json =
            |(promise, name, requires)| json!({"promise": promise, "name": name, "requires": requires});
        output::print_json(&cases.map(case_json).collect::<Vec<_>>())?;
        return Ok(0);
    }
    let mut table = Table::new(["PROMISE", "CASE", "REQUIRES"]);
    for (promise, name, requires) in cases {
        table.add_row([promise, name.to_owned(), requires.join(", ")]);
    }
    output::print_bytes(table.text(output::stdout_has_colors()).as_bytes())?;
    Ok(0)
}
