//! Shows a periodic job that runs on only one of several machines each time.
//!
//! Each machine looks often whether the job is due. A cron line with
//! `leasehold lock --once-per 1s report` would share the job with them.
//!
//! ```sh
//! cargo run -p leasehold --example cron    # three machines in one process
//! # On each machine, with its own name:
//! cargo run -p leasehold --example cron --features s3 -- s3://my-bucket/jobs node-1
//! ```

use std::time::Duration;

use leasehold::{
    Result, Store,
    coordination::{Locks, Node},
};

/// The time between two runs of the job.
const PERIOD: Duration = Duration::from_secs(1);

/// The total number of runs, after which the example ends.
const RUNS: usize = 3;

#[tokio::main]
async fn main() -> Result<()> {
    let mut arguments = std::env::args().skip(1);
    if let (Some(url), Some(name)) = (arguments.next(), arguments.next()) {
        return machine(&leasehold::open(&url).await?, &name).await;
    }
    let store = leasehold::open("mem:").await?;
    tokio::try_join!(machine(&store, "node-1"), machine(&store, "node-2"), machine(&store, "node-3"))?;
    println!("{} runs, each on one machine", store.list("reports/").await?.len());
    Ok(())
}

async fn machine(store: &Store, name: &str) -> Result<()> {
    let locks = Locks::connect(store.clone(), Node::new(name)?).await?;
    loop {
        let mut lock = locks.exclusive("report").await?;
        let runs = store.list("reports/").await?.len();
        if runs == RUNS {
            return locks.close().await;
        }
        // The fenced store rejects this write if the machine was paused, and has lost the lock.
        let reports = lock.fenced(store.namespace("reports")?)?;
        let report = async { reports.put(runs.to_string(), name.to_owned()).await };
        if lock.once_per(PERIOD, report).await?.is_some() {
            println!("{name} has written report {runs}");
        }
        lock.release().await?;
        tokio::time::sleep(PERIOD / 10).await;
    }
}
