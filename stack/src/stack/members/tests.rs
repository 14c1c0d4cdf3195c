//! Compares the capabilities that are assumed of an absent store with those of each adapter.

use leasehold_testkit::{etcd::Cluster, postgres::Server};

use super::*;

#[tokio::test]
async fn expected_capabilities_are_those_of_each_adapter() {
    let (directory, etcd) = (tempfile::tempdir().unwrap(), Cluster::start(1).await);
    let path = directory.path().display();
    let mut urls = vec![
        format!("fs:{path}/a"),
        format!("fs:{path}/b?durable=false"),
        format!("sqlite:{path}/c.db"),
        format!("sqlite:{path}/d.db?durable=false"),
    ];
    urls.extend(etcd.iter().map(|cluster| format!("etcd://{}", cluster.address(0))));
    urls.extend(Server::shared().map(|server| server.url("expected")));
    // Opening a bucket sends no request.
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    urls.push(format!(
        "s3://bucket?region=auto&anonymous=true&endpoint=http://{}",
        silent.local_addr().unwrap()
    ));
    for url in urls {
        let if_missing = if url.starts_with("s3:") { IfMissing::Fail } else { IfMissing::Create };
        let store = Stack::from_url(&url).unwrap().open_url(if_missing).await.unwrap();
        // Notifications depend on the machine, and callers work without them.
        let offered = store.capabilities().without(Capability::Watch);
        let offered = match StoreUrl(&url).scheme() {
            // The server of the tests does not sync its files.
            Some("postgres") => offered.with(Capability::Durable),
            // The keys that a bucket accepts depend on its service.
            Some("s3") => offered.without(Capability::AllKeys),
            _ => offered,
        };
        let expected = expected_capabilities(&Registry::new(), StoreUrl(&url));
        assert_eq!(Vec::from_iter(expected.iter()), Vec::from_iter(offered.iter()), "{url}");
        assert_eq!(expected.has_single_puts(), offered.has_single_puts(), "{url}");
    }
}
