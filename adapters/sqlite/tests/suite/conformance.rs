//! The suite on a database. Each handle opens it separately.

use leasehold_conformance::{Fixture, Subject, conformance_tests};
use leasehold_core::Store;
use leasehold_sqlite::Sqlite;
use tempfile::TempDir;

fn database() -> Subject {
    Subject::new("database", || async {
        let directory = TempDir::new().expect("a temporary directory can be created");
        let path = directory.path().join("store.db");
        let limited_path = path.clone();
        let open = move || {
            let path = path.clone();
            async move { Ok(Store::new(Sqlite::open(path).create(true).durable(false).await?)) }
        };
        let open_limited = move |bytes| {
            let path = limited_path.clone();
            async move {
                Ok(Store::new(Sqlite::open(path).create(true).durable(false).max_value_bytes(bytes).await?))
            }
        };
        Ok(Fixture::new(open).limited(open_limited).guarded_by(directory))
    })
}

conformance_tests!(sqlite, database());
conformance_tests!(namespace_over_sqlite, database().namespaced("tenant/7").expect("the name is valid"));
