//! The feature `s3-base` beside the TLS provider of `object_store`.

use leasehold::{ErrorKind, s3::S3};

// The provider is a global setting, so this program has one test.
#[tokio::test]
async fn s3_base_leaves_the_provider_to_the_program() {
    let bucket = |endpoint| S3::bucket("bucket").region("us-east-1").endpoint(endpoint).anonymous();
    bucket("http://127.0.0.1:1").await.unwrap();
    let error = bucket("https://127.0.0.1:1").await.unwrap_err();
    assert!(error.kind() == ErrorKind::InvalidInput && error.message().contains("provider"), "{error}");

    // This installs the only provider that is compiled. With `ring` beside it, it would panic.
    #[expect(deprecated, reason = "programs still call it")]
    let _ = rustls::ClientConfig::builder();
    bucket("https://127.0.0.1:1").await.unwrap();
}
