//! TLS and passwords.

use std::{fs, os::unix::fs::PermissionsExt};

use leasehold_core::{ErrorKind, Store};
use leasehold_postgres::Postgres;
use leasehold_testkit::postgres::Server;
use rcgen::{BasicConstraints, CertificateParams, IsCa, Issuer, KeyPair};

const PASSWORD: &str = "p@ss/w?rd";
const ENCODED: &str = "p%40ss%2Fw%3Frd";

#[tokio::test]
async fn certificate_and_password_are_checked() {
    let files = tempfile::tempdir().unwrap();
    let path = |name: &str| files.path().join(name).to_str().unwrap().to_owned();
    let authority_key = KeyPair::generate().unwrap();
    let mut authority = CertificateParams::new(Vec::new()).unwrap();
    authority.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    fs::write(path("authority"), authority.self_signed(&authority_key).unwrap().pem()).unwrap();
    let key = KeyPair::generate().unwrap();
    let certificate = CertificateParams::new(vec!["localhost".to_owned()]).unwrap();
    let certificate = certificate.signed_by(&key, &Issuer::new(authority, authority_key)).unwrap();
    fs::write(path("password"), PASSWORD).unwrap();

    let Some(server) = Server::start_with_tls(&path("password"), &certificate.pem(), &key.serialize_pem())
    else {
        return;
    };
    server.wait_until_ready().await;
    let open = async |host: &str, parameters: &str| {
        let url = format!("postgres://app:{ENCODED}@{host}:{}/postgres?{parameters}", server.port);
        let opened = Postgres::open(url.replace("AUTHORITY", &path("authority"))).create(true).await;
        if let Err(error) = &opened {
            for text in [error.to_string(), format!("{error:?}")] {
                assert!(!text.contains(PASSWORD) && !text.contains(ENCODED), "{text}");
            }
        }
        opened
    };
    let trusted = "sslrootcert=AUTHORITY&channel_binding=require";
    Store::new(open("localhost", &format!("sslmode=verify-full&{trusted}")).await.unwrap())
        .put("k", "v")
        .await
        .unwrap();
    open("127.0.0.1", &format!("sslmode=verify-ca&{trusted}")).await.unwrap();
    open("127.0.0.1", "sslmode=require&channel_binding=require").await.unwrap();
    open("127.0.0.1", "sslmode=disable").await.unwrap();
    open("127.0.0.1", "").await.unwrap();
    for (host, parameters) in [
        ("127.0.0.1", "sslmode=verify-full&sslrootcert=AUTHORITY"),
        ("localhost", "sslmode=verify-full&sslrootcert=system"),
    ] {
        let error = open(host, parameters).await.unwrap_err();
        assert!(error.to_string().contains("certificate"), "{error}");
    }
    let url = format!("postgres://app:wrong@localhost:{}/postgres", server.port);
    let error = Postgres::open(url).create(true).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::PermissionDenied, "{error}");

    // An editor on Windows saves the files, and then the password changes.
    let save = |name: &str, text: &str| {
        fs::write(path(name), format!("\u{feff}{}", text.replace('\n', "\r\n"))).unwrap();
        fs::set_permissions(path(name), fs::Permissions::from_mode(0o600)).unwrap();
    };
    save("passfile", &format!("*:*:*:app:{PASSWORD}\n"));
    save("saved", &fs::read_to_string(path("authority")).unwrap());
    let parameters =
        format!("sslmode=verify-full&sslrootcert={}&passfile={}", path("saved"), path("passfile"));
    let store = Store::new(
        Postgres::open(format!("postgres://app@localhost:{}/postgres?{parameters}", server.port))
            .create(true)
            .await
            .unwrap(),
    );
    server.execute("ALTER ROLE app PASSWORD 'new'").await;
    server.execute("SELECT pg_terminate_backend(pid, 60000) FROM pg_stat_activity WHERE application_name = 'leasehold'").await;
    assert_eq!(store.head("k").await.unwrap_err().kind(), ErrorKind::PermissionDenied);
    save("passfile", "*:*:*:app:new\n");
    assert!(store.head("k").await.unwrap().is_some());
}
