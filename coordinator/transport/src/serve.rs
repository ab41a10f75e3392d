//! The answering side of a connection.

use crate::frame::{self, Frame, FrameReader};
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll, Waker};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt as _};

/// Maximum number of calls in progress on one connection. Further calls are not
/// read until one finishes.
const CONCURRENT_CALLS_MAX: usize = 1024;
/// Deadline for one write. A peer that does not read for this long is considered dead.
const WRITE_TIMEOUT: Duration = Duration::from_secs(10);

pub struct AnswerFrame {
    /// Defines how to interpret the body.
    pub kind: u8,
    pub body: Vec<u8>,
}

/// The future that computes the answer to a call.
pub type AnswerFuture = Pin<Box<dyn Future<Output = AnswerFrame> + Send>>;

/// Serves a connection until it ends. `begin` receives the calls in the order in which they
/// were sent, and each returned future is polled once before the next call is read. With
/// `idle_max`, the connection is closed after that long without a call in progress, because the
/// peer may have disappeared silently.
///
/// # Errors
/// Returns why the connection ended, unless the peer closed it normally.
pub async fn run(
    mut stream: impl AsyncRead + AsyncWrite + Unpin,
    mut incoming: FrameReader,
    idle_max: Option<Duration>,
    mut begin: impl FnMut(Frame) -> AnswerFuture,
) -> Result<(), String> {
    let mut working = FuturesUnordered::new();
    let mut out = Vec::new();
    loop {
        while working.len() < CONCURRENT_CALLS_MAX {
            let Some(frame) = incoming.next_frame().map_err(|e| e.to_string())? else {
                break;
            };
            let call = frame.call;
            let mut work = begin(frame);
            // Poll without Tokio's cooperative budget. An exhausted budget could delay this
            // call behind a later one.
            match tokio::task::unconstrained(PollOnce(&mut work)).await {
                Some(answered) => append_answer(&mut out, call, answered)?,
                None => working.push(work.map(move |answered| (call, answered))),
            }
        }
        while let Some(Some((call, answered))) = working.next().now_or_never() {
            append_answer(&mut out, call, answered)?;
        }
        if !out.is_empty() {
            let writing = async {
                stream.write_all(&out).await?;
                stream.flush().await
            };
            tokio::time::timeout(WRITE_TIMEOUT, writing)
                .await
                .map_err(|_| "timed out writing answers to the peer".to_owned())?
                .map_err(|e| e.to_string())?;
            out.clear();
            out.shrink_to(1 << 20);
        }
        let (busy, full) = (!working.is_empty(), working.len() >= CONCURRENT_CALLS_MAX);
        let idle = idle_max.filter(|_| !busy);
        tokio::select! {
            Some((call, answered)) = working.next(), if busy => append_answer(&mut out, call, answered)?,
            read = incoming.fill_buffer(&mut stream), if !full => if read.map_err(|e| e.to_string())? == 0 { return Ok(()) },
            () = tokio::time::sleep(idle.unwrap_or_default()), if idle.is_some() => return Ok(()),
        }
    }
}

fn append_answer(out: &mut Vec<u8>, call: u64, answered: AnswerFrame) -> Result<(), String> {
    let AnswerFrame { kind, body } = answered;
    frame::append_frame(out, call, kind, |out: &mut Vec<u8>| {
        out.extend_from_slice(&body);
        Ok::<_, String>(())
    })
    .map_err(|e| e.to_string())
}

/// Polls a future once.
struct PollOnce<'a>(&'a mut AnswerFuture);

impl Future for PollOnce<'_> {
    type Output = Option<AnswerFrame>;

    fn poll(mut self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<Self::Output> {
        // A no-op waker is enough: a pending future is polled again by `working`, which registers a
        // real one.
        let mut context = Context::from_waker(Waker::noop());
        Poll::Ready(match self.0.poll_unpin(&mut context) {
            Poll::Ready(answered) => Some(answered),
            Poll::Pending => None,
        })
    }
}
