//! Processes of the service on MinIO, which are killed, paused and stopped.

use std::{process::Stdio, time::Duration};

use leasehold_testkit::minio::{ACCESS_KEY_ID, BUCKET, Minio, SECRET_ACCESS_KEY};
use reqwest::{Client, StatusCode};
use tokio::{
    io::{AsyncBufReadExt, BufReader},
    process::{Child, Command},
    time::{sleep, timeout},
};

const TIMEOUT: Duration = Duration::from_secs(120);

struct Process {
    child: Child,
    url: String,
    client: Client,
}

impl Process {
    async fn start(minio: &Minio) -> Self {
        let mut child = Command::new(env!("CARGO_BIN_EXE_leader-service"))
            .arg("127.0.0.1:0")
            .env_clear()
            .env("AWS_ENDPOINT", format!("http://{}", minio.address()))
            .envs([("AWS_ALLOW_HTTP", "true"), ("AWS_BUCKET", BUCKET)])
            .envs([("AWS_ACCESS_KEY_ID", ACCESS_KEY_ID), ("AWS_SECRET_ACCESS_KEY", SECRET_ACCESS_KEY)])
            .stdout(Stdio::piped())
            .kill_on_drop(true)
            .spawn()
            .unwrap();
        let line = BufReader::new(child.stdout.take().unwrap()).lines().next_line().await.unwrap().unwrap();
        let client = Client::builder().no_proxy().build().unwrap();
        Self { child, url: line.replace("listening on ", "http://"), client }
    }

    async fn put(&self, key: &str) -> StatusCode {
        self.client.put(format!("{}/{key}", self.url)).body(key.to_owned()).send().await.unwrap().status()
    }

    /// Repeats a put until its response has the status `expected`.
    async fn put_until(&self, key: &str, expected: StatusCode) {
        let repeat = async {
            while self.put(key).await != expected {
                sleep(Duration::from_millis(100)).await;
            }
        };
        timeout(TIMEOUT, repeat).await.unwrap();
    }

    async fn get(&self, key: &str) -> String {
        self.client.get(format!("{}/{key}", self.url)).send().await.unwrap().text().await.unwrap()
    }

    async fn signal(&self, signal: &str) {
        let kill = format!("kill -s {signal} {}", self.child.id().unwrap());
        assert!(Command::new("sh").args(["-c", &kill]).status().await.unwrap().success());
    }
}

#[tokio::test]
async fn standby_takes_over_after_a_kill_a_pause_and_a_stop() {
    let Some(minio) = Minio::start().await else { return };
    let mut first = Process::start(&minio).await;
    first.put_until("before-kill", StatusCode::OK).await;
    let second = Process::start(&minio).await;
    assert_eq!(second.put("refused").await, StatusCode::SERVICE_UNAVAILABLE);
    first.child.kill().await.unwrap();
    second.put_until("before-pause", StatusCode::OK).await;

    let mut third = Process::start(&minio).await;
    second.signal("STOP").await;
    third.put_until("before-term", StatusCode::OK).await;
    second.signal("CONT").await;
    assert_ne!(second.put("refused").await, StatusCode::OK);
    second.put_until("refused", StatusCode::SERVICE_UNAVAILABLE).await;

    third.signal("TERM").await;
    assert!(third.child.wait().await.unwrap().success());
    second.put_until("after-term", StatusCode::OK).await;
    for key in ["before-kill", "before-pause", "before-term", "after-term"] {
        assert_eq!(second.get(key).await, key);
    }
    assert_eq!(second.get("refused").await, "the key does not exist\n");
}
