//! Opening stores by URL, and the errors for invalid URLs.

use std::{fs::File, os::fd::AsFd, path::Path};

use leasehold::{Capability, ErrorKind};

#[tokio::test]
async fn open_path_or_fs_url_opens_same_directory() {
    let root = tempfile::tempdir().unwrap();
    let path = root.path().to_str().unwrap();
    leasehold::create(path).await.unwrap().put("k", "v").await.unwrap();
    for url in [format!("fs:{path}"), format!("fs://{path}"), format!("fs:{path}?durable=false")] {
        let store = leasehold::open(&url).await.unwrap();
        assert_eq!(store.get("k").await.unwrap().unwrap().text().await.unwrap(), "v", "{url}");
    }
}

/// Returns `false` for a file system in memory. A store on it does not claim to be durable.
fn is_on_disk(path: &Path) -> bool {
    !leasehold_core::is_memory_filesystem(File::open(path).expect("the directory exists").as_fd())
}

#[tokio::test]
async fn open_directory_is_durable_by_default() {
    let root = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let path = root.path().to_str().unwrap();
    let is_on_disk = is_on_disk(root.path());
    for (url, durable) in [
        (path.to_owned(), true),
        (format!("fs:{path}"), true),
        (format!("fs:{path}?durable=true"), true),
        (format!("fs:{path}?durable=false"), false),
        ("mem:".to_owned(), false),
    ] {
        let store = leasehold::create(&url).await.unwrap();
        assert_eq!(store.capabilities().supports(Capability::Durable), durable && is_on_disk, "{url}");
    }
}

#[tokio::test]
async fn open_invalid_url_fails_with_reason() {
    for (url, reason) in [
        ("redis://host/x", "\"redis:\" is not a known kind of store"),
        ("http://127.0.0.1:9000/photos", "s3://BUCKET?endpoint="),
        ("mem:cache", "has no name"),
        ("fs:", "needs the path of a directory"),
        ("", "needs the path of a directory"),
        ("fs:/tmp?fsync=no", "\"fsync\" is not a parameter of a directory; use one of: durable"),
        ("fs:/tmp?durable=maybe", "must be true or false"),
        ("fs:/tmp?single_host=maybe", "single_host must be true or false"),
        ("/no/such/parent/at/all", "parent directory does not exist"),
    ] {
        let error = leasehold::create(url).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::InvalidInput, "{url}: {error}");
        assert!(error.to_string().contains(reason), "{url}: {error}");
    }
}

#[cfg(feature = "sqlite")]
#[tokio::test]
async fn open_database_by_url() {
    let root = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let path = root.path().join("app.db");
    let path = path.to_str().unwrap();
    let missing = leasehold::open_existing(&format!("sqlite:{path}")).await.unwrap_err();
    assert_eq!(missing.kind(), ErrorKind::StoreNotFound, "{missing}");
    leasehold::create(&format!("sqlite:{path}")).await.unwrap().put("k", "v").await.unwrap();
    for (url, durable) in
        [(format!("sqlite:{path}"), true), (format!("sqlite://{path}?durable=false"), false)]
    {
        let store = leasehold::open_existing(&url).await.unwrap();
        assert_eq!(store.get("k").await.unwrap().unwrap().text().await.unwrap(), "v", "{url}");
        let is_durable = durable && is_on_disk(root.path());
        assert_eq!(store.capabilities().supports(Capability::Durable), is_durable, "{url}");
    }
    for (url, reason) in [
        ("sqlite:", "needs the path of a file"),
        ("sqlite:app.db?mode=ro", "\"mode\" is not a parameter of an SQLite database; use one of: durable"),
    ] {
        let error = leasehold::open(url).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::InvalidInput, "{url}: {error}");
        assert!(error.to_string().contains(reason), "{url}: {error}");
    }
}

#[cfg(all(feature = "s3", feature = "r2"))]
#[tokio::test]
async fn open_invalid_s3_or_r2_url_fails_without_secrets() {
    for (url, reason) in [
        ("s3://", "needs the name of a bucket"),
        ("s3://a/b?endpoint=http://127.0.0.1:1&region=r", "\"a\" is no bucket"),
        (
            "s3://photos?secret_key=hush",
            "\"secret_key\" is not a parameter of a bucket on S3; use one of: endpoint, region",
        ),
        ("s3://id:hush@photos", "must not contain credentials"),
        ("s3://photos?endpoint=http://id:hush@host&region=r", "holds credentials"),
        ("s3://photos?path_style=hush", "path_style must be true or false"),
        ("s3://photos?region=r&region=hush", "set twice"),
        ("r2://account", "needs an account and the name"),
        ("r2://account/photos", "32 hexadecimal digits"),
        ("r2://id:hush@account/photos", "must not contain credentials"),
        ("r2://0123456789abcdef0123456789abcdef/photos?jurisdiction=hush", "eu or fedramp"),
    ] {
        let error = leasehold::open(url).await.unwrap_err();
        let text = format!("{error} {error:?}");
        assert_eq!(error.kind(), ErrorKind::InvalidInput, "{url}: {text}");
        assert!(text.contains(reason) && !text.contains("hush"), "{url}: {text}");
    }
}

#[tokio::test]
async fn namespace_of_a_bucket_is_shown_before_the_parameters() {
    let url = "s3://photos/2026?endpoint=http://127.0.0.1:1";
    let store = leasehold::open(&format!("{url}&region=r&anonymous=true")).await.unwrap();
    assert_eq!(store.to_string(), url);
}
