//! Shows transactions on a store without atomic batches: tasks move money between accounts.
//!
//! Start it several times at once, and kill some of the processes. The sum never changes.
//!
//! ```sh
//! cargo run -p leasehold --features atomic --example bank -- ./bank
//! ```

use leasehold::{Result, Store, layers::Atomic};

const ACCOUNTS: [&str; 3] = ["ada", "grace", "linus"];
/// The balance of an account that was never written.
const OPENING_BALANCE: i64 = 100;

#[tokio::main]
async fn main() -> Result<()> {
    let url = std::env::args().nth(1).unwrap_or_else(|| "mem:".to_owned());
    let bank = leasehold::create(&url).await?.layer(Atomic::new());
    for amount in 1..=5 {
        let (.., sum) = tokio::try_join!(
            transfer(&bank, "ada", "grace", amount),
            transfer(&bank, "grace", "linus", 2 * amount),
            sum(&bank),
        )?;
        println!("the accounts have {sum}");
    }
    // Without this, the next process would finish the last transactions.
    bank.flush().await
}

async fn transfer(bank: &Store, from: &str, to: &str, amount: i64) -> Result<()> {
    bank.transaction(|tx| async move {
        for (account, change) in [(from, -amount), (to, amount)] {
            let balance = tx.get_json(account).await?.unwrap_or(OPENING_BALANCE);
            tx.put_json(account, &(balance + change))?;
        }
        Ok(())
    })
    .await
}

/// Returns the sum of the balances that the accounts had at one moment.
async fn sum(bank: &Store) -> Result<i64> {
    bank.transaction(|tx| async move {
        let mut sum = 0;
        for account in ACCOUNTS {
            sum += tx.get_json(account).await?.unwrap_or(OPENING_BALANCE);
        }
        Ok(sum)
    })
    .await
}
