//! [`Ui`]: runs the status page and reads it.

use std::{
    io::{Read, Write},
    net::TcpStream,
    process::Command,
};

use serde_json::Value;

use crate::support::{Running, wait_for};

pub(crate) const HEALTHY: &str = "<h1>No problems found</h1>";

/// A running `leasehold ui`.
pub(crate) struct Ui {
    pub(crate) process: Running,
    pub(crate) address: String,
}

impl Ui {
    pub(crate) fn start(mut command: Command) -> Self {
        for (flag, default) in [("--interval", "1s"), ("--listen", "127.0.0.1:0")] {
            if !command.get_args().any(|argument| argument == flag) {
                command.args([flag, default]);
            }
        }
        command.arg("--json");
        let process = Running::start(command);
        let line: Value = serde_json::from_str(&process.next_line()).unwrap();
        Self { address: line["address"].as_str().unwrap().to_owned(), process }
    }

    /// Sends a request with these lines, and returns the whole response.
    pub(crate) fn request(&self, head: &str) -> String {
        let mut stream = TcpStream::connect(&self.address).unwrap();
        stream.write_all(format!("{head}\r\n\r\n").as_bytes()).unwrap();
        let mut response = String::new();
        stream.read_to_string(&mut response).unwrap();
        response
    }

    /// Returns the first page that contains all of `texts`.
    #[track_caller]
    pub(crate) fn wait_for(&self, texts: &[&str]) -> String {
        let mut last = String::new();
        wait_for(&format!("the page has {texts:?}"), || {
            let page = self.request("GET / HTTP/1.1\r\nHost: localhost");
            if page != last {
                // The test prints this if it fails.
                println!("{page}");
                last.clone_from(&page);
            }
            texts.iter().all(|text| page.contains(text)).then_some(page)
        })
    }
}
