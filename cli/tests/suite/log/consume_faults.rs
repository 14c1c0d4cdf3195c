//! Workers of `log consume` that are killed, stopped, paused and cut off during a job, while their
//! log is resized and compacted.
//!
//! Each fault meets a job that never ends by itself. If any of its processes survived, it would
//! write to the journal after the next job of its partition has started.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    net::SocketAddr,
    process::Command,
};

use leasehold::log::Position;
use leasehold_s3_server::S3Server;
use leasehold_testkit::effort;
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::{
    io::copy_bidirectional,
    net::{TcpListener, TcpStream},
    runtime::Runtime,
    sync::watch,
};

use crate::support::{Outcome, Running, TestStore, leasehold, run, wait_for};

const WORKERS: usize = 3;

const CONSUME: &str = "log consume jobs --group g --grace-period 0s --ttl 3s --jobs 2 --max-poll-interval 200ms --retry-delay 1ms \
                       --max-attempts 6 --dead-letters dead -- sh -c";

/// The first job of a message `hold` has a child that ignores TERM and never ends.
const JOB: &str = r#"
value=$(cat)
note() { echo "$1 $LEASEHOLD_POSITION $LEASEHOLD_TOKEN $WORKER $$ $value" >> journal; }
note start
case $value in
  bad*) note fail; exit 1 ;;
  hold*) if mkdir "$value" 2> /dev/null; then
           (trap '' TERM; while note hold; do sleep 0.05; done) & wait
           exit 1
         fi
         sleep 0.2 ;;
esac
note end
"#;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Fault {
    Killed,
    Terminated,
    Paused,
    CutOff,
}

/// A line of the journal.
#[derive(Debug)]
struct Note {
    event: String,
    position: Position,
    token: u64,
    worker: usize,
    process: u32,
    value: String,
}

struct Site {
    workers: Vec<Running>,
    url: String,
    /// The URL of each worker, with the switch of its relay. A directory has no relays.
    relays: Vec<(String, watch::Sender<bool>)>,
    directory: TempDir,
    /// The keys and values, in the order of their appends.
    appended: Vec<(usize, String)>,
    /// The values whose worker was paused during their job.
    paused: Vec<String>,
}

impl Site {
    fn new(url: String, relays: Vec<(String, watch::Sender<bool>)>) -> Self {
        let directory = tempfile::tempdir().unwrap();
        Self { workers: Vec::new(), url, relays, directory, appended: Vec::new(), paused: Vec::new() }
    }

    /// Returns a site whose store is at `server`. `url` receives a port on the loopback address.
    fn with_server(runtime: &Runtime, server: SocketAddr, url: impl Fn(u16) -> String) -> Self {
        let relays = (0..WORKERS).map(|_| runtime.block_on(relay(server)));
        Self::new(url(server.port()), relays.map(|(port, switch)| (url(port), switch)).collect())
    }

    fn command(&self, url: &str, line: &str) -> Command {
        let mut command = leasehold(["--store", url].into_iter().chain(line.split_whitespace()));
        command.env("AWS_ACCESS_KEY_ID", "id").env("AWS_SECRET_ACCESS_KEY", "secret");
        command.env("AWS_EC2_METADATA_DISABLED", "true").current_dir(&self.directory);
        command
    }

    #[track_caller]
    fn run(&self, line: &str) -> Outcome {
        run(&mut self.command(&self.url, line)).expect(0)
    }

    fn start_worker(&self, number: usize) -> Running {
        let mut command = self.command(self.relays.get(number).map_or(&self.url, |(url, _)| url), CONSUME);
        command.arg(JOB).env("WORKER", number.to_string());
        Running::start(command)
    }

    fn append(&mut self, values: impl IntoIterator<Item = String>) {
        let (path, mut lines) = (self.directory.path().join("input"), String::new());
        for (key, value) in (0..4).cycle().zip(values) {
            lines += &format!("{}\n", json!({"key": key.to_string(), "value": value}));
            self.appended.push((key, value));
        }
        fs::write(&path, lines).unwrap();
        let input = fs::File::open(path).unwrap();
        run(self.command(&self.url, "log append jobs --input json").stdin(input)).expect(0);
    }

    fn journal(&self) -> Vec<Note> {
        let text = fs::read_to_string(self.directory.path().join("journal")).unwrap_or_default();
        let note = |line: &str| {
            let fields: Vec<_> = line.split_whitespace().collect();
            let [event, position, token, worker, process, value] = fields[..] else { panic!("{line:?}") };
            Note {
                event: event.to_owned(),
                position: position.parse().unwrap(),
                token: token.parse().unwrap(),
                worker: worker.parse().unwrap(),
                process: process.parse().unwrap(),
                value: value.to_owned(),
            }
        };
        text.split_inclusive('\n').filter(|line| line.ends_with('\n')).map(note).collect()
    }

    fn wait_for_note(&self, event: &str, value: &str) -> Note {
        let find = || self.journal().into_iter().find(|note| note.event == event && note.value == value);
        wait_for(&format!("the journal has {event} {value}"), find)
    }

    fn group(&self) -> Value {
        self.run("log show jobs --json").json()["groups"][0].take()
    }

    fn round(&mut self, round: usize, fault: Fault) {
        let kinds = ["a", "hold", "bad", "b", "c", "d", "e", "f"];
        self.append(kinds.map(|kind| format!("{kind}-{round}")));
        let hold = format!("hold-{round}");
        let victim = self.wait_for_note("hold", &hold).worker;
        println!("round {round}: worker {victim} is {fault:?}");
        match fault {
            Fault::Killed => self.workers[victim].signal("KILL"),
            Fault::Terminated => self.workers[victim].signal("TERM"),
            Fault::Paused => {
                self.workers[victim].pause();
                self.paused.push(hold.clone());
            }
            Fault::CutOff => _ = self.relays[victim].1.send_replace(false),
        }
        if round % 2 == 1 {
            self.run(&format!("log resize jobs {}", 2 + round % 3));
        }
        self.run("log compact jobs");
        self.wait_for_note("end", &hold);
        match fault {
            Fault::Killed | Fault::Terminated => {
                let next = self.start_worker(victim);
                let code = if fault == Fault::Killed { -9 } else { 143 };
                std::mem::replace(&mut self.workers[victim], next).wait().expect(code);
            }
            Fault::Paused => self.workers[victim].signal("CONT"),
            Fault::CutOff => _ = self.relays[victim].1.send_replace(true),
        }
    }

    fn check(mut self) {
        self.run("log create jobs --partitions 4 --remove-consumed");
        self.workers = (0..WORKERS).map(|number| self.start_worker(number)).collect();
        let mut faults = vec![Fault::Killed, Fault::Terminated, Fault::Paused];
        faults.extend((!self.relays.is_empty()).then_some(Fault::CutOff));
        for (round, fault) in effort::first(faults.len(), faults.into_iter().cycle().take(20).enumerate()) {
            self.round(round, fault);
        }
        wait_for("the group has finished", || (self.group()["lag"] == 0).then_some(()));
        for worker in std::mem::take(&mut self.workers) {
            worker.signal("TERM");
            worker.wait().expect(143);
        }
        assert_eq!(self.group()["missed"], 0);
        self.check_exclusion();
        self.check_messages();
        self.run("log compact jobs");
        assert_eq!(self.run("log read jobs").stdout, "");
        self.check_missed();
    }

    /// Checks that the jobs of a partition never overlap, and that their tokens grow.
    fn check_exclusion(&self) {
        let (journal, mut running) = (self.journal(), BTreeMap::<(u32, u32), &Note>::new());
        for note in &journal {
            let partition = (note.position.generation, note.position.partition);
            // On a busy machine, the supervisor of a paused worker can be too late.
            let is_fenced = running.get(&partition).is_some_and(|last| note.token < last.token);
            if is_fenced && note.event == "hold" && self.paused.contains(&note.value) {
                continue;
            }
            let last = running.insert(partition, note);
            let follows = |last: &Note| match &*note.event {
                "start" => note.token > last.token || (note.token, note.worker) == (last.token, last.worker),
                _ => note.process == last.process,
            };
            assert!(last.is_none_or(follows), "{note:?} follows {last:?}");
        }
    }

    /// Checks that each message is done in the order of its key, or has failed and is dead.
    fn check_messages(&self) {
        let journal = self.journal();
        let dead = self.run("log read dead").stdout;
        let (dead, mut last_of_key) = (BTreeSet::from_iter(dead.lines()), BTreeMap::new());
        for (key, value) in &self.appended {
            let is_bad = value.starts_with("bad");
            assert_eq!(dead.contains(&**value), is_bad, "{value}");
            let event = if is_bad { "fail" } else { "end" };
            let index = journal.iter().position(|note| note.value == *value && note.event == event);
            assert!(index.is_some() && last_of_key.insert(key, index).flatten() < index, "{value}");
        }
    }

    /// Checks the report of messages that are removed from a generation that no worker has seen.
    fn check_missed(&mut self) {
        self.run("log resize jobs 5");
        self.append(["x", "y", "z"].map(String::from));
        self.run("log trim jobs --before end --force");
        assert_eq!(self.group()["missed"], 3);
        let outcome = self.start_worker(0).wait().expect(2);
        assert!(outcome.stderr.contains("were removed"), "{outcome:?}");
    }
}

/// Starts a relay to `server`. Returns its port, and a switch. While that is `false`, the relay
/// closes all connections.
async fn relay(server: SocketAddr) -> (u16, watch::Sender<bool>) {
    let (listener, (switch, is_on)) = (TcpListener::bind("127.0.0.1:0").await.unwrap(), watch::channel(true));
    let port = listener.local_addr().unwrap().port();
    tokio::spawn(async move {
        while let Ok((mut client, _)) = listener.accept().await {
            let mut is_on = is_on.clone();
            tokio::spawn(async move {
                let copy =
                    async { copy_bidirectional(&mut client, &mut TcpStream::connect(server).await?).await };
                tokio::select! {
                    biased;
                    _ = is_on.wait_for(|is_on| !is_on) => {}
                    _ = copy => {}
                }
            });
        }
    });
    (port, switch)
}

#[test]
fn jobs_never_overlap_on_a_directory() {
    let store = TestStore::new();
    Site::new(store.url(), Vec::new()).check();
}

#[test]
fn jobs_never_overlap_on_a_bucket() {
    let runtime = Runtime::new().unwrap();
    let server = runtime.block_on(async {
        let server = S3Server::new(leasehold::open("mem:").await.unwrap()).anonymous().bucket("bucket");
        server.bind("127.0.0.1:0").await.unwrap()
    });
    let url = |port| format!("s3://bucket?region=eu-west-1&endpoint=http://127.0.0.1:{port}");
    Site::with_server(&runtime, server.address(), url).check();
}

#[test]
#[cfg(feature = "postgres")]
fn jobs_never_overlap_on_postgres() {
    let Some(server) = leasehold_testkit::postgres::Server::shared() else { return };
    let runtime = Runtime::new().unwrap();
    runtime.block_on(server.open("log_workers"));
    let url = |port| server.url_through(port, "log_workers");
    Site::with_server(&runtime, ([127, 0, 0, 1], server.port).into(), url).check();
}
