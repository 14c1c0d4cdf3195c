//! Tests of the sources of credentials: their warnings and errors here, and their order in
//! `botocore`.

#![cfg(unix)]

mod botocore;
mod cases;
mod machine;
mod outages;
mod services;

use leasehold_testkit::CapturedLog;
use tracing::Level;

use machine::Machine;

const ENVIRONMENT_KEY: &str = "AWS_ACCESS_KEY_ID=VARIABLE AWS_SECRET_ACCESS_KEY=hush";
const WEB_IDENTITY: &str = "AWS_WEB_IDENTITY_TOKEN_FILE={home}/web AWS_ROLE_ARN=arn:aws:iam::1:role/web";
const CONTAINER: &str = "AWS_CONTAINER_CREDENTIALS_FULL_URI={url}/container";
const INSTANCE: &str = "AWS_EC2_METADATA_DISABLED=false";

const KEY: &str = "aws_access_key_id = KEY\naws_secret_access_key = hush";
const ROLE: &str = "role_arn = arn:aws:iam::1:role/r";
const SSO: &str = "sso_account_id = 1\nsso_role_name = r\nsso_region = eu-west-1\nsso_start_url = https://company.example/start";

#[tokio::test]
async fn source_that_changes_while_running_warns() {
    let mut machine = Machine::new().await;
    machine.configure(CONTAINER, &format!("[default]\n{KEY}"));
    let (chain, log) = (machine.chain(None), CapturedLog::start(Level::WARN));
    chain.load(false).await.unwrap();
    machine.write(".aws/config", "");
    chain.load(true).await.unwrap();
    assert!(log.text().contains("from the container instead of the access key"), "{}", log.text());
}

#[tokio::test]
async fn credential_process_keeps_its_quotes() {
    let mut machine = Machine::new().await;
    for (line, expected) in [
        (r#"sh "{home}/my keys" prod"#, "prod"),
        (r#"sh {home}/keys "prod  reader""#, "prod  reader"),
        (r#"sh -c "sh {home}/keys prod""#, "prod"),
        ("sh {home}/keys 'prod #2' ; it's a comment", "prod #2"),
    ] {
        machine.configure("", &format!("[default]\ncredential_process = {line}"));
        assert_eq!(machine.load(None).await.unwrap().access_key_id, expected, "{line}");
    }
}

#[tokio::test]
async fn roles_of_minio_and_ceph_are_assumed() {
    let mut machine = Machine::new().await;
    for arn in ["arn:minio:iam:::role/x", "arn:aws:iam:::role/x", "arn:aws:iam::tenant:role/x"] {
        for source in [&format!("source_profile = default\n{KEY}"), "web_identity_token_file = {home}/web"] {
            machine.configure("", &format!("[default]\nrole_arn = {arn}\nrole_session_name = job\n{source}"));
            let identity = machine.load(None).await.unwrap().session_token.unwrap();
            assert!(identity.starts_with(&format!("RoleArn={arn} RoleSessionName=job")), "{identity}");
        }
    }
}

#[tokio::test]
async fn profile_without_credentials_error_names_the_cause() {
    let mut machine = Machine::new().await;
    let error = machine.load(None).await.unwrap_err();
    assert!(error.message().contains("no credentials were found; set AWS_ACCESS_KEY_ID"), "{error}");
    let expired = r#"{"accessToken": "hush", "expiresAt": "2001-01-01T00:00:00Z"}"#;
    machine.write(".aws/sso/cache/6de5429f0b053f08cede2b3ac6756f2de80f894e.json", expired);
    for (settings, words) in [
        ("[profile other]", "profile \"p\" has no credentials"),
        (SSO, "has expired; run \"aws sso login --profile p\""),
        (&SSO.replace("company", "other"), "no token; run \"aws sso login --profile p\""),
        ("sso_account_id = 1", "lacks sso_start_url"),
        (
            &format!("{ROLE}\nmfa_serial = x\ncredential_source = Environment"),
            "uses mfa_serial, which is not",
        ),
        ("login_session = x", "uses login_session, which is not supported"),
        (
            &format!("{ROLE}\nsource_profile = b\n[profile b]\n{ROLE}\nsource_profile = p"),
            "check for a cycle",
        ),
        (&format!("{ROLE}\nsource_profile = none"), "no profile \"none\""),
        (ROLE, "needs either source_profile or credential_source"),
        (&format!("{ROLE}\ncredential_source = Elsewhere"), "unknown credential_source"),
        ("web_identity_token_file = {home}/web", "has no role; set AWS_ROLE_ARN"),
        ("aws_secret_access_key = hush", "but not aws_access_key_id"),
        ("credential_process = exit 3", "status 3"),
        (r#"credential_process = echo '{"Version": "hush"}'"#, "not a JSON document with an access key"),
    ] {
        machine.configure(ENVIRONMENT_KEY, &format!("[profile p]\n{settings}"));
        let error = machine.load(Some("p")).await.unwrap_err();
        assert!(error.message().contains(words) && !format!("{error:?}").contains("hush"), "{error:?}");
    }
}
