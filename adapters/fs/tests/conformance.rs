//! The suite on a directory. Each handle opens the directory separately.

use leasehold_conformance::{Fixture, Subject, conformance_tests};
use leasehold_core::Store;
use leasehold_fs::Fs;
use tempfile::TempDir;

fn directory() -> Subject {
    Subject::new("directory", || async {
        let directory = TempDir::new().expect("a temporary directory can be created");
        let (path, limited_path) = (directory.path().to_owned(), directory.path().to_owned());
        let open = move || {
            let path = path.clone();
            async move { Ok(Store::new(Fs::open(path).create(true).durable(false).await?)) }
        };
        let open_limited = move |bytes| {
            let path = limited_path.clone();
            async move { Ok(Store::new(Fs::open(path).create(true).durable(false).max_value_bytes(bytes).await?)) }
        };
        Ok(Fixture::new(open).limited(open_limited).guarded_by(directory))
    })
}

fn namespace() -> Subject {
    directory().namespaced("tenant/7").expect("the namespace is a valid key")
}

conformance_tests!(fs, directory());
conformance_tests!(namespace_over_fs, namespace());
