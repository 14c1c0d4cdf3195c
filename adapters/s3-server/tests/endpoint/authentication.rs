//! Signatures, presigned URLs and session tokens.

use std::time::{Duration, SystemTime};

use aws_sdk_s3::{
    Client, config::Credentials as AwsCredentials, error::ProvideErrorMetadata as _,
    presigning::PresigningConfig, primitives::ByteStream,
};
use aws_sigv4::http_request::SignableBody;
use base64::{Engine as _, engine::general_purpose::STANDARD};
use hmac::{Hmac, KeyInit, Mac};
use leasehold_core::{Clock, Store, SystemClock};
use leasehold_memory::Memory;
use leasehold_s3_server::{Credentials, S3Server, ServerHandle};
use sha1::Sha1;

use crate::{
    raw_http::{Connection, Request, Response, send},
    support::{ACCESS_KEY, BUCKET, SECRET_KEY, TestServer, assert_error, client, config},
};

const HOUR: i64 = 3_600;

#[tokio::test]
async fn request_wrong_credentials_is_rejected() {
    let server = TestServer::new().await;
    let url = server.handle.url();
    assert_error(client(&url, ACCESS_KEY, "wrong").list_buckets().send().await, 403, "SignatureDoesNotMatch");
    assert_error(client(&url, "nobody", SECRET_KEY).list_buckets().send().await, 403, "InvalidAccessKeyId");
    let mut connection = Connection::open(&server.handle).await;
    connection.send("GET / HTTP/1.1\r\nhost: x\r\n\r\n", "").await.assert_error(403, "AccessDenied");
}

#[tokio::test]
async fn request_wrong_clock_is_rejected() {
    let server = TestServer::new().await;
    for clock_offset in [-HOUR, HOUR, -16 * 60, 16 * 60] {
        let request = Request { clock_offset, ..Request::default() };
        send(&server.handle, request, "").await.assert_error(403, "RequestTimeTooSkewed");
    }
    for clock_offset in [-14 * 60, 14 * 60] {
        assert_eq!(
            send(&server.handle, Request { clock_offset, ..Request::default() }, "").await.status,
            200
        );
    }
}

#[tokio::test]
async fn unsigned_amz_header_is_rejected() {
    let server = TestServer::new().await;
    let put = |unsigned_headers| Request {
        method: "PUT",
        path: "/bucket/k",
        headers: &[("content-length", "1")],
        unsigned_headers,
        payload: SignableBody::UnsignedPayload,
        ..Request::default()
    };
    let response = send(&server.handle, put(&[("x-amz-meta-added", "by an attacker")]), "x").await;
    response.assert_error(403, "AccessDenied");
    assert_eq!(server.get("k").await, None);
    assert_eq!(send(&server.handle, put(&[("x-other", "harmless")]), "x").await.status, 200);
}

#[tokio::test]
async fn presigned_url_works_until_it_expires() {
    let server = TestServer::new().await;
    server.put("k", "content").await;
    let presign = |age: Duration, seconds: u64| {
        let time = SystemClock.wall() - age;
        let config =
            PresigningConfig::builder().start_time(time).expires_in(Duration::from_secs(seconds)).build();
        server.client.get_object().bucket(BUCKET).key("k").presigned(config.unwrap())
    };
    let head = |uri: &str| {
        let path = uri.split_once(&server.handle.address().to_string()).unwrap().1;
        format!("GET {path} HTTP/1.1\r\nhost: {}\r\n\r\n", server.handle.address())
    };
    let valid = presign(Duration::ZERO, 60).await.unwrap();
    let response = Connection::open(&server.handle).await.send(&head(valid.uri()), "").await;
    assert_eq!((response.status, response.body.as_str()), (200, "content"));
    // Created an hour ago and valid for two hours.
    let old = presign(Duration::from_secs(3_600), 7_200).await.unwrap();
    assert_eq!(Connection::open(&server.handle).await.send(&head(old.uri()), "").await.status, 200);
    let expired = presign(Duration::from_secs(3_600), 60).await.unwrap();
    Connection::open(&server.handle)
        .await
        .send(&head(expired.uri()), "")
        .await
        .assert_error(403, "AccessDenied");
    let other = valid.uri().replace("/bucket/k?", "/bucket/other?");
    Connection::open(&server.handle)
        .await
        .send(&head(&other), "")
        .await
        .assert_error(403, "SignatureDoesNotMatch");
    let longer = valid.uri().replace("X-Amz-Expires=60", "X-Amz-Expires=600");
    Connection::open(&server.handle)
        .await
        .send(&head(&longer), "")
        .await
        .assert_error(403, "SignatureDoesNotMatch");
    let too_long = valid.uri().replace("X-Amz-Expires=60", "X-Amz-Expires=700000");
    let response = Connection::open(&server.handle).await.send(&head(&too_long), "").await;
    response.assert_error(400, "AuthorizationQueryParametersError");
    let negative = valid.uri().replace("X-Amz-Expires=60", "X-Amz-Expires=-60");
    let response = Connection::open(&server.handle).await.send(&head(&negative), "").await;
    response.assert_error(403, "AccessDenied");

    let config = PresigningConfig::expires_in(Duration::from_secs(60)).unwrap();
    let put = server
        .client
        .put_object()
        .bucket(BUCKET)
        .key("put")
        .if_none_match("*")
        .presigned(config)
        .await
        .unwrap();
    let path = put.uri().split_once(&server.handle.address().to_string()).unwrap().1.to_owned();
    let mut request =
        format!("PUT {path} HTTP/1.1\r\nhost: {}\r\ncontent-length: 3\r\n", server.handle.address());
    for (name, value) in put.headers() {
        request += &format!("{name}: {value}\r\n");
    }
    request += "\r\n";
    assert_eq!(Connection::open(&server.handle).await.send(&request, "new").await.status, 200);
    Connection::open(&server.handle)
        .await
        .send(&request, "old")
        .await
        .assert_error(412, "PreconditionFailed");
    assert_eq!(server.get("put").await.unwrap(), b"new");
}

#[tokio::test]
async fn temporary_credentials_require_session_token() {
    let server = TestServer::with_options(Store::new(Memory::new()), |options| {
        options.credentials(Credentials::new("temporary", "secret").session_token("token"))
    })
    .await;
    let client = |access_key: &str, secret: &str, token: Option<&str>| {
        let credentials = AwsCredentials::new(access_key, secret, token.map(str::to_owned), None, "test");
        Client::from_conf(config(&server.handle.url(), credentials).build())
    };
    client("temporary", "secret", Some("token")).list_buckets().send().await.unwrap();
    for (access_key, secret, token) in [
        ("temporary", "secret", None),
        ("temporary", "secret", Some("other")),
        (ACCESS_KEY, SECRET_KEY, Some("token")),
    ] {
        assert_error(client(access_key, secret, token).list_buckets().send().await, 400, "InvalidToken");
    }
}

#[tokio::test]
async fn request_for_other_region_is_rejected() {
    let server =
        TestServer::with_options(Store::new(Memory::new()), |options| options.region("eu-west-1")).await;
    let error = server.client.list_buckets().send().await.unwrap_err();
    assert!(error.message().unwrap().contains("eu-west-1"));
    assert_error::<(), _>(Err(error), 400, "AuthorizationHeaderMalformed");
    let same_region =
        TestServer::with_options(Store::new(Memory::new()), |options| options.region("us-east-1")).await;
    same_region.client.list_buckets().send().await.unwrap();
}

/// Sends a request with a presigned URL, and returns the response.
async fn send_presigned(
    server: &ServerHandle,
    method: &str,
    path: &str,
    headers: &str,
    body: &str,
) -> Response {
    let length = body.len();
    let head = format!("{method} {path} HTTP/1.1\r\nhost: x\r\ncontent-length: {length}\r\n{headers}\r\n");
    Connection::open(server).await.send(&head, body).await
}

#[tokio::test]
async fn presigned_url_of_version_2_works() {
    let server = TestServer::new().await;
    let expires = SystemClock.wall().duration_since(SystemTime::UNIX_EPOCH).unwrap().as_secs() + 60;
    let sign = |text: &str| {
        let hmac = Hmac::<Sha1>::new_from_slice(SECRET_KEY.as_bytes()).unwrap().chain_update(text);
        let signature = STANDARD.encode(hmac.finalize().into_bytes()).replace('+', "%2B").replace('/', "%2F");
        format!("AWSAccessKeyId={ACCESS_KEY}&Expires={expires}&Signature={signature}")
    };
    // The URL contains the headers that the client signed.
    let text = format!("PUT\n\ntext/plain\n{expires}\nx-amz-meta-colour:blue\n/bucket/k%20k");
    let put = format!("/bucket/k%20k?{}&content-type=text%2Fplain&x-amz-meta-colour=blue", sign(&text));
    let headers = "content-type: text/plain\r\n";
    assert_eq!(send_presigned(&server.handle, "PUT", &put, headers, "x").await.status, 200);
    let stored = server.store.head("bucket/k k").await.unwrap().unwrap();
    assert_eq!(stored.attributes.get("colour"), Some("blue"));
    let get = format!("/bucket/k%20k?{}", sign(&format!("GET\n\n\n{expires}\n/bucket/k%20k")));
    assert_eq!(send_presigned(&server.handle, "GET", &get, "", "").await.body, "x");

    let other_header = "content-type: text/html\r\n";
    let added_header = "content-type: text/plain\r\nx-amz-acl: private\r\n";
    for (method, path, headers) in [
        ("PUT", put.as_str(), other_header),
        ("PUT", &put, added_header),
        ("DELETE", &get, ""),
        ("GET", &format!("{get}&response-content-type=text%2Fhtml"), ""),
        ("GET", &get.replace(&expires.to_string(), &(expires + 1).to_string()), ""),
    ] {
        let response = send_presigned(&server.handle, method, path, headers, "").await;
        response.assert_error(403, "SignatureDoesNotMatch");
    }
}

#[tokio::test]
async fn checksum_in_presigned_url_is_ignored() {
    let server = TestServer::new().await;
    let config = PresigningConfig::expires_in(Duration::from_secs(60)).unwrap();
    // The SDK for JavaScript adds the checksum of an empty body.
    let put = server.client.put_object().bucket(BUCKET).key("k").customize().mutate_request(|request| {
        let uri = format!("{}&x-amz-checksum-crc32=AAAAAA%3D%3D", request.uri());
        request.set_uri(uri).unwrap();
    });
    let url = put.presigned(config).await.unwrap().uri().to_owned();
    assert!(url.contains("x-amz-checksum-crc32="), "{url}");
    let address = server.handle.address().to_string();
    let path = url.split_once(&address).unwrap().1;
    let head = format!("PUT {path} HTTP/1.1\r\nhost: {address}\r\ncontent-length: 1\r\n\r\n");
    assert_eq!(Connection::open(&server.handle).await.send(&head, "x").await.status, 200);
}

#[tokio::test]
async fn request_for_any_region_is_accepted() {
    let server = TestServer::new().await;
    for region in ["US", "RegionOne", "eu_west.1", "auto"] {
        assert_eq!(send(&server.handle, Request { region, ..Request::default() }, "").await.status, 200);
    }
}

#[tokio::test]
async fn request_is_limited_by_its_credentials() {
    let server = TestServer::with_options(Store::new(Memory::new()), |options| {
        let reader = Credentials::new("reader", "secret").read_only();
        let owner = Credentials::new("owner", "secret").only_buckets(["own-bucket"]);
        options.credentials(reader).credentials(owner).bucket(BUCKET).bucket("own-bucket")
    })
    .await;
    server.put("k", "x").await;

    let reader = client(&server.handle.url(), "reader", "secret");
    reader.get_object().bucket(BUCKET).key("k").send().await.unwrap();
    reader.list_objects_v2().bucket(BUCKET).send().await.unwrap();
    let put = reader.put_object().bucket(BUCKET).key("k").body(ByteStream::from_static(b"y"));
    assert_error(put.send().await, 403, "AccessDenied");
    assert_error(reader.delete_object().bucket(BUCKET).key("k").send().await, 403, "AccessDenied");
    assert_error(reader.create_bucket().bucket("new-bucket").send().await, 403, "AccessDenied");

    let owner = client(&server.handle.url(), "owner", "secret");
    let buckets = owner.list_buckets().send().await.unwrap();
    let names: Vec<_> = buckets.buckets().iter().filter_map(|bucket| bucket.name()).collect();
    assert_eq!(names, ["own-bucket"]);
    owner.put_object().bucket("own-bucket").key("k").send().await.unwrap();
    assert_error(owner.get_object().bucket(BUCKET).key("k").send().await, 403, "AccessDenied");
    assert_error(owner.create_bucket().bucket("new-bucket").send().await, 403, "AccessDenied");
    let copy = owner.copy_object().bucket("own-bucket").key("copy").copy_source("bucket/k");
    assert_error(copy.send().await, 403, "AccessDenied");
    let upload = owner.create_multipart_upload().bucket("own-bucket").key("copy").send().await.unwrap();
    let part = owner.upload_part_copy().bucket("own-bucket").key("copy").part_number(1);
    let part = part.set_upload_id(upload.upload_id).copy_source("bucket/k");
    assert_error(part.send().await, 403, "AccessDenied");
    assert_eq!(server.get("k").await.unwrap(), b"x");
}

#[tokio::test]
async fn signature_v2_in_header_and_html_form_are_rejected() {
    let server = TestServer::new().await;
    for (head, status, code) in [
        (
            "GET / HTTP/1.1\r\nhost: x\r\nauthorization: AWS access:c2ln\r\ndate: x\r\n\r\n",
            400,
            "InvalidRequest",
        ),
        (
            "GET /bucket/k?AWSAccessKeyId=access&Signature=x&Expires=1 HTTP/1.1\r\nhost: x\r\n\r\n",
            403,
            "AccessDenied",
        ),
        (
            "GET /bucket/k?AWSAccessKeyId=access&Signature=x&Expires=9999999999 HTTP/1.1\r\nhost: x\r\n\r\n",
            403,
            "SignatureDoesNotMatch",
        ),
        (
            "POST /bucket HTTP/1.1\r\nhost: x\r\ncontent-type: multipart/form-data; boundary=x\r\n\
             content-length: 0\r\n\r\n",
            501,
            "NotImplemented",
        ),
    ] {
        Connection::open(&server.handle).await.send(head, "").await.assert_error(status, code);
    }
}

#[tokio::test]
async fn anonymous_server_accepts_all_requests() {
    let store = Store::new(Memory::new());
    let server = S3Server::new(store.clone()).anonymous().bucket(BUCKET);
    let server = server.bind("127.0.0.1:0").await.unwrap();
    let mut connection = Connection::open(&server).await;
    let put = "PUT /bucket/k HTTP/1.1\r\nhost: x\r\ncontent-length: 1\r\n";
    assert_eq!(connection.send(&format!("{put}\r\n"), "x").await.status, 200);
    assert_eq!(connection.send("GET /bucket/k HTTP/1.1\r\nhost: x\r\n\r\n", "").await.body, "x");
    let wrong_hash = format!("{put}x-amz-content-sha256: {}\r\n\r\n", "a".repeat(64));
    connection.send(&wrong_hash, "y").await.assert_error(400, "XAmzContentSHA256Mismatch");
    assert_eq!(store.get("bucket/k").await.unwrap().unwrap().bytes().await.unwrap(), "x");
    // The client signs requests, and by default sends encoded bodies.
    let signed = client(&server.url(), ACCESS_KEY, SECRET_KEY);
    signed.put_object().bucket(BUCKET).key("k").body(ByteStream::from_static(b"z")).send().await.unwrap();
    assert_eq!(store.get("bucket/k").await.unwrap().unwrap().bytes().await.unwrap(), "z");
}

#[tokio::test]
async fn signature_for_other_service_is_rejected_early() {
    let server = TestServer::new().await;
    for scope in ["sts/aws4_request", "s3/aws5_request", "s3"] {
        for request in [
            format!(
                "POST / HTTP/1.1\r\nhost: x\r\ncontent-length: 100\r\nauthorization: AWS4-HMAC-SHA256 \
                 Credential=access/20260101/us-east-1/{scope}, SignedHeaders=host, Signature=00\r\n\r\n"
            ),
            format!(
                "POST /?X-Amz-Algorithm=AWS4-HMAC-SHA256&X-Amz-Signature=00&\
                 X-Amz-Credential=access%2F20260101%2Fus-east-1%2F{} HTTP/1.1\r\n\
                 host: x\r\ncontent-length: 100\r\n\r\n",
                scope.replace('/', "%2F")
            ),
        ] {
            let response = Connection::open(&server.handle).await.send(&request, "").await;
            assert_eq!(response.status, 400, "{response:?}");
            assert!(response.body.contains("scope"), "{response:?}");
        }
    }
    let mut connection = Connection::open(&server.handle).await;
    connection
        .send("GET / HTTP/1.1\r\nhost: x\r\nauthorization: Bearer x\r\n\r\n", "")
        .await
        .assert_error(400, "AuthorizationHeaderMalformed");
}
