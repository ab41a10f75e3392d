//! The calling side of a connection. Many calls share it, and each receives its own answer.

use crate::frame::{self, Frame, FrameError, FrameReader};
use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt as _};
use tokio::sync::{Notify, oneshot};
use tokio::time::Instant;

/// Maximum bytes waiting to be written.
const OUTBOX_MAX_BYTES: usize = 32 << 20;
/// Maximum number of unanswered calls.
const PENDING_CALLS_MAX: usize = 4096;
/// Deadline for one write. A peer that does not read for this long is considered dead.
const WRITE_TIMEOUT: Duration = Duration::from_secs(10);
/// If a call times out and nothing was received for this long, the connection is closed: the
/// network path is broken, and TCP would notice too late.
const RECEIVE_SILENCE_MAX: Duration = Duration::from_secs(1);

/// Why a call has no answer.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CallFailure {
    /// Nothing was sent.
    #[error("{0}")]
    NotSent(String),
    /// The connection closed after the call was sent. The outcome is unknown.
    #[error("the connection ended: {0}")]
    Ended(String),
    /// The call was sent, but no answer arrived in time. The outcome is unknown.
    #[error("no answer within {0:?}")]
    Timeout(Duration),
}

struct Outbox {
    bytes: Vec<u8>,
    waiting: HashMap<u64, oneshot::Sender<Frame>>,
    calls: u64,
    last_received: Instant,
    ended: Option<String>,
}

/// A connection that can be shared by many callers.
pub struct Connection {
    outbox: Mutex<Outbox>,
    /// Notified when there is something to write or the connection must close.
    wake: Notify,
}

/// A call that was sent and waits for its answer.
pub struct PendingCall {
    connection: Arc<Connection>,
    call: u64,
    answer: oneshot::Receiver<Frame>,
}

impl Connection {
    /// Starts a background task that reads and writes the stream. The protocol's opening handshake,
    /// if it has one, must already be complete.
    pub fn start(
        stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
        incoming: FrameReader,
    ) -> Arc<Self> {
        let outbox = Outbox {
            bytes: Vec::new(),
            waiting: HashMap::new(),
            calls: 0,
            last_received: Instant::now(),
            ended: None,
        };
        let connection = Arc::new(Self {
            outbox: Mutex::new(outbox),
            wake: Notify::new(),
        });
        let driven = connection.clone();
        tokio::spawn(async move {
            let why = driven.run_io_loop(stream, incoming).await;
            driven.close_with_reason(why);
        });
        connection
    }

    fn lock_outbox(&self) -> MutexGuard<'_, Outbox> {
        self.outbox.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns true if calls can still be sent.
    pub fn is_open(&self) -> bool {
        self.lock_outbox().ended.is_none()
    }

    /// Sends a call without waiting; `write` appends the body. The other side receives calls in the
    /// order in which they were sent.
    ///
    /// # Errors
    /// Nothing was sent: the connection is closed, its queue is full, or the
    /// body cannot be written.
    pub fn send<E: std::fmt::Display>(
        self: &Arc<Self>,
        kind: u8,
        write: impl FnOnce(&mut Vec<u8>) -> Result<(), E>,
    ) -> Result<PendingCall, CallFailure> {
        let (answered, answer) = oneshot::channel();
        let mut outbox = self.lock_outbox();
        if let Some(why) = &outbox.ended {
            return Err(CallFailure::NotSent(format!("the connection ended: {why}")));
        }
        if outbox.waiting.len() >= PENDING_CALLS_MAX || outbox.bytes.len() >= OUTBOX_MAX_BYTES {
            return Err(CallFailure::NotSent(
                "too many calls are queued or unanswered".to_owned(),
            ));
        }
        let call = outbox.calls;
        frame::append_frame(&mut outbox.bytes, call, kind, write)
            .map_err(|e: FrameError| CallFailure::NotSent(e.to_string()))?;
        outbox.calls += 1;
        outbox.waiting.insert(call, answered);
        drop(outbox);
        self.wake.notify_one();
        Ok(PendingCall {
            connection: self.clone(),
            call,
            answer,
        })
    }

    /// Closes the connection. All waiting calls fail with `why`.
    pub fn close_with_reason(&self, why: String) {
        let mut outbox = self.lock_outbox();
        outbox.ended.get_or_insert(why);
        outbox.waiting.clear();
        outbox.bytes = Vec::new();
        drop(outbox);
        self.wake.notify_one();
    }

    async fn run_io_loop(
        &self,
        mut stream: impl AsyncRead + AsyncWrite + Unpin,
        mut incoming: FrameReader,
    ) -> String {
        let mut out = Vec::new();
        loop {
            {
                let mut outbox = self.lock_outbox();
                if let Some(why) = &outbox.ended {
                    return why.clone();
                }
                std::mem::swap(&mut outbox.bytes, &mut out);
            }
            if !out.is_empty() {
                let writing = async {
                    stream.write_all(&out).await?;
                    stream.flush().await
                };
                match tokio::time::timeout(WRITE_TIMEOUT, writing).await {
                    Ok(Ok(())) => {}
                    Ok(Err(error)) => return error.to_string(),
                    Err(_) => return format!("a write timed out after {WRITE_TIMEOUT:?}"),
                }
                out.clear();
                // Free the memory after a large message.
                out.shrink_to(1 << 20);
                continue;
            }
            tokio::select! {
                () = self.wake.notified() => {}
                read = incoming.fill_buffer(&mut stream) => match read {
                    Ok(0) => return "the peer closed it".to_owned(),
                    Ok(_) => {
                        if let Err(why) = self.deliver_answers(&mut incoming) {
                            return why.to_string();
                        }
                    }
                    Err(error) => return error.to_string(),
                },
            }
        }
    }

    fn deliver_answers(&self, incoming: &mut FrameReader) -> Result<(), FrameError> {
        let mut outbox = self.lock_outbox();
        outbox.last_received = Instant::now();
        while let Some(frame) = incoming.next_frame()? {
            if let Some(waiting) = outbox.waiting.remove(&frame.call) {
                // Ignore the error: the caller may have stopped waiting for the answer.
                let _ = waiting.send(frame);
            }
        }
        Ok(())
    }

    fn abandon_call(&self, call: u64) {
        let silent = {
            let mut outbox = self.lock_outbox();
            outbox.waiting.remove(&call);
            outbox.last_received.elapsed()
        };
        if silent > RECEIVE_SILENCE_MAX {
            self.close_with_reason(format!("nothing was received for {silent:?}"));
        }
    }
}

impl PendingCall {
    /// Waits for the answer.
    ///
    /// # Errors
    /// Returns an error if the connection closes or `timeout` passes first.
    pub async fn wait_for_answer(self, timeout: Duration) -> Result<Frame, CallFailure> {
        match tokio::time::timeout(timeout, self.answer).await {
            Ok(Ok(frame)) => Ok(frame),
            Ok(Err(_)) => Err(CallFailure::Ended(
                self.connection
                    .lock_outbox()
                    .ended
                    .clone()
                    .unwrap_or_default(),
            )),
            Err(_) => {
                self.connection.abandon_call(self.call);
                Err(CallFailure::Timeout(timeout))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;

    fn write_hello(out: &mut Vec<u8>) -> Result<(), String> {
        out.extend_from_slice(b"hello");
        Ok(())
    }

    /// Answers only calls with even numbers, newest first.
    async fn answer_even_calls(mut stream: tokio::io::DuplexStream, calls: usize) {
        let mut incoming = FrameReader::new();
        let mut found = Vec::new();
        while found.len() < calls {
            incoming.fill_buffer(&mut stream).await.unwrap();
            while let Some(frame) = incoming.next_frame().unwrap() {
                found.push(frame);
            }
        }
        let mut out = Vec::new();
        for Frame { call, kind, body } in found.into_iter().rev().filter(|f| f.call % 2 == 0) {
            frame::append_frame(&mut out, call, kind + 1, |out: &mut Vec<u8>| {
                out.extend_from_slice(&body);
                Ok::<_, String>(())
            })
            .unwrap();
        }
        stream.write_all(&out).await.unwrap();
    }

    #[tokio::test]
    async fn matches_answers_to_calls_and_fails_the_rest_on_close() {
        let (near, far) = tokio::io::duplex(1024);
        let connection = Connection::start(near, FrameReader::new());
        let sent: Vec<_> = (0..10)
            .map(|n| connection.send(n, write_hello).unwrap())
            .collect();
        answer_even_calls(far, 10).await;
        for (n, sent) in sent.into_iter().enumerate() {
            let answer = sent.wait_for_answer(Duration::from_secs(10)).await;
            if n % 2 == 0 {
                assert_eq!(
                    answer,
                    Ok(Frame {
                        call: n as u64,
                        kind: n as u8 + 1,
                        body: Bytes::from_static(b"hello")
                    })
                );
            } else {
                assert!(matches!(answer, Err(CallFailure::Ended(_))), "{answer:?}");
            }
        }
        assert!(!connection.is_open());
        assert!(matches!(
            connection.send(1, write_hello),
            Err(CallFailure::NotSent(_))
        ));
    }

    #[tokio::test]
    async fn limits_pending_calls() {
        let (near, _far) = tokio::io::duplex(16);
        let connection = Connection::start(near, FrameReader::new());
        let sent: Vec<_> = (0..PENDING_CALLS_MAX)
            .map(|_| connection.send(1, write_hello).unwrap())
            .collect();
        assert!(matches!(
            connection.send(1, write_hello),
            Err(CallFailure::NotSent(_))
        ));
        drop(sent);
    }
}
