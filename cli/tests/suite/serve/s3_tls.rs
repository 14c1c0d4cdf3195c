//! Tests of the certificates and key pairs of `serve s3`.

use std::{
    io::{self, Read, Write},
    net::TcpStream,
    sync::Arc,
    time::Duration,
};

use rustls::{
    ClientConfig, ClientConnection, RootCertStore, StreamOwned,
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject},
};

use crate::support::{
    run,
    site::{RELOADED, Site, expect_after},
    wait_for,
};

const SERVE: &str = "serve s3 --store mem: --listen 127.0.0.1:0 --bucket data --cert a.crt --key a.key";

fn site() -> Site {
    let site = Site::new();
    site.create_certificates(".");
    site.create_certificates("next");
    site
}

#[test]
fn server_changes_its_certificate_and_its_key_pairs() {
    let site = site();
    let keys = |secret| format!("[default]\naws_access_key_id = access\naws_secret_access_key = {secret}");
    site.write("keys.ini", &keys("old"));
    site.write("large", &"x".repeat(1 << 20));
    let (server, address) = site.start(&format!("{SERVE} --credentials keys.ini"));
    let servers = [server];
    let client = |ca: &str, secret: &str, arguments: &str| {
        let mut command = site.command(&format!("{arguments} --store s3://data?endpoint=https://{address}"));
        command.env("AWS_CA_BUNDLE", ca).env("AWS_SECRET_ACCESS_KEY", secret);
        run(command.stdin(std::fs::File::open(site.path("large")).unwrap()))
    };
    client("ca.crt", "old", "put k -").expect(0);
    assert!(client("ca.crt", "old", "get k").expect(0).stdout == site.read("large"));

    expect_after(&servers, "keeping the old", || site.write("keys.ini", ""));
    client("ca.crt", "old", "ls").expect(0);
    expect_after(&servers, RELOADED, || site.write("keys.ini", &keys("new")));
    client("ca.crt", "old", "ls").expect_error(4, "signature");

    site.run("cert renew a --directory next --valid-for 20m").expect(0);
    expect_after(&servers, "a.crt expires at", || {
        ["a.crt", "a.key"].iter().for_each(|name| site.write(name, &site.read(&format!("next/{name}"))));
    });
    expect_after(&servers, RELOADED, || servers[0].signal("HUP"));
    client("next/ca.crt", "new", "ls").expect(0);
}

#[test]
fn removed_authority_loses_its_open_connections() {
    let site = site();
    site.write("clients.crt", &site.read("ca.crt"));
    let (server, address) = site.start(&format!("{SERVE} --client-ca clients.crt"));
    let servers = [server];
    let connect = |name: &str| {
        let certificate = |file: &str| CertificateDer::from_pem_file(site.path(file)).unwrap();
        let mut roots = RootCertStore::empty();
        roots.add(certificate("ca.crt")).unwrap();
        let key = PrivateKeyDer::from_pem_file(site.path(&format!("{name}.key"))).unwrap();
        #[expect(deprecated, reason = "the other provider, aws-lc, takes minutes to compile")]
        let config = ClientConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()));
        let config = config.with_safe_default_protocol_versions().unwrap().with_root_certificates(roots);
        let config = config.with_client_auth_cert(vec![certificate(&format!("{name}.crt"))], key).unwrap();
        let stream = TcpStream::connect(&address).unwrap();
        stream.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
        StreamOwned::new(
            ClientConnection::new(config.into(), "127.0.0.1".try_into().unwrap()).unwrap(),
            stream,
        )
    };
    let mut open = connect("app");
    request(&mut open).unwrap();
    request(&mut open).unwrap();
    request(&mut connect("next/app")).unwrap_err();
    wait_for("the refusal is logged", || servers[0].stderr().contains("reason=tls").then_some(()));

    expect_after(&servers, RELOADED, || site.write("clients.crt", &site.read("next/ca.crt")));
    wait_for("the connection is closed", || request(&mut open).err());
    request(&mut connect("app")).unwrap_err();
    request(&mut connect("next/app")).unwrap();
}

/// Sends a request without a signature, and reads its response.
fn request(stream: &mut (impl Read + Write)) -> io::Result<()> {
    stream.write_all(b"GET /data/k HTTP/1.1\r\nhost: localhost\r\n\r\n")?;
    let (mut response, mut byte) = (Vec::new(), [0]);
    while !response.ends_with(b"</Error>") {
        stream.read_exact(&mut byte)?;
        response.extend(byte);
    }
    Ok(())
}
