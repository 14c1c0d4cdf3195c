//! Servers that require a user or a certificate.

use futures_util::{FutureExt, StreamExt};
use leasehold_core::{ChangeStream, Error, ErrorKind, Key, Result, Store, WatchScope};
use leasehold_etcd::{Etcd, EtcdBuilder};
use leasehold_fault_proxy::ReservedPort;
use leasehold_testkit::etcd::{Cluster, call_json, connect};
use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyPair, date_time_ymd, generate_simple_self_signed};
use tempfile::TempDir;

async fn watch(store: &Store) -> Result<ChangeStream> {
    let scope = WatchScope::Key(Key::new("k").unwrap());
    store.adapter().watch(&scope).await.map(Option::unwrap)
}

async fn open_error(builder: EtcdBuilder) -> Error {
    builder.await.unwrap_err()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn user_with_a_role_can_use_its_prefix() {
    let Some(mut cluster) = Cluster::start(1).await else { return };
    let builder = Etcd::connect(cluster.addresses()).create(true).prefix("app");
    connect(builder.clone()).await;
    let server = cluster.address(0);
    for (path, body) in [
        ("user/add", r#"{"name": "root", "password": "r"}"#),
        ("user/grant", r#"{"user": "root", "role": "root"}"#),
        ("user/add", r#"{"name": "ada", "password": "secret"}"#),
        ("role/add", r#"{"name": "app"}"#),
        // The keys from "app/" to "app0", in base64.
        (
            "role/grant",
            r#"{"name": "app", "perm": {"permType": "READWRITE", "key": "YXBwLw==", "range_end": "YXBwMA=="}}"#,
        ),
        ("user/grant", r#"{"user": "ada", "role": "app"}"#),
        ("user/add", r#"{"name": "bob", "password": "secret"}"#),
        ("role/add", r#"{"name": "one"}"#),
        // Only the key "app/k".
        ("role/grant", r#"{"name": "one", "perm": {"permType": "READ", "key": "YXBwL2s="}}"#),
        ("user/grant", r#"{"user": "bob", "role": "one"}"#),
        ("enable", "{}"),
    ] {
        call_json(server, &format!("auth/{path}"), body);
    }

    let store = Store::new(builder.clone().user("ada", "secret").await.unwrap());
    let version = store.put("k", "1").if_absent().await.unwrap();
    let mut changes = watch(&store).await.unwrap();
    store.put("k", "2").if_match(version).await.unwrap();
    assert!(changes.next().await.is_some());
    let reader = Store::new(builder.clone().user("bob", "secret").create(false).await.unwrap());
    assert_eq!(reader.get("k").await.unwrap().unwrap().text().await.unwrap(), "2");

    // The server forgets all tokens.
    cluster.kill(0);
    cluster.restart(0);
    while changes.next().await.is_some() {}
    connect(builder.clone().user("ada", "secret")).await;
    store.put("k", "3").await.unwrap();
    cluster.kill(0);
    cluster.restart(0);
    connect(builder.clone().user("ada", "secret")).await;
    let mut changes = watch(&store).await.unwrap();
    assert!(changes.next().now_or_never().is_none());

    let without_user = Store::new(builder.clone().await.unwrap()).get("k").await.unwrap_err();
    assert_eq!(without_user.kind(), ErrorKind::PermissionDenied);
    assert!(without_user.message().contains("requires a user"), "{without_user}");
    let wrong_password = open_error(builder.clone().user("ada", "wrong")).await;
    assert_eq!(wrong_password.kind(), ErrorKind::PermissionDenied);
    assert!(!format!("{wrong_password:?}").contains("wrong\""), "{wrong_password:?}");
    let other = Store::new(builder.prefix("other").user("ada", "secret").await.unwrap());
    for error in [
        other.put("k", "1").await.unwrap_err(),
        other.get("k").await.unwrap_err(),
        watch(&other).await.unwrap_err(),
    ] {
        assert_eq!(error.kind(), ErrorKind::PermissionDenied, "{error}");
        assert!(!error.is_indeterminate(), "{error}");
    }
}

/// `openssl req -x509` marks its certificate as that of a CA.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn self_signed_ca_needs_its_host_and_validity() {
    let directory = TempDir::new().unwrap();
    let [certificate_file, key_file] =
        ["crt", "key"].map(|name| format!("{}/{name}", directory.path().display()));
    let key = KeyPair::generate().unwrap();
    std::fs::write(&key_file, key.serialize_pem()).unwrap();
    let install = |host: &str, last_year| {
        let mut parameters = CertificateParams::new([host.to_owned()]).unwrap();
        parameters.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        parameters.not_after = date_time_ymd(last_year, 1, 1);
        let pem = parameters.self_signed(&key).unwrap().pem();
        std::fs::write(&certificate_file, &pem).unwrap();
        pem
    };
    let valid = install("127.0.0.1", 2999);
    let arguments = ["--cert-file", &certificate_file, "--key-file", &key_file];
    let Some(cluster) = Cluster::start_with(1, &arguments).await else { return };
    let builder = Etcd::connect(cluster.addresses()).create(true);
    Store::new(connect(builder.clone().ca(valid)).await).put("k", "1").await.unwrap();
    // The server reads its certificate for each connection.
    for (host, last_year, reason) in
        [("etcd.example", 2999, "not valid for name"), ("127.0.0.1", 2020, "Expired")]
    {
        let error = open_error(builder.clone().ca(install(host, last_year))).await;
        assert!(error.message().contains(reason), "{error}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn client_with_a_certificate_can_connect() {
    let directory = TempDir::new().unwrap();
    let certificate = |name: &str| {
        let certified = generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
        let (certificate, key) = (certified.cert.pem(), certified.signing_key.serialize_pem());
        let paths = [format!("{name}.crt"), format!("{name}.key")].map(|name| directory.path().join(name));
        std::fs::write(&paths[0], &certificate).unwrap();
        std::fs::write(&paths[1], &key).unwrap();
        (certificate, key, paths.map(|path| path.to_str().unwrap().to_owned()))
    };
    let (server, _, server_paths) = certificate("server");
    let (client, client_key, client_paths) = certificate("client");
    let arguments = [
        "--cert-file",
        &server_paths[0],
        "--key-file",
        &server_paths[1],
        "--client-cert-auth",
        "--trusted-ca-file",
        &client_paths[0],
    ];
    let Some(cluster) = Cluster::start_with(1, &arguments).await else { return };
    let builder = Etcd::connect(cluster.addresses()).create(true);
    let valid = builder.clone().ca(&server).client_certificate(&client, &client_key);
    let store = Store::new(connect(valid).await);
    store.put("k", "1").await.unwrap();
    assert_eq!(store.get("k").await.unwrap().unwrap().text().await.unwrap(), "1");

    for invalid in [
        builder.clone(),
        builder.clone().ca(&server),
        builder.clone().ca(&client).client_certificate(&client, &client_key),
        builder.clone().tls(true).client_certificate(&client, &client_key),
    ] {
        let error = open_error(invalid).await;
        println!("{error}");
        assert_eq!(error.kind(), ErrorKind::Unavailable, "{error}");
    }
    let not_pem = open_error(builder.client_certificate("x", "y")).await;
    assert_eq!(not_pem.kind(), ErrorKind::InvalidInput, "{not_pem}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replaced_certificate_files_are_read_again() {
    let directory = TempDir::new().unwrap();
    let path = |name: &str| directory.path().join(name).to_str().unwrap().to_owned();
    // One certificate serves both sides. An editor on Windows saves the copy of the client.
    let replace = || {
        let certified = generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
        for (name, text) in [("crt", certified.cert.pem()), ("key", certified.signing_key.serialize_pem())] {
            std::fs::write(
                path(&format!("client.{name}")),
                format!("\u{feff}{}", text.replace('\n', "\r\n")),
            )
            .unwrap();
            std::fs::write(path(name), text).unwrap();
        }
    };
    replace();
    let (certificate, key) = (path("crt"), path("key"));
    let arguments = [
        "--cert-file",
        &certificate,
        "--key-file",
        &key,
        "--client-cert-auth",
        "--trusted-ca-file",
        &certificate,
    ];
    let Some(mut cluster) = Cluster::start_with(1, &arguments).await else { return };
    let builder = Etcd::connect(cluster.addresses())
        .create(true)
        .ca_file(path("client.crt"))
        .client_certificate_files(path("client.crt"), path("client.key"));
    let store = Store::new(connect(builder.clone()).await);
    cluster.kill(0);
    replace();
    cluster.restart(0);
    connect(builder).await;
    store.put("k", "1").await.unwrap();
}

#[tokio::test]
async fn password_without_tls_is_sent_only_to_this_machine() {
    let error = open_error(Etcd::connect(["192.0.2.1:2379"]).create(true).user("ada", "secret")).await;
    assert_eq!(error.kind(), ErrorKind::InvalidInput);
    assert!(error.message().contains("without encryption"), "{error}");
}

#[tokio::test]
async fn server_that_is_not_there_is_reported_at_once() {
    let ports = [(); 2].map(|()| ReservedPort::new().unwrap());
    let error =
        open_error(Etcd::connect(ports.iter().map(|port| port.address().to_string())).create(true)).await;
    assert_eq!(error.kind(), ErrorKind::Unavailable);
    assert!(error.message().contains("cannot connect"), "{error}");
}
