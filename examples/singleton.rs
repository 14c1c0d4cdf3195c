//! Shows work that only one process does at a time, protected by a lease.
//!
//! A process can be paused for longer than its lease lasts. The store then rejects its writes,
//! because another process may have taken over.
//!
//! Create the store once. Then run it in several terminals, with a different name in each:
//!
//! ```sh
//! leasehold init /tmp/cluster
//! cargo run -p leasehold --example singleton -- /tmp/cluster node-1
//! ```

use std::time::Duration;

use leasehold::{
    ErrorKind, Result,
    coordination::{Leases, Node, Ttl},
};

#[tokio::main]
async fn main() -> Result<()> {
    let mut arguments = std::env::args().skip(1);
    let path = arguments.next().unwrap_or_else(|| "cluster".to_owned());
    let name = arguments.next().unwrap_or_else(|| format!("process-{}", std::process::id()));

    let store = leasehold::open(&path).await?;
    let leases = Leases::connect(store.clone(), Node::new(&name)?).await?;
    let ttl = Ttl::new(Duration::from_secs(5))?;
    let Some(lease) = leases.acquire("report").ttl(ttl).within(Duration::from_secs(60)).await? else {
        println!("{name}: another process has held the lease for a minute");
        return Ok(());
    };
    println!("{name}: acquired the lease with fencing token {}", lease.token());

    // Writes through `reports` fail as soon as another process has acquired the lease and written
    // here.
    let reports = lease.fenced(store.namespace("reports")?);
    for step in 1..=3 {
        match reports.put(format!("step-{step}"), format!("by {name}")).await {
            Ok(()) => println!("{name}: step {step} is written"),
            Err(error) if error.kind() == ErrorKind::Fenced => {
                println!("{name}: lost the lease: {error}");
                return Ok(());
            }
            Err(error) => return Err(error),
        }
    }
    lease.release().await
}
