//! Shows a service that maintains and checks its own store on a timer.
//!
//! ```sh
//! cargo run -p leasehold --features maintenance --example maintenance
//! ```

use std::{error::Error, fs, time::Duration};

use leasehold::{
    Stack,
    maintenance::{Work, check, maintain},
};

/// A real service waits an hour, and never stops.
const INTERVAL: Duration = Duration::from_millis(100);
const ROUNDS: usize = 2;

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let directory = tempfile::tempdir()?;
    let file = directory.path().join("stack.toml");
    fs::write(&file, r#"store = { hot = "fast", cold = "archive", min-idle = "0s", min-bytes = "1KiB" }"#)?;
    let stack = Stack::load(file)?;

    let store = stack.create().await?.store;
    store.put("reports/2026", "42 orders\n".repeat(1000)).await?;

    // Each instance of the service can have this task. A lease lets one at a time do the work.
    let task = tokio::spawn(async move {
        let mut timer = tokio::time::interval(INTERVAL);
        for _ in 0..ROUNDS {
            timer.tick().await;
            if let Err(error) = maintain_and_check(&stack).await {
                eprintln!("the next round tries again: {error}");
            }
        }
    });
    Ok(task.await?)
}

async fn maintain_and_check(stack: &Stack) -> leasehold::Result<()> {
    for part in maintain(stack).await?.parts {
        if let Ok(Work::Tiered(run)) = &part.result {
            println!("values moved to the cold store: {}", run.stats.moved);
        }
        for problem in part.problems() {
            eprintln!("{}: {problem}", part.task.name());
        }
    }
    let report = check(stack).await?;
    for finding in report.findings() {
        eprintln!("{finding}");
    }
    println!("health: {}", report.health().name());
    Ok(())
}
