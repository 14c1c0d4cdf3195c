//! One loopback server in place of STS, IAM Identity Center, a container and an instance.
//!
//! The session token that it issues describes the identity: the source, each role, and the
//! parameters of the requests.

use std::{collections::BTreeMap, io, sync::Arc};

use aws_credential_types::Credentials;
use aws_sigv4::{
    http_request::{SignableBody, SignableRequest, SigningSettings},
    sign::v4::SigningParams,
};
use bytes::Bytes;
use http::{Request, Response, request::Parts};
use http_body_util::{BodyExt, Full};
use hyper::{body::Incoming, server::conn::http1, service::service_fn};
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use percent_encoding::percent_decode_str;
use serde_json::json;
use tokio::net::TcpListener;

use crate::credentials::{service::parse_time, sso::hex_sha1};

pub(super) const REGION: &str = "eu-west-1";
pub(super) const EXPIRATION: &str = "2099-01-01T00:00:00Z";

/// The result of each request while a test has set it.
#[derive(Clone, Copy, Debug)]
pub(super) enum Fault {
    /// A response with this status, and with this error code of STS.
    Status(u16, &'static str),
    Disconnect,
}

pub(super) struct Services {
    pub(super) url: String,
    pub(super) fault: Arc<Mutex<Option<Fault>>>,
}

impl Services {
    pub(super) async fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let services =
            Self { url: format!("http://{}", listener.local_addr().unwrap()), fault: Arc::default() };
        let fault = services.fault.clone();
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let fault = fault.clone();
                let service = service_fn(move |request| respond(request, *fault.lock()));
                tokio::spawn(http1::Builder::new().serve_connection(TokioIo::new(stream), service));
            }
        });
        services
    }
}

async fn respond(request: Request<Incoming>, fault: Option<Fault>) -> io::Result<Response<Full<Bytes>>> {
    let (head, body) = request.into_parts();
    let body = body.collect().await.unwrap().to_bytes();
    let form = str::from_utf8(&body).unwrap();
    let result = match fault {
        Some(Fault::Disconnect) => return Err(io::ErrorKind::ConnectionReset.into()),
        Some(Fault::Status(status, code)) => Err((status, code)),
        None => route(&head, form),
    };
    let (status, body) = match result {
        Ok(body) => (200, body),
        Err((status, code)) => {
            // Some servers repeat the token in their message.
            let token = parameters(form).remove("WebIdentityToken").unwrap_or_default();
            let error = format!("<Error><Code>{code}</Code><Message>{token}</Message></Error>");
            (status, format!("<ErrorResponse>{error}</ErrorResponse>"))
        }
    };
    Ok(Response::builder().status(status).body(body.into()).unwrap())
}

fn route(head: &Parts, form: &str) -> Result<String, (u16, &'static str)> {
    let in_json = |identity: &str| {
        json!({"Code": "Success", "AccessKeyId": key_id(identity), "SecretAccessKey": "hush", "Token": identity,
            "Expiration": EXPIRATION})
        .to_string()
    };
    // The start of the path selects the kind of instance.
    if let Some((kind, path)) = head.uri.path().split_once("/latest/") {
        let is_allowed = kind == "/v1" || header(head, "x-aws-ec2-metadata-token") == "metadata-token";
        return match path {
            "api/token" if kind == "/v1" => Err((405, "")),
            "api/token" if head.method == "PUT" => Ok("metadata-token".to_owned()),
            _ if !is_allowed => Err((401, "")),
            "meta-data/placement/region" => Ok("eu-north-1".to_owned()),
            _ if kind == "/no-role" => Err((404, "")),
            "meta-data/iam/security-credentials/" => Ok("role".to_owned()),
            "meta-data/iam/security-credentials/role" => Ok(in_json(&format!("instance{kind}"))),
            _ => Err((404, "")),
        };
    }
    match head.uri.path() {
        "/" => assume_role(head, form),
        "/container" => Ok(in_json(format!("container {}", header(head, "authorization")).trim())),
        "/federation/credentials" => {
            let query = parameters(head.uri.query().unwrap());
            let identity = format!("sso {} {}", describe(&query), header(head, "x-amz-sso_bearer_token"));
            let credentials = json!({"accessKeyId": key_id(&identity), "secretAccessKey": "hush",
                "sessionToken": identity, "expiration": 4_070_908_800_000_u64});
            Ok(json!({"roleCredentials": credentials}).to_string())
        }
        _ => Err((403, "AccessDenied")),
    }
}

fn assume_role(head: &Parts, form: &str) -> Result<String, (u16, &'static str)> {
    let mut parameters = parameters(&format!("{form}{}", head.uri.query().unwrap_or_default()));
    let action = parameters.remove("Action").unwrap();
    assert_eq!(parameters.remove("Version").unwrap(), "2011-06-15");
    // Each client has its own default.
    parameters.retain(|_, value| value != "leasehold" && !value.starts_with("botocore-session-"));
    if parameters["RoleArn"].ends_with("/forbidden") {
        return Err((403, "AccessDenied"));
    }
    let mut identity = describe(&parameters);
    if action == "AssumeRole" {
        let signer = signer(head, form).ok_or((403, "SignatureDoesNotMatch"))?;
        identity = format!("{identity} by {signer}({})", header(head, "x-amz-security-token"));
    }
    Ok(format!(
        "<{action}Response xmlns=\"https://sts.amazonaws.com/doc/2011-06-15/\"><{action}Result><Credentials>\
         <AccessKeyId>{}</AccessKeyId><SecretAccessKey>hush</SecretAccessKey><SessionToken>{identity}</SessionToken>\
         <Expiration>{EXPIRATION}</Expiration></Credentials></{action}Result></{action}Response>",
        key_id(&identity)
    ))
}

/// Returns the id of the key that signed a request to STS, if the AWS SDK has the same signature.
fn signer(head: &Parts, form: &str) -> Option<String> {
    let authorization = header(head, "authorization");
    let field = |name: &str| authorization.split_once(name)?.1.split([',', '/']).next();
    let (id, date) = (field("Credential=")?, header(head, "x-amz-date"));
    let time = parse_time(date)?;
    let identity = Credentials::new(id, "hush", None, None, "test").into();
    let settings = SigningSettings::default();
    let builder = SigningParams::builder().identity(&identity).region(REGION).name("sts").time(time);
    let parameters = builder.settings(settings).build().unwrap().into();
    let headers = field("SignedHeaders=")?.split(';').map(|name| (name, header(head, name)));
    let url = format!("http://{}{}", header(head, "host"), head.uri);
    let body = SignableBody::Bytes(form.as_bytes());
    let request = SignableRequest::new(head.method.as_str(), &url, headers, body).unwrap();
    let (_, signature) = aws_sigv4::http_request::sign(request, &parameters).unwrap().into_parts();
    (field("Signature=")? == signature).then(|| id.to_owned())
}

fn header<'a>(head: &'a Parts, name: &str) -> &'a str {
    head.headers.get(name).map_or("", |value| value.to_str().unwrap())
}

fn parameters(form: &str) -> BTreeMap<String, String> {
    let decode =
        |text: &str| percent_decode_str(&text.replace('+', " ")).decode_utf8().unwrap().trim().to_owned();
    let pairs = form.split('&').filter_map(|pair| pair.split_once('='));
    pairs.map(|(name, value)| (name.to_owned(), decode(value))).collect()
}

fn describe(parameters: &BTreeMap<String, String>) -> String {
    parameters.iter().map(|(name, value)| format!("{name}={value}")).collect::<Vec<_>>().join(" ")
}

fn key_id(identity: &str) -> String {
    hex_sha1(identity.as_bytes())[..20].to_uppercase()
}
