//! A program with few file descriptors. It has a process of its own, whose limit it lowers.

#![cfg(unix)]

use futures_util::future::join_all;
use leasehold_core::Store;
use leasehold_fs::Fs;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

#[tokio::test(flavor = "multi_thread")]
async fn busy_stores_stay_within_the_limit_of_the_process() {
    for (count, limit) in [(2, 256), (16, 1024)] {
        setrlimit(Resource::Nofile, Rlimit { current: Some(limit), ..getrlimit(Resource::Nofile) }).unwrap();
        let directory = tempfile::tempdir().unwrap();
        let open = async |number: u32| {
            Store::new(Fs::open(directory.path().join(number.to_string())).create(true).await.unwrap())
        };
        let stores = join_all((0..count).map(open)).await;
        let work = async |store: &Store| {
            let key = async |number: u32| {
                for key in [format!("{number}/value"), format!("_locks/{number}")]
                    .map(|key| leasehold_core::Key::new(key).unwrap())
                {
                    store.put(&key, "1").await.unwrap();
                    store.increment(&key, 1).await.unwrap();
                    store.get(&key).await.unwrap().unwrap();
                    store.delete(&key).await.unwrap();
                }
            };
            let batch = async |_| {
                let results =
                    store.put_many((0..300).map(|number| (format!("batch/{number}/key"), "v"))).await;
                results.into_iter().for_each(|result| drop(result.unwrap()));
            };
            tokio::join!(join_all((0..200).map(key)), join_all((0..3).map(batch)));
        };
        join_all(stores.iter().map(work)).await;
    }
}
