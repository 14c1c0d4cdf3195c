//! The Rust program beside Python in the benchmark.
//!
//! For each number on its standard input, `hold_lock URL NAME` acquires and releases the lock so
//! many times, and then prints a line.

use std::{env, error::Error, io};

use leasehold::coordination::{Locks, Node};

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let [_, url, name] = &env::args().collect::<Vec<_>>()[..] else {
        return Err("usage: hold_lock URL NAME".into());
    };
    let locks = Locks::connect(leasehold::open(url).await?, Node::new("rust")?).await?;
    for count in io::stdin().lines() {
        for _ in 0..count?.parse::<u32>()? {
            locks.exclusive(name).await?.release().await?;
        }
        println!("done");
    }
    Ok(locks.close().await?)
}
