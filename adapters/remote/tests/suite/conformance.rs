//! The suite over the network. Each handle has its own connection.

use leasehold_conformance::{Effort, Fixture, Options, Subject, conformance_tests};
use leasehold_core::{Result, Store};
use leasehold_fs::Fs;
use leasehold_memory::Memory;
use leasehold_remote::{Remote, StoreServer};
use tempfile::TempDir;

async fn connect(address: String) -> Result<Store> {
    Ok(Store::new(Remote::connect([address]).await?))
}

fn memory() -> Subject {
    Subject::new("memory over the network", || async {
        let server = StoreServer::new(Store::new(Memory::new())).anonymous().bind("127.0.0.1:0").await?;
        let address = server.address().to_string();
        Ok(Fixture::new(move || connect(address.clone())).guarded_by(server))
    })
}

fn directory() -> Subject {
    Subject::new("directory over the network", || async {
        let directory = TempDir::new().expect("a temporary directory can be created");
        let store = Store::new(Fs::open(directory.path()).create(true).durable(false).await?);
        let server = StoreServer::new(store).anonymous().bind("127.0.0.1:0").await?;
        let address = server.address().to_string();
        Ok(Fixture::new(move || connect(address.clone())).guarded_by((server, directory)))
    })
}

conformance_tests!(remote_memory, memory());
conformance_tests!(
    #[ignore = "slow"]
    remote_directory,
    directory(),
    Options::default().effort(Effort::Light)
);
