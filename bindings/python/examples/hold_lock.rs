//! The Rust program beside Python, in the tests and in the benchmark.
//!
//! `hold_lock URL NAME` runs the commands on its standard input, and responds to each with one
//! line:
//!
//! - `try` acquires the lock if it is free, and prints `true` or `false`.
//! - `release` releases it.
//! - A number acquires and releases it so many times.

use std::{env, error::Error, io};

use leasehold::coordination::{Locks, Node};

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let [_, url, name] = &env::args().collect::<Vec<_>>()[..] else {
        return Err("usage: hold_lock URL NAME".into());
    };
    let locks = Locks::connect(leasehold::open(url).await?, Node::new("rust")?).await?;
    let mut held = None;
    for line in io::stdin().lines() {
        match line?.as_str() {
            "try" => held = locks.exclusive(name).try_now().await?,
            "release" => held.take().ok_or("the lock is not held")?.release().await?,
            count => {
                for _ in 0..count.parse::<u32>()? {
                    locks.exclusive(name).await?.release().await?;
                }
            }
        }
        println!("{}", held.is_some());
    }
    Ok(locks.close().await?)
}
