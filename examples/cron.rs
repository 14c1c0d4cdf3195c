//! Shows a periodic job that runs on only one of several machines each time.
//!
//! The machines elect a leader, and the leader runs the job. Each run has a number in the store, so
//! no run starts twice, even if the leader changes.
//!
//! ```sh
//! cargo run -p leasehold --example cron    # three machines in one process
//! # On each machine, with its own name:
//! cargo run -p leasehold --example cron --features s3 -- s3://my-bucket/jobs node-1
//! ```

use std::time::Duration;

use leasehold::{
    Change, ErrorKind, Result, Store,
    coordination::{Elections, Leadership, Node, Ttl},
};

/// The time between two runs of the job.
const PERIOD: Duration = Duration::from_millis(200);

/// The total number of runs, after which the example ends.
const RUNS: u64 = 5;

#[tokio::main]
async fn main() -> Result<()> {
    let mut arguments = std::env::args().skip(1);
    if let (Some(url), Some(name)) = (arguments.next(), arguments.next()) {
        return machine(leasehold::open(&url).await?, name).await;
    }
    let store = leasehold::open("mem:").await?;
    let machines =
        ["node-1", "node-2", "node-3"].map(|name| tokio::spawn(machine(store.clone(), name.into())));
    for machine in machines {
        machine.await.expect("no machine panics")?;
    }
    let runs = store.list("runs/").await?.len() as u64;
    assert_eq!(runs, RUNS, "every run has taken place");
    println!("{runs} runs, each on one machine");
    Ok(())
}

/// Runs one machine: it takes part in the election and runs the job while it is the leader.
async fn machine(store: Store, name: String) -> Result<()> {
    let elections = Elections::connect(store.clone(), Node::new(&name)?).await?;
    loop {
        let ttl = Ttl::new(Duration::from_secs(2))?;
        let leadership = elections.campaign("cron").ttl(ttl).await?;
        let led = async {
            let finished = lead(&store, &name, &leadership).await?;
            leadership.resign().await.map(|()| finished)
        };
        match led.await {
            // Another machine is the leader now and continues.
            Err(error) if error.kind() == ErrorKind::Fenced => println!("{name}: lost the leadership"),
            Err(error) => return Err(error),
            Ok(finished) => {
                if finished {
                    return Ok(());
                }
                // Let another machine win the next election, so that the example shows a change of
                // leader.
                tokio::time::sleep(PERIOD).await;
            }
        }
    }
}

/// Runs the job up to two times. Returns `true` after the last run of all.
async fn lead(store: &Store, name: &str, leadership: &Leadership) -> Result<bool> {
    let schedule = leadership.fenced(store.clone());
    for _ in 0..2 {
        // `schedule` rejects this write if the machine was paused and is no longer the leader. So
        // only one machine gets each number.
        let next = |last: Option<u64>| Change::Put(last.unwrap_or(0).saturating_add(1));
        let run = schedule.update_json("schedule", next).await?.unwrap_or_default();
        if run > RUNS {
            return Ok(true);
        }
        println!("{name}: run {run} in term {}", leadership.term());
        store.put(format!("runs/{run}"), name.to_owned()).if_absent().await?;
        tokio::time::sleep(PERIOD).await;
    }
    Ok(false)
}
