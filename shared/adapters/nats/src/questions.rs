//! Request-reply messaging between Picket's processes. The NATS server forwards these messages and
//! does not store them.

use super::bus::JetStreamBus;
use super::signatures::signature_in;
use async_nats::{Client, Request, RequestError, RequestErrorKind, Subject, Subscriber};
use flate2::Compression;
use flate2::read::{GzDecoder, GzEncoder};
use futures::StreamExt as _;
use picket_core::ports::{PortError, PortResult};
use std::io::Read as _;
use std::time::Duration;

/// Timeout for an answer.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(40);
/// Maximum size of an uncompressed answer.
const ANSWER_BYTES_MAX: u64 = 16 << 20;

impl JetStreamBus {
    /// Sends a question to the process that answers on `subject`, and returns the answer.
    ///
    /// # Errors
    /// Returns `NotFound` if no process answers on `subject`, and `Timeout` if the answer takes too
    /// long.
    pub async fn ask(&self, subject: &str, question: Vec<u8>) -> PortResult<Vec<u8>> {
        let what = format!("an answer on {subject}");
        let headers = self.signed_headers(subject, &question);
        let mut request = Request::new()
            .payload(question.into())
            .timeout(Some(ANSWER_TIMEOUT));
        if !headers.is_empty() {
            request = request.headers(headers);
        }
        let answer = self
            .client()
            .send_request(subject.to_owned(), request)
            .await
            .map_err(|error| request_error(what.clone(), &error))?;
        decompress_answer(&answer.payload).map_err(|why| PortError::Damaged { what, why })
    }

    /// Subscribes to the questions on `subject`. If several processes subscribe, each question goes
    /// to one of them.
    ///
    /// # Errors
    /// Returns `Unavailable` if the connection is closed.
    pub async fn subscribe_to_questions(&self, subject: &str) -> PortResult<QuestionSubscription> {
        let client = self.client();
        let subscribed = client
            .queue_subscribe(subject.to_owned(), subject.to_owned())
            .await;
        let subscriber = subscribed.map_err(|error| PortError::Unavailable {
            what: subject.to_owned(),
            why: error.to_string(),
        })?;
        Ok(QuestionSubscription { client, subscriber })
    }
}

fn request_error(what: String, error: &RequestError) -> PortError {
    match error.kind() {
        RequestErrorKind::NoResponders => PortError::NotFound { what },
        RequestErrorKind::TimedOut => PortError::Timeout { what },
        _ => PortError::Unavailable {
            what,
            why: error.to_string(),
        },
    }
}

/// A subscription to questions. It continues after a reconnect.
pub struct QuestionSubscription {
    client: Client,
    subscriber: Subscriber,
}

impl QuestionSubscription {
    /// Returns the next question, or `None` if the connection is closed permanently.
    pub async fn next(&mut self) -> Option<IncomingQuestion> {
        loop {
            let message = self.subscriber.next().await?;
            // Skips questions without a reply subject, because no answer can be sent.
            if let Some(reply) = message.reply {
                return Some(IncomingQuestion {
                    text: message.payload.to_vec(),
                    signature: signature_in(message.headers.as_ref()).to_owned(),
                    client: self.client.clone(),
                    reply,
                });
            }
        }
    }
}

/// A question and the subject for its answer.
pub struct IncomingQuestion {
    pub text: Vec<u8>,
    /// Empty if the sender has not signed the question.
    pub signature: String,
    client: Client,
    reply: Subject,
}

impl IncomingQuestion {
    /// Compresses and sends the answer.
    ///
    /// # Errors
    /// Returns `Unavailable` if the connection is closed, and `Refused` if the compressed answer
    /// exceeds the server's limit.
    pub async fn answer(self, answer: &[u8]) -> PortResult<()> {
        let mut packed = Vec::new();
        let refused = |why: String| PortError::refused("an answer", why);
        GzEncoder::new(answer, Compression::fast())
            .read_to_end(&mut packed)
            .map_err(|error| refused(error.to_string()))?;
        let limit = self.client.server_info().max_payload;
        if packed.len() > limit {
            return Err(refused(format!(
                "it has {} bytes, but the server's limit is {limit}",
                packed.len()
            )));
        }
        let sent = self.client.publish(self.reply, packed.into()).await;
        sent.map_err(|error| PortError::Unavailable {
            what: "the requester".to_owned(),
            why: error.to_string(),
        })
    }
}

fn decompress_answer(packed: &[u8]) -> Result<Vec<u8>, String> {
    let mut text = Vec::new();
    GzDecoder::new(packed)
        .take(ANSWER_BYTES_MAX + 1)
        .read_to_end(&mut text)
        .map_err(|error| error.to_string())?;
    if text.len() as u64 > ANSWER_BYTES_MAX {
        Err(format!(
            "the answer decompresses to more than {ANSWER_BYTES_MAX} bytes"
        ))
    } else {
        Ok(text)
    }
}
