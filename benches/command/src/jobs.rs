//! Compares jobs over many values with their floors: imports, scans and syncs.

use std::{
    cell::Cell,
    env, fs,
    os::unix::fs::PermissionsExt,
    path::Path,
    process::{Command, Stdio},
    thread,
    time::Duration,
};

use leasehold_bench_comparison::{Comparison, Metric, cpu_time};

use crate::{
    programs::{Server, expect_success, leasehold, rclone, write_files},
    proxy::Proxy,
    s3_client::BUCKET,
};

/// A delay in which even a busy machine has sent all requests of a round trip.
const COUNTING_DELAY: Duration = Duration::from_millis(250);

/// Imports 10,000 small files into each kind of store. Returns whether all goals are met.
pub(crate) fn compare_imports(directory: &Path) -> bool {
    for folder in 0..50 {
        write_files(&directory.join(format!("files/{folder}")), 200, 300 + 80 * folder);
    }
    let sqlite = "sqlite3 NEW.db \"PRAGMA journal_mode = WAL; CREATE TABLE t (k TEXT PRIMARY KEY, v BLOB); \
                  INSERT INTO t SELECT name, data FROM fsdir('files') WHERE data NOTNULL\"";
    let mut stores = vec![
        ("directory", "fs:NEW".to_owned(), "cp and sync", "cp -a files NEW && sync".to_owned(), 1.5),
        ("SQLite", "sqlite:NEW.db".to_owned(), "sqlite3", sqlite.to_owned(), 1.5),
    ];
    if let Ok(url) = env::var("POSTGRES_URL") {
        // The floor receives the files as one, which is prepared outside of its time.
        let rows = "sqlite3 -csv :memory: \"SELECT name, '\\x' || hex(data) FROM fsdir('files') WHERE data NOTNULL\"";
        expect_success(&mut shell(directory, &format!("{rows} > files.csv")));
        let replica = format!(
            "psql '{url}' -c 'CREATE TABLE NEW (k text PRIMARY KEY, v bytea)' -c '\\copy NEW FROM files.csv csv'"
        );
        stores.push(("PostgreSQL", format!("{url}?table=NEW"), "COPY", replica, 2.0));
    }
    let rounds = Cell::new(0);
    let renamed = |text: &str| {
        text.replace("NEW", &format!("t{}_{}", std::process::id(), rounds.replace(rounds.get() + 1)))
    };
    expect_success(&mut Command::new("sync"));
    let compare = |(name, url, peer, floor, goal): &(&str, String, &str, String, f64)| {
        Comparison::new(format!("import 10,000 files: {name}"), 1, 1)
            .contender("leasehold", |_, _| {
                let url = renamed(url);
                expect_success(leasehold(&url).arg("init").current_dir(directory));
                expect_success(leasehold(&url).args(["import", "files"]).current_dir(directory));
            })
            .contender(peer, |_, _| expect_success(&mut shell(directory, &renamed(floor))))
            .goal(peer, Metric::Rate, 1.0 / goal)
            .run()
    };
    let repeat = |(name, url, ..): &(&str, String, &str, String, f64)| {
        let (url, arguments) = (renamed(url), [&["init"][..], &["import", "files"], &["import", "files"]]);
        let [_, first, second] =
            arguments.map(|it| cpu_time(|| expect_success(leasehold(&url).args(it).current_dir(directory))));
        println!("a second import into {name}: {:.2} of the CPU time", second.div_duration_f64(first));
    };
    stores[1..].iter().for_each(repeat);
    stores.iter().map(compare).fold(true, |all, is_met| all & is_met)
}

/// Prints the round trips of commands that read each of 1,000 values. Returns whether all goals are
/// met.
pub(crate) fn count_round_trips(directory: &Path) -> bool {
    let server = Server::leasehold(&directory.join("scans"), None);
    let proxy = Proxy::start_with(&server.address, COUNTING_DELAY, None);
    write_files(&directory.join("scanned"), 1_000, 700);
    for id in ["1", "2"] {
        fs::write(directory.join(id), id.repeat(64)).unwrap();
        fs::set_permissions(directory.join(id), fs::Permissions::from_mode(0o600)).unwrap();
    }
    let run = |prefix: &str, layer: &str, line: &str| {
        let stack = format!("store = {:?}\n[[layer]]\n{layer}", proxy.url(prefix));
        fs::write(directory.join("scan.toml"), stack).unwrap();
        expect_success(leasehold("scan.toml").args(line.split(' ')).current_dir(directory));
        proxy.take_counts()
    };
    let old = "encrypt = { keys = [{ id = '1', file = '1' }] }";
    let new = "encrypt = { keys = [{ id = '2', file = '2' }, { id = '1', file = '1' }] }";
    let (atomic, compress) = ("atomic = {}", "compress = {}");
    for (prefix, layer) in [("encrypted", old), ("atomic", atomic), ("compressed", compress)] {
        run(prefix, layer, "init");
        run(prefix, layer, "import scanned");
    }
    println!("\nrequests of a command for 1,000 values");
    println!("  {:<34} {:>11} {:>11} {:>11}", "", "round trips", "goal", "requests");
    let mut all_goals_met = true;
    for (work, prefix, layer, line, goal) in [
        ("rekey", "encrypted", new, "rekey", 100),
        ("rekey with nothing to do", "encrypted", new, "rekey", 40),
        ("ls with atomic", "atomic", atomic, "ls", 25),
        ("ls -l with compress", "compressed", compress, "ls -l", 25),
        ("check --read", "compressed", compress, "check --read", 25),
    ] {
        let counts = run(prefix, layer, line);
        println!("  {work:<34} {:>11} {goal:>11} {:>11}", counts.round_trips, counts.requests());
        all_goals_met &= counts.round_trips <= goal;
    }
    all_goals_met
}

/// Measures the time and the memory of a first sync. Returns whether all goals are met.
pub(crate) fn compare_syncs(directory: &Path) -> bool {
    let mirror = |primary: &str, replica: &str| {
        fs::write(
            directory.join("sync.toml"),
            format!("store = {{ home = {primary:?}, copies = [{replica:?}] }}"),
        )
        .unwrap();
        let mut command = leasehold("sync.toml");
        command.current_dir(directory);
        command
    };
    let fill = |url: &str, files: &str| {
        expect_success(leasehold(url).arg("init").current_dir(directory));
        expect_success(leasehold(url).args(["import", files]).current_dir(directory));
    };
    let server = Server::leasehold(&directory.join("syncs"), None);
    let proxy = Proxy::start_with(&server.address, Duration::from_millis(30), None);
    write_files(&directory.join("synced"), 2_000, 3_000);
    // A primary belongs to one mirror, so each round has its own.
    (0..8).for_each(|round| fill(&proxy.url(&format!("home-{round}")), "synced"));
    thread::sleep(Duration::from_secs(3));
    let (mut own_rounds, mut peer_rounds) = (0.., 0..);
    let is_fast = Comparison::new("first sync of 2,000 values", 1, 1)
        .contender("leasehold", |_, _| {
            let round = own_rounds.next().unwrap();
            let [primary, replica] = ["home", "copy"].map(|role| proxy.url(&format!("{role}-{round}")));
            expect_success(mirror(&primary, &replica).arg("init"));
            expect_success(mirror(&primary, &replica).args(["mirror", "run"]));
        })
        .contender("rclone", |_, _| {
            let replica = format!(":s3,description=other:{BUCKET}/rclone-{}", peer_rounds.next().unwrap());
            let arguments = ["copy", "--transfers=32", &format!(":s3:{BUCKET}/home-0"), &replica];
            expect_success(rclone(&proxy.address).args(arguments));
        })
        .goal("rclone", Metric::Rate, 1.0 / 1.5)
        .run();

    write_files(&directory.join("large"), 32, 100 << 20);
    let [primary, replica] = ["large", "large-copy"].map(|prefix| proxy.url(prefix));
    fill(&primary, "large");
    expect_success(mirror(&primary, &replica).arg("init"));
    let peak = peak_mib(mirror(&primary, &replica).args(["mirror", "run"]));
    println!("\nsync of 32 values of 100 MiB: {peak} MiB of memory, at most 400");
    is_fast && peak <= 400
}

/// Runs `command`, and returns its peak of memory in MiB.
fn peak_mib(command: &Command) -> u64 {
    let mut time = Command::new("/usr/bin/time");
    time.args(["-f", "%M"]).arg(command.get_program()).args(command.get_args());
    time.envs(command.get_envs().filter_map(|(name, value)| Some((name, value?))));
    let output = time.current_dir(command.get_current_dir().unwrap()).stdout(Stdio::null()).output().unwrap();
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{errors}");
    errors.lines().last().unwrap().parse::<u64>().unwrap() >> 10
}

fn shell(directory: &Path, line: &str) -> Command {
    let mut command = Command::new("sh");
    command.args(["-c", line]).current_dir(directory);
    command
}
