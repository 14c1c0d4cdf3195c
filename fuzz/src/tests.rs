//! Runs each target with its seeds, its regressions, and a fixed series of mutations.

use std::{cell::Cell, fs, panic, path::Path, sync::Once};

use leasehold_testkit::effort;

use crate::{mutate, mutation::numbers, targets};

macro_rules! tests {
    ($($name:ident: $rounds:literal,)*) => {$(
        #[test]
        fn $name() {
            run(stringify!($name), &targets::$name::seeds(), targets::$name::check, $rounds);
        }
    )*};
}

// The number of mutations with the full effort.
tests! {
    atomic: 2_000,
    frames: 5_000,
    grpc: 5_000,
    keys: 10_000,
    log: 2_000,
    raft_log: 300,
    raft_snapshots: 2_000,
    records: 2_000,
    s3: 2_000,
    snapshots: 500,
    stack_files: 5_000,
    urls: 20_000,
}

fn run(name: &str, seeds: &[Vec<u8>], check: fn(&[u8]) -> bool, rounds: u64) {
    let check = |origin: &str, input: &[u8]| {
        let accepted = without_panic(|| check(input));
        accepted.unwrap_or_else(|| panic!("{name} fails with {origin}: b\"{}\"", input.escape_ascii()))
    };
    // A target that refuses valid inputs would test only the first lines of its parser.
    for seed in seeds {
        assert!(check("a seed", seed), "{name} refuses its seed b\"{}\"", seed.escape_ascii());
    }
    for seed in seeds.iter().filter(|seed| seed.is_ascii()) {
        for number in numbers(seed) {
            let largest = u64::MAX.to_string();
            check(
                "a large number",
                &[&seed[..number.start], largest.as_bytes(), &seed[number.end..]].concat(),
            );
        }
    }
    let regressions = Path::new(env!("CARGO_MANIFEST_DIR")).join("regressions").join(name);
    for file in fs::read_dir(regressions).into_iter().flatten() {
        let path = file.unwrap().path();
        check(&path.display().to_string(), &fs::read(&path).unwrap());
    }
    let mut refused = 0;
    for (round, seed) in effort::first(rounds as usize / 10, 0..rounds).zip(seeds.iter().cycle()) {
        refused += u64::from(!check("a mutation", &mutate(seed, round)));
    }
    assert!(refused > 0, "{name} accepts everything, so its input does not reach the parser");
}

/// Returns `None` after a panic on this thread, also if a task or a server has caught it.
fn without_panic<T>(work: impl FnOnce() -> T + panic::UnwindSafe) -> Option<T> {
    thread_local!(static HAS_PANICKED: Cell<bool> = const { Cell::new(false) });
    static HOOK: Once = Once::new();
    HOOK.call_once(|| {
        let print = panic::take_hook();
        panic::set_hook(Box::new(move |panic| {
            HAS_PANICKED.set(true);
            print(panic);
        }));
    });
    let result = panic::catch_unwind(work).ok();
    if HAS_PANICKED.take() { None } else { result }
}

#[test]
fn panic_of_a_task_is_noticed() {
    let work = || crate::simulation::run(async { tokio::spawn(async { panic!("expected") }).await.is_err() });
    assert_eq!(without_panic(work), None);
}
