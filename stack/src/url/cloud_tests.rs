//! The URLs of Google Cloud Storage and Azure, with and without their features.

use leasehold_core::ErrorKind;

use crate::open;

#[cfg(not(any(feature = "gcs-base", feature = "azure-base")))]
#[tokio::test]
async fn open_without_cargo_feature_names_the_feature() {
    for (url, feature) in [("gs://photos", "gcs"), ("az://photos?account=acme", "azure")] {
        let error = open(url).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::InvalidInput);
        assert!(error.to_string().contains(&format!("the feature \"{feature}\"")), "{error}");
    }
}

#[cfg(all(feature = "gcs-base", feature = "azure-base"))]
#[tokio::test]
async fn open_gcs_or_azure_sends_no_request() {
    use leasehold_core::Capability::{ConditionalPut, Durable, UniqueVersions};
    install_tls_provider();
    for url in [
        "gs://photos?endpoint=http://127.0.0.1:1&anonymous=true",
        "gs://photos/2026/?anonymous=true",
        "az://photos?account=acme&anonymous=true",
        "az://photos/2026?account=devstoreaccount1&endpoint=http://127.0.0.1:1/devstoreaccount1&anonymous=true",
    ] {
        let store = open(url).await.unwrap_or_else(|error| panic!("{url}: {error}"));
        for capability in [ConditionalPut, UniqueVersions, Durable] {
            assert!(store.capabilities().supports(capability), "{url}: {capability:?}");
        }
    }
}

#[cfg(all(feature = "gcs-base", feature = "azure-base"))]
#[tokio::test]
async fn open_invalid_gcs_or_azure_url_fails_without_secrets() {
    install_tls_provider();
    for (url, reason) in [
        ("gs://", "needs the name of a bucket"),
        ("gs://Photos", "\"Photos\" is no bucket"),
        ("gs://id:hush@photos", "must not contain credentials"),
        (
            "gs://photos?service_account_key=hush",
            "\"service_account_key\" is not a parameter of a bucket on Google Cloud Storage; use one of: endpoint, anonymous",
        ),
        ("gs://photos?endpoint=http://id:hush@host", "holds credentials"),
        ("gs://photos?endpoint=hush", "neither http nor https"),
        ("gs://photos?anonymous=hush", "anonymous must be true or false"),
        ("gs://photos/a/../b?anonymous=true", "is not a name"),
        ("az://", "needs the name of a container"),
        ("az://a?account=acme", "\"a\" is no container"),
        ("az://photos@hush.dfs.core.windows.net/x", "must not contain credentials"),
        (
            "az://photos?access_key=hush",
            "\"access_key\" is not a parameter of a container on Azure; use one of: account, endpoint, anonymous",
        ),
        ("az://photos?account=hush.example.com/", "3 to 24 lower-case letters and digits"),
        ("az://photos?account=acme&endpoint=https://host/?sig=hush", "has a query"),
    ] {
        let error = open(url).await.unwrap_err();
        let text = format!("{error} {error:?}");
        assert_eq!(error.kind(), ErrorKind::InvalidInput, "{url}: {text}");
        assert!(text.contains(reason) && !text.contains("hush"), "{url}: {text}");
    }
}

#[cfg(all(feature = "gcs-base", feature = "azure-base"))]
fn install_tls_provider() {
    #[expect(deprecated, reason = "the other provider, aws-lc, takes minutes to compile")]
    let _ = rustls::crypto::ring::default_provider().install_default();
}
