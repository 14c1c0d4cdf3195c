//! Tests of all sources of credentials. A server in this process replaces the services of AWS.

use std::{collections::HashMap, convert::Infallible, fs, sync::Arc, time::Duration};

use bytes::Bytes;
use http::{Method, Request, Response, StatusCode};
use http_body_util::{BodyExt, Full};
use hyper::{body::Incoming, server::conn::http1, service::service_fn};
use hyper_util::rt::TokioIo;
use leasehold_core::Environment;
use reqsign_core::StaticEnv;
use tempfile::TempDir;
use tokio::net::TcpListener;

use super::*;
use crate::{
    credentials::{context, instance_region},
    http::Network,
};

const SECRETS: &str = r#""SecretAccessKey": "hush", "Token": "t", "Expiration": "2099-01-01T00:00:00Z""#;

/// Responds like the metadata service, the container endpoint, IAM Identity Center and the Security
/// Token Service.
async fn respond(request: Request<Incoming>) -> Result<Response<Full<Bytes>>, Infallible> {
    let (head, body) = request.into_parts();
    let form = String::from_utf8(body.collect().await.unwrap().to_bytes().to_vec()).unwrap();
    let parameters = format!("{form}{}", head.uri.query().unwrap_or_default());
    let header = |name: &str| head.headers.get(name).map_or("", |value| value.to_str().unwrap());
    let has_token = header("x-aws-ec2-metadata-token") == "metadata-token";
    let role = |id: &str| {
        let action = parameters.split('&').find_map(|pair| pair.strip_prefix("Action=")).unwrap();
        format!(
            "<{action}Response><{action}Result><Credentials><AccessKeyId>{id}</AccessKeyId><SecretAccessKey>hush</SecretAccessKey>\
             <SessionToken>t</SessionToken><Expiration>2099-01-01T00:00:00Z</Expiration></Credentials></{action}Result></{action}Response>"
        )
    };
    let response = match (&head.method, head.uri.path()) {
        (&Method::PUT, "/latest/api/token") => "metadata-token".to_owned(),
        (_, "/latest/meta-data/placement/region") if has_token => "eu-north-1".to_owned(),
        (_, "/latest/meta-data/iam/security-credentials/") if has_token => "role".to_owned(),
        (_, "/latest/meta-data/iam/security-credentials/role") if has_token => {
            format!(r#"{{"Code": "Success", "AccessKeyId": "INSTANCE", {SECRETS}}}"#)
        }
        (_, "/container") if header("authorization") == "container-token" => {
            format!(r#"{{"AccessKeyId": "CONTAINER", {SECRETS}}}"#)
        }
        (_, "/sso") if header("x-amz-sso_bearer_token") == "signed-in" => {
            let expires = 4_070_908_800_000_u64;
            format!(
                r#"{{"roleCredentials": {{"accessKeyId": "SIGNED-ON", "secretAccessKey": "hush", "sessionToken": "t", "expiration": {expires}}}}}"#
            )
        }
        (&Method::POST, "/") if parameters.contains("WebIdentityToken=web-token") => {
            role("WEBIDENTITYWEBIDENTITY")
        }
        // The new access key contains the one that signed the request.
        (_, "/") if parameters.contains("Action=AssumeRole&") => {
            let source = header("authorization").split(['=', '/']).nth(1).unwrap().to_owned();
            role(&format!("ROLEROLEROLEROLE{source}"))
        }
        _ => return Ok(Response::builder().status(StatusCode::FORBIDDEN).body(Full::default()).unwrap()),
    };
    Ok(Response::new(response.into()))
}

/// A home directory with AWS configuration files, environment variables, and the services.
struct Machine {
    home: TempDir,
    variables: HashMap<String, String>,
    url: String,
}

impl Machine {
    async fn new(config: &str) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(
                    http1::Builder::new().serve_connection(TokioIo::new(stream), service_fn(respond)),
                );
            }
        });
        let home = tempfile::tempdir().unwrap();
        fs::create_dir_all(home.path().join(".aws/sso/cache")).unwrap();
        fs::write(home.path().join(".aws/config"), config).unwrap();
        let machine = Self { home, variables: HashMap::new(), url: url.clone() };
        machine
            .set("AWS_ENDPOINT_URL_STS", &url)
            .set("AWS_SSO_ENDPOINT", &format!("{url}/sso"))
            .set("AWS_EC2_METADATA_DISABLED", "true")
    }

    fn set(mut self, name: &str, value: &str) -> Self {
        self.variables.insert(name.to_owned(), value.to_owned());
        self
    }

    /// Enables the metadata service.
    fn on_instance(self) -> Self {
        let url = self.url.clone();
        self.set("AWS_EC2_METADATA_DISABLED", "false").set("AWS_EC2_METADATA_SERVICE_ENDPOINT", &url)
    }

    fn in_container(self) -> Self {
        let url = format!("{}/container", self.url);
        let token = self.file("container", "container-token");
        self.set("AWS_CONTAINER_CREDENTIALS_FULL_URI", &url)
            .set("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", &token)
    }

    fn file(&self, name: &str, content: &str) -> String {
        let path = self.home.path().join(name);
        fs::write(&path, content).unwrap();
        path.to_str().unwrap().to_owned()
    }

    fn context(&self) -> Context {
        let variables =
            StaticEnv { home_dir: Some(self.home.path().to_owned()), envs: self.variables.clone() };
        let network = Arc::new(Network::new(Duration::from_secs(5)));
        context(network, Environment::default(), variables)
    }

    async fn load(&self, profile: Option<&str>) -> Result<Credential> {
        CredentialChain::new(self.context(), profile.map(str::to_owned), "eu-west-1".to_owned()).load().await
    }

    /// Returns the id of the access key that the chain finds.
    async fn access_key_id(&self, profile: Option<&str>) -> String {
        self.load(profile).await.unwrap().access_key_id
    }

    async fn error(&self, profile: Option<&str>) -> String {
        let error = self.load(profile).await.unwrap_err();
        assert!(!format!("{error:?}").contains("hush"), "{error:?}");
        error.to_string()
    }
}

#[tokio::test]
async fn first_configured_source_provides_credentials() {
    let machine =
        Machine::new("[profile other]\naws_access_key_id = OTHER\naws_secret_access_key = hush").await;
    assert!(machine.error(None).await.contains("no credentials were found; set AWS_ACCESS_KEY_ID"));
    let machine = machine.on_instance();
    assert_eq!(machine.access_key_id(None).await, "INSTANCE");
    assert_eq!(instance_region(&machine.context()).await.as_deref(), Some("eu-north-1"));
    let machine = machine.in_container();
    assert_eq!(machine.access_key_id(None).await, "CONTAINER");
    let token = machine.file("web", "web-token\n");
    let machine = machine
        .set("AWS_WEB_IDENTITY_TOKEN_FILE", &token)
        .set("AWS_ROLE_ARN", "arn:aws:iam::123456789012:role/web");
    assert_eq!(machine.access_key_id(None).await, "WEBIDENTITYWEBIDENTITY");
    machine.file(".aws/credentials", "[default]\naws_access_key_id = DEFAULT\naws_secret_access_key = hush");
    assert_eq!(machine.access_key_id(None).await, "DEFAULT");
    let machine = machine.set("AWS_PROFILE", "other");
    assert_eq!(machine.access_key_id(None).await, "OTHER");
    let machine = machine.set("AWS_ACCESS_KEY_ID", "VARIABLE").set("AWS_SECRET_ACCESS_KEY", "hush");
    assert_eq!(machine.access_key_id(None).await, "VARIABLE");
    assert_eq!(
        machine.access_key_id(Some("default")).await,
        "DEFAULT",
        "the profile of the program comes first"
    );
}

#[cfg(unix)]
#[tokio::test]
async fn credential_process_keeps_its_quotes() {
    let machine = Machine::new("").await;
    let print = r#"printf '{"Version": 1, "AccessKeyId": "%s", "SecretAccessKey": "hush"}' "$1""#;
    let (spaced, plain) = (machine.file("my keys", print), machine.file("keys", print));
    for (line, expected) in [
        (format!(r#"sh "{spaced}" prod"#), "prod"),
        (format!(r#"sh {plain} "prod  reader""#), "prod  reader"),
        (format!(r#"sh -c "sh {plain} prod""#), "prod"),
        (format!("sh {plain} 'prod reader'"), "prod reader"),
    ] {
        machine.file(".aws/config", &format!("[default]\ncredential_process = {line}"));
        assert_eq!(machine.access_key_id(None).await, expected, "{line}");
    }
}

#[tokio::test]
async fn supported_profiles_provide_credentials() {
    let role = "role_arn = arn:aws:iam::123456789012:role/r";
    let config = format!(
        r#"
[profile process]
credential_process = printf '{{"Version": %s, "AccessKeyId": "PROCESS", "SecretAccessKey": "hush"}}' "1"
[profile itself]
aws_access_key_id = ITSELF
aws_secret_access_key = hush
source_profile = itself
{role}
[profile twice]
source_profile = itself
external_id = tenant-7
duration_seconds = 900
{role}
[profile variables]
credential_source = Environment
{role}
[profile container]
credential_source = EcsContainer
{role}
[profile instance]
credential_source = Ec2InstanceMetadata
{role}
[profile web]
web_identity_token_file = WEB
{role}
[profile sso]
sso_account_id = 1
sso_role_name = r
sso_region = eu-west-1
sso_start_url = https://company.example/start
[profile sso-with-session]
sso_session = company
sso_account_id = 1
sso_role_name = r
[sso-session company]
sso_region = eu-west-1
sso_start_url = https://company.example/start
"#
    );
    let machine = Machine::new("").await.on_instance().in_container();
    let machine = machine.set("AWS_ACCESS_KEY_ID", "VARIABLE").set("AWS_SECRET_ACCESS_KEY", "hush");
    let web = machine.file("web", "web-token");
    machine.file(".aws/config", &config.replace("WEB", &web));
    let token = r#"{"accessToken": "signed-in", "expiresAt": "2099-01-01T00:00:00Z"}"#;
    // The names are the SHA-1 of the start URL and of the name of the session.
    machine.file(".aws/sso/cache/6de5429f0b053f08cede2b3ac6756f2de80f894e.json", token);
    machine.file(".aws/sso/cache/71b21161ffa1e6516bcc072aaf5ef38cbe85b511.json", token);
    for (profile, id) in [
        ("process", "PROCESS"),
        ("itself", "ROLEROLEROLEROLEITSELF"),
        ("twice", "ROLEROLEROLEROLEROLEROLEROLEROLEITSELF"),
        ("variables", "ROLEROLEROLEROLEVARIABLE"),
        ("container", "ROLEROLEROLEROLECONTAINER"),
        ("instance", "ROLEROLEROLEROLEINSTANCE"),
        ("web", "WEBIDENTITYWEBIDENTITY"),
        ("sso", "SIGNED-ON"),
        ("sso-with-session", "SIGNED-ON"),
    ] {
        assert_eq!(machine.access_key_id(Some(profile)).await, id, "profile {profile}");
    }
}

#[tokio::test]
async fn profile_without_credentials_error_names_the_cause() {
    let role = "role_arn = arn:aws:iam::123456789012:role/r";
    let machine = Machine::new(&format!(
        "
[profile region]
region = eu-west-1
[profile signed-out]
sso_account_id = 1
sso_role_name = r
sso_region = eu-west-1
sso_start_url = https://company.example/start
[profile half]
sso_account_id = 1
[profile code]
mfa_serial = arn:aws:iam::123456789012:mfa/ada
credential_source = Environment
{role}
[profile login]
login_session = x
[profile circle]
source_profile = back
{role}
[profile back]
source_profile = circle
{role}
[profile nothing]
{role}
[profile odd]
credential_source = Elsewhere
{role}
[profile fails]
credential_process = exit 3
"
    ))
    .await
    .set("AWS_ACCESS_KEY_ID", "VARIABLE")
    .set("AWS_SECRET_ACCESS_KEY", "hush");
    for (profile, words) in [
        ("none", "no profile \"none\""),
        ("region", "profile \"region\" has no credentials"),
        ("signed-out", "run \"aws sso login --profile signed-out\""),
        ("half", "lacks sso_start_url"),
        ("code", "uses mfa_serial, which is not supported"),
        ("login", "uses login_session, which is not supported"),
        ("circle", "check for a cycle"),
        ("nothing", "needs either source_profile or credential_source"),
        ("odd", "unknown credential_source"),
        ("fails", "status 3"),
    ] {
        let error = machine.error(Some(profile)).await;
        assert!(error.contains(words), "{error}");
    }
}
