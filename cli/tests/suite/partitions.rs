//! The command `partitions`, also while it is killed and other processes write.

mod members;

use std::{fs, path::PathBuf, process::Stdio, time::Duration};

use leasehold::{
    DeleteOptions, Key, Stack, Store,
    layers::Partitioned,
    safety::{Evidence, Gate, GateOptions},
};
use tempfile::TempDir;

use crate::support::{leasehold, run, workspace::Workspace};

const KEYS: usize = 60;

const INCREMENTS: usize = 10;

/// The number of times that a move is killed.
const KILLS: u64 = 15;

/// Writes a stack file with two stores.
fn stack_file(directory: &TempDir) -> (PathBuf, [String; 2]) {
    let urls = ["1", "2"].map(|name| format!("fs:{}?durable=false", directory.path().join(name).display()));
    let file = directory.path().join("stack.toml");
    fs::write(&file, format!("store = {{ partitions = {urls:?} }}")).unwrap();
    for url in &urls {
        run(&mut leasehold(["init", url])).expect(0);
    }
    (file, urls)
}

#[test]
fn accepted_table_warns_of_missing_writes() {
    let directory = tempfile::tempdir().unwrap();
    let (file, _) = stack_file(&directory);
    let command = ["partitions", "move", file.to_str().unwrap(), "--accept-table", "--quiet"];
    let warning = run(&mut leasehold(command)).expect(0).stderr;
    assert!(warning.contains("lack all writes since its backup"), "{warning}");
    let allocate = ["--store", file.to_str().unwrap(), "ids", "allocate", "orders", "1", "--json"];
    assert!(run(&mut leasehold(allocate)).expect(0).json()["start"].as_u64().unwrap() >= 1_000_000_000);
}

#[test]
fn status_and_plan_print_partitions() {
    let directory = tempfile::tempdir().unwrap();
    let (file, [first, _]) = stack_file(&directory);
    let file = file.to_str().unwrap();
    run(&mut leasehold(["--store", &first, "put", "a", "1"])).expect(0);
    // The first store had a key, so it has all partitions.
    let status = run(&mut leasehold(["partitions", "status", file, "--json"])).expect(0).json();
    assert_eq!((&status["last"], &status["store"]), (&16_383.into(), &1.into()));
    let plan = run(&mut leasehold(["partitions", "plan", file])).expect(0).stdout;
    assert!(plan.starts_with("move 0-8191 from fs:") && plan.contains("to store 2, fs:"), "{plan}");
    let command = ["partitions", "move", file, "--partitions", "0-16383", "--to", "2", "--dry-run"];
    let plan = run(&mut leasehold(command)).expect(0).stdout;
    assert_eq!(plan, "would move 1 value\nwould delete 1 value from former stores\n");
    run(&mut leasehold(["partitions", "kept", file, "--get", "1"])).expect_error(1, "no value in the trash");
    let move_to =
        |to: &str| run(&mut leasehold(["partitions", "move", file, "--partitions", "0-9", "--to", to]));
    move_to("0").expect(2);
    move_to("3").expect_error(2, "there are 2 stores");
    run(&mut leasehold(["partitions", "status", &first]))
        .expect_error(2, "does not have one partitioned store");
}

#[tokio::test]
async fn kept_value_is_printed_through_the_layers() {
    let workspace = Workspace::new(
        r#"printf 'store = { partitions = ["fs:1"] }\nlayer = [{ verify = {} }]' > stack.toml; $LH init; $LH put a precious"#,
    );
    // A move deletes through this gate.
    let stack = Stack::from_url(workspace.path("1").to_str().unwrap()).unwrap();
    let store = stack.open_as_member().await.unwrap().store;
    let gate = Gate::open(&store, &store, "partitions", GateOptions::default()).await.unwrap();
    gate.delete(&Key::new("a").unwrap(), DeleteOptions::default(), Evidence::Unproven).await.unwrap();
    let kept = workspace.run("$LH partitions kept --json").expect(0).json();
    let printed = workspace.run(&format!("$LH partitions kept --get {}", kept["id"])).expect(0);
    assert_eq!(printed.stdout, "precious");
}

#[tokio::test]
async fn killed_moves_lose_no_value_while_others_write() {
    let directory = tempfile::tempdir().unwrap();
    let (file, urls) = stack_file(&directory);
    let mut stores = Vec::new();
    for url in &urls {
        stores.push(leasehold::open(url).await.unwrap());
    }
    let [first, second] = <[_; 2]>::try_from(stores).unwrap();
    // With a short lease, a move is short, too.
    let partitioned = Partitioned::new(first).store(second).table_lease(Duration::from_millis(100));
    let partitioned = partitioned.open().await.unwrap();
    let store = partitioned.store();
    for index in 0..KEYS {
        store.put(format!("key/{index}"), "0").await.unwrap();
    }
    let writer = tokio::spawn(increment_all(store.clone()));
    for round in 0..KILLS {
        let to = (round % 2 + 1).to_string();
        let range = format!("{}-{}", round * 1_000, round * 1_000 + 999);
        let start = |_| {
            let mut command = leasehold(["partitions", "move"]);
            command.arg(&file).args(["--partitions", &range, "--to", &to]);
            command.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap()
        };
        let mut movers = [(); 2].map(start);
        // The processes are killed at another moment in each round.
        tokio::time::sleep(Duration::from_millis(round * 50)).await;
        for mover in &mut movers {
            mover.kill().unwrap();
            mover.wait().unwrap();
        }
    }
    // Until a killed move is continued, its partitions accept no writes.
    let continued = tokio::task::spawn_blocking(move || run(leasehold(["partitions", "move"]).arg(&file)));
    continued.await.unwrap().expect(0);
    let unknown = writer.await.unwrap();
    let mut sum = 0;
    for index in 0..KEYS {
        let value = store.get(format!("key/{index}")).await.unwrap().unwrap().text().await.unwrap();
        sum += value.trim().parse::<usize>().unwrap();
    }
    let known = KEYS * INCREMENTS - unknown;
    assert!((known..=known + unknown).contains(&sum), "{sum}, {unknown} unknown");
    assert_eq!(store.list("key/").await.unwrap().len(), KEYS);
}

/// Increments all keys. Returns the number of increments with an unknown outcome.
async fn increment_all(store: Store) -> usize {
    let mut unknown = 0;
    for index in 0..KEYS * INCREMENTS {
        let key = format!("key/{}", index % KEYS);
        loop {
            match store.increment(&key, 1).await {
                Ok(_) => break,
                Err(error) if error.is_indeterminate() => {
                    unknown += 1;
                    break;
                }
                Err(error) => assert!(error.is_retryable(), "{error}"),
            }
        }
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    unknown
}
