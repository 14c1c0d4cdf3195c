//! Locks between processes whose clocks differ by years or run at different rates.
//!
//! The tests need libfaketime (Debian: `apt install faketime`) and are skipped without it.

use std::{
    fs,
    path::Path,
    process::{Command, Stdio},
    thread,
    time::SystemTime,
};

use leasehold::{Clock, SystemClock};

use crate::support::{self, Outcome, Running, TestStore, faketime::faketime_library, send_signal};

/// A difference between the clocks of a process and the real ones.
#[derive(Clone, Copy)]
enum Clocks {
    /// The wall clock shows this time. The monotonic clocks are right.
    Wall(&'static str),
    /// All clocks run at this rate.
    Rate(&'static str),
}

/// Differences that a lock must tolerate: any wall clock, and rates that differ by at most 1 %.
const TOLERATED: [Clocks; 4] = [
    Clocks::Wall("+10y"),
    Clocks::Wall("@2001-09-09 01:46:40 x3"),
    Clocks::Rate("1.005"),
    Clocks::Rate("0.995"),
];

fn set_clocks(command: &mut Command, library: &Path, clocks: Clocks) {
    match clocks {
        Clocks::Wall(day) => command.env("FAKETIME", day).env("FAKETIME_DONT_FAKE_MONOTONIC", "1"),
        Clocks::Rate(rate) => {
            // libfaketime has one clock for all. It starts at the kernel's monotonic time, because
            // the kernel compares the deadlines of timers with that.
            let uptime = fs::read_to_string("/proc/uptime").unwrap();
            let uptime: f64 = uptime.split(' ').next().unwrap().parse().unwrap();
            let day = SystemClock.wall().duration_since(SystemTime::UNIX_EPOCH).unwrap();
            command.env("FAKETIME", format!("-{:.3} x{rate}", day.as_secs_f64() - uptime))
        }
    };
    command.env("LD_PRELOAD", library).env("FAKETIME_NO_CACHE", "1");
}

/// Returns a command that sees these clocks.
fn command_with_clocks(store: &TestStore, library: &Path, clocks: Clocks, arguments: &[&str]) -> Command {
    let mut command = store.command(arguments);
    set_clocks(&mut command, library, clocks);
    command
}

#[test]
fn lock_is_exclusive_despite_different_clocks() {
    let Some(library) = faketime_library() else { return };
    let store = TestStore::new();
    let (count, mark) = (store.path().with_extension("count"), store.path().with_extension("mark"));
    fs::write(&count, "0").unwrap();
    // Two holders at once would find the directory of the other one, or lose an increment.
    let section = format!(
        "mkdir '{mark}' || exit 9; n=$(cat '{count}'); echo $((n + 1)) > '{count}'; rmdir '{mark}'",
        mark = mark.display(),
        count = count.display(),
    );
    let rounds = 8;
    let script = format!(
        "for round in $(seq {rounds}); do \"$LH\" lock job --wait 5m -- sh -c \"$SECTION\" || exit; done"
    );
    let running: Vec<Running> = TOLERATED
        .iter()
        .map(|clocks| {
            let mut command = store.program("sh");
            command.args(["-c", &script]).env("SECTION", &section);
            set_clocks(&mut command, &library, *clocks);
            Running::start(command)
        })
        .collect();
    for process in running {
        process.wait().expect(0);
    }
    assert_eq!(fs::read_to_string(&count).unwrap().trim(), (rounds * TOLERATED.len()).to_string());
}

#[test]
fn dead_holder_is_replaced_despite_different_clocks() {
    let Some(library) = faketime_library() else { return };
    let pairs = [
        (Clocks::Wall("+10y"), Clocks::Wall("-10y")),
        (Clocks::Wall("-10y"), Clocks::Rate("1.005")),
        (Clocks::Rate("0.995"), Clocks::Rate("1.005")),
    ];
    thread::scope(|scope| {
        for (holder, waiter) in &pairs {
            scope.spawn(|| replace_dead_holder(&library, *holder, *waiter));
        }
    });
}

fn replace_dead_holder(library: &Path, holder_clocks: Clocks, waiter_clocks: Clocks) {
    let store = TestStore::new();
    let script = "echo held; exec sleep 1000";
    let arguments = ["lock", "job", "--ttl", "5s", "--", "sh", "-c", script];
    let held = Running::start(command_with_clocks(&store, library, holder_clocks, &arguments));
    assert_eq!(held.next_line(), "held");
    let attempt = |wait: &str| -> Outcome {
        let arguments = ["lock", "job", "--wait", wait, "--", "echo", "ran"];
        support::run(&mut command_with_clocks(&store, library, waiter_clocks, &arguments))
    };
    // The holder is alive, although its last renewal can seem to be years ago.
    attempt("7s").expect_error(75, "held by");
    send_signal(held.supervisor(), "KILL");
    assert_eq!(attempt("1m").expect(0).stdout, "ran\n");
}

/// With a rate beyond the limit, two processes can believe that they hold the lock. The token still
/// protects data.
#[test]
fn holder_with_too_slow_clock_is_fenced() {
    let Some(library) = faketime_library() else { return };
    let store = TestStore::new();
    let slow = ["lock", "job", "--ttl", "1s", "--", "sh", "-c", "echo $LEASEHOLD_TOKEN; exec cat"];
    let mut command = command_with_clocks(&store, &library, Clocks::Rate("0.1"), &slow);
    command.stdin(Stdio::piped());
    let stale = Running::start(command);
    let old: u64 = stale.next_line().parse().unwrap();
    // One second of the holder takes ten seconds here, so it does not renew in time.
    let taken = ["lock", "job", "--wait", "1m", "--", "sh", "-c", "echo $LEASEHOLD_TOKEN"];
    let new: u64 = store.run(taken).expect(0).stdout.trim().parse().unwrap();
    assert!(new > old);
    assert_eq!(stale.wait().code, 70, "the holder notices the loss");
}
