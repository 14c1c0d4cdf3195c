//! A small S3 server with the faults that a test selects.

use std::{
    collections::BTreeMap,
    convert::Infallible,
    sync::{Arc, Mutex, MutexGuard},
};

use bytes::Bytes;
use http::{Method, Request, Response};
use http_body_util::{BodyExt, Full};
use hyper::{body::Incoming, server::conn::http1, service::service_fn};
use hyper_util::rt::TokioIo;
use leasehold_core::Store;
use leasehold_s3::{S3, S3Builder};
use percent_encoding::percent_decode_str;
use tokio::net::TcpListener;

pub(crate) type Reply = Response<Full<Bytes>>;
type Script = Box<dyn Fn(&str) -> Option<Reply> + Send>;

#[derive(Default)]
pub(crate) struct State {
    pub(crate) ignores_conditions: bool,
    pub(crate) needs_unquoted_etag: bool,
    pub(crate) matches_missing_key: bool,
    pub(crate) hides_nested: bool,
    /// The keys whose newest version is a delete marker.
    pub(crate) delete_markers: Vec<String>,
    /// Responds in place of the bucket. It receives a line of `requests`.
    pub(crate) script: Option<Script>,
    /// The content and the ETag of each key.
    pub(crate) objects: BTreeMap<String, (Bytes, String)>,
    /// The method and the decoded target of each request.
    pub(crate) requests: Vec<String>,
    pub(crate) writes: u64,
}

/// The server has no bulk delete, and its lists are not encoded.
pub(crate) struct OddServer {
    url: String,
    state: Arc<Mutex<State>>,
}

impl OddServer {
    pub(crate) async fn start(state: State) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (url, state) =
            (format!("http://{}", listener.local_addr().unwrap()), Arc::new(Mutex::new(state)));
        let served = state.clone();
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let state = served.clone();
                let respond = service_fn(move |request: Request<Incoming>| {
                    let state = state.clone();
                    async move {
                        let (head, body) = request.into_parts();
                        let request = Request::from_parts(head, body.collect().await.unwrap().to_bytes());
                        Ok::<_, Infallible>(state.lock().unwrap().respond(&request))
                    }
                });
                tokio::spawn(http1::Builder::new().serve_connection(TokioIo::new(stream), respond));
            }
        });
        Self { url, state }
    }

    pub(crate) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap()
    }

    pub(crate) fn script(&self, script: impl Fn(&str) -> Option<Reply> + Send + 'static) {
        self.state().script = Some(Box::new(script));
    }

    pub(crate) fn builder(&self) -> S3Builder {
        S3::bucket("bucket").region("us-east-1").endpoint(&self.url).access_key("access", "secret")
    }

    /// Opens the bucket with a new client, as another process would.
    pub(crate) async fn store(&self) -> Store {
        Store::new(self.builder().await.unwrap())
    }

    /// Returns the requests since the last call.
    pub(crate) fn requests(&self) -> Vec<String> {
        std::mem::take(&mut self.state().requests)
    }
}

pub(crate) fn reply(status: u16, body: impl Into<Bytes>) -> Reply {
    Response::builder().status(status).body(Full::new(body.into())).unwrap()
}

pub(crate) fn error(status: u16, code: &str) -> Reply {
    reply(status, format!("<Error><Code>{code}</Code></Error>"))
}

pub(crate) fn with_header(mut reply: Reply, name: &'static str, value: &str) -> Reply {
    reply.headers_mut().insert(name, value.parse().unwrap());
    reply
}

impl State {
    fn respond(&mut self, request: &Request<Bytes>) -> Reply {
        let decode = |text: &str| percent_decode_str(text).decode_utf8().unwrap().into_owned();
        let line = format!("{} {}", request.method(), decode(&request.uri().to_string()));
        self.requests.push(line.clone());
        if let Some(reply) = self.script.as_ref().and_then(|script| script(&line)) {
            return reply;
        }
        let key = decode(request.uri().path().strip_prefix("/bucket/").unwrap_or_default());
        let mut query = request.uri().query().unwrap_or_default().split('&');
        match (request.method().clone(), self.objects.get(&key)) {
            (Method::GET, _) if key.is_empty() => {
                self.list(&decode(query.find_map(|it| it.strip_prefix("prefix=")).unwrap()))
            }
            (Method::HEAD, _) if key.is_empty() => reply(200, ""),
            (Method::GET | Method::HEAD, Some((content, etag))) => {
                let found = with_header(reply(200, content.clone()), "etag", &format!("\"{etag}\""));
                with_header(found, "content-length", &content.len().to_string())
            }
            (Method::GET | Method::HEAD, None) => {
                let is_marker = self.delete_markers.contains(&key).to_string();
                with_header(error(404, "NoSuchKey"), "x-amz-delete-marker", &is_marker)
            }
            (Method::PUT, _) => self.put(key, request),
            (Method::DELETE, _) => {
                self.objects.remove(&key);
                reply(204, "")
            }
            _ => error(501, "NotImplemented"),
        }
    }

    fn put(&mut self, key: String, request: &Request<Bytes>) -> Reply {
        let stored = self.objects.get(&key).map(|(_, etag)| etag.as_str());
        let holds = match request.headers().get("if-match").map(|it| it.to_str().unwrap()) {
            Some(_) if stored.is_none() => self.matches_missing_key,
            Some(etag) if self.needs_unquoted_etag => stored.is_some_and(|it| etag.starts_with(it)),
            Some(etag) => stored == etag.strip_prefix('"').and_then(|it| it.strip_suffix('"')),
            None => stored.is_none() || !request.headers().contains_key("if-none-match"),
        };
        if !holds && !self.ignores_conditions {
            return error(412, "PreconditionFailed");
        }
        self.writes += 1;
        self.objects.insert(key, (request.body().clone(), format!("{:032}", self.writes)));
        with_header(reply(200, ""), "etag", &format!("\"{:032}\"", self.writes))
    }

    fn list(&self, prefix: &str) -> Reply {
        let is_hidden =
            |key: &str| key.match_indices('/').any(|(end, _)| self.objects.contains_key(&key[..end]));
        let listed = self
            .objects
            .iter()
            .filter(|(key, _)| key.starts_with(prefix) && !(self.hides_nested && is_hidden(key)));
        let object = |(key, (content, etag)): (_, &(Bytes, String))| {
            format!("<Contents><Key>{key}</Key><ETag>{etag}</ETag><Size>{}</Size></Contents>", content.len())
        };
        reply(200, format!("<ListBucketResult>{}</ListBucketResult>", String::from_iter(listed.map(object))))
    }
}
