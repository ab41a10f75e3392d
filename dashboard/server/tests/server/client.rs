//! A user's client. It writes its requests by hand, so that they have only the headers of the test.

use picket_dashboard_server::wire::{Delta, Incident, Snapshot};
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;

pub const COMMAND_HEADERS: &str = "content-type: application/json\r\nx-picket: 1\r\n";
/// The clock alone produces events forever, so every wait for one of them needs a deadline.
pub const WAIT_TIMEOUT: Duration = Duration::from_secs(20);

#[derive(Debug)]
pub struct Reply {
    pub status: u16,
    /// The status line and the headers.
    pub head: String,
    pub text: String,
}

impl Reply {
    #[track_caller]
    pub fn assert(&self, status: u16, text: &str) {
        let holds = self.status == status && self.text.contains(text);
        assert!(holds, "expected {status} and `{text}`: {self:?}");
    }

    #[track_caller]
    pub fn json<T: DeserializeOwned>(&self) -> T {
        assert_eq!(self.status, 200, "{}", self.text);
        serde_json::from_str(&self.text).unwrap()
    }
}

pub struct Client {
    pub address: SocketAddr,
    /// The header with the session, or nothing.
    pub cookie: String,
}

fn status_of(head: &str) -> u16 {
    head.split(' ').nth(1).unwrap().parse().unwrap()
}

impl Client {
    /// `request` is the method and the path.
    pub async fn connect(&self, request: &str, headers: &str, body: &str) -> TcpStream {
        let Self { address, cookie } = self;
        let mut stream = TcpStream::connect(address).await.unwrap();
        let length = body.len();
        let text = format!(
            "{request} HTTP/1.1\r\nhost: {address}\r\nconnection: close\r\n\
             content-length: {length}\r\n{cookie}{headers}\r\n{body}"
        );
        // The server may close the connection before it has read an oversized body.
        _ = stream.write_all(text.as_bytes()).await;
        stream
    }

    /// Reads only the status, and returns the rest as events.
    pub async fn open(&self, request: &str, headers: &str, body: &str) -> (u16, Events) {
        let mut reader = BufReader::new(self.connect(request, headers, body).await);
        let mut line = String::new();
        reader.read_line(&mut line).await.unwrap();
        (status_of(&line), Events(reader))
    }

    pub async fn send(&self, request: &str, headers: &str, body: &str) -> Reply {
        let mut stream = self.connect(request, headers, body).await;
        let mut whole = String::new();
        stream.read_to_string(&mut whole).await.unwrap();
        let (head, text) = whole.split_once("\r\n\r\n").unwrap();
        Reply {
            status: status_of(head),
            head: head.to_owned(),
            text: text.to_owned(),
        }
    }

    pub async fn get(&self, path: &str) -> Reply {
        self.send(&format!("GET {path}"), "", "").await
    }

    pub async fn read<T: DeserializeOwned>(&self, path: &str) -> T {
        self.get(path).await.json()
    }

    pub async fn snapshot(&self) -> Snapshot {
        self.read("/api/snapshot").await
    }

    pub async fn post(&self, path: &str, body: &Value) -> Reply {
        let request = format!("POST {path}");
        self.send(&request, COMMAND_HEADERS, &body.to_string())
            .await
    }

    /// Posts, and fails unless the answer has this status.
    pub async fn command(&self, path: &str, body: &Value, status: u16) {
        let reply = self.post(path, body).await;
        assert_eq!(reply.status, status, "{path} {body}: {}", reply.text);
    }

    /// Asks again after each of the server's polls, until the answer has the text.
    pub async fn wait_for(&self, path: &str, wanted: &str) -> Reply {
        let (_, mut polls) = self.open("GET /api/live", "", "").await;
        let search = async {
            loop {
                polls.next().await;
                let reply = self.get(path).await;
                if reply.text.contains(wanted) {
                    return reply;
                }
            }
        };
        let found = tokio::time::timeout(WAIT_TIMEOUT, search).await;
        found.unwrap_or_else(|_| panic!("{path} never had {wanted}"))
    }

    /// Returns the changes after the first event, which must be a snapshot.
    pub async fn deltas(&self) -> Events {
        let (_, mut events) = self.open("GET /api/events", "", "").await;
        assert_eq!(events.next().await.name, "snapshot");
        events
    }
}

#[derive(Default)]
pub struct Event {
    pub name: String,
    pub id: u64,
    pub data: String,
}

/// Reads server-sent events.
pub struct Events(BufReader<TcpStream>);

impl Events {
    pub async fn next(&mut self) -> Event {
        let mut event = Event::default();
        loop {
            let mut line = String::new();
            let read = tokio::time::timeout(Duration::from_secs(10), self.0.read_line(&mut line));
            read.await.expect("an event").unwrap();
            match line.trim_end().split_once(": ") {
                Some(("event", value)) => value.clone_into(&mut event.name),
                Some(("id", value)) => event.id = value.parse().unwrap(),
                Some(("data", value)) => value.clone_into(&mut event.data),
                _ if line.trim().is_empty() && !event.data.is_empty() => return event,
                _ => {}
            }
        }
    }

    /// Reads changes until one satisfies `is_found`, and returns its id.
    pub async fn until(&mut self, is_found: impl Fn(Delta) -> bool) -> u64 {
        let search = async {
            loop {
                let event = self.next().await;
                assert_eq!(event.name, "delta");
                if is_found(serde_json::from_str(&event.data).unwrap()) {
                    return event.id;
                }
            }
        };
        let found = tokio::time::timeout(WAIT_TIMEOUT, search).await;
        found.expect("the change that was waited for")
    }

    pub async fn until_incident(&mut self, is_found: impl Fn(&Incident) -> bool) -> u64 {
        let has_one = |delta: Delta| delta.incidents.iter().any(&is_found);
        self.until(has_one).await
    }

    pub async fn until_headline(&mut self, is_found: impl Fn(&str) -> bool) {
        let has_it = |delta: Delta| delta.headline.is_some_and(|line| is_found(&line.text));
        self.until(has_it).await;
    }
}
