//! Verifies that a request comes from Slack: HMAC-SHA256 of `v0:{timestamp}:{body}` with the app's
//! signing secret (Slack, "Verifying requests from Slack").

use picket_core::secret::Secret;
use ring::hmac;

/// Maximum size of a body. An interaction contains the whole message with the button, about 20 KiB.
pub const BODY_BYTES_MAX: usize = 256 << 10;
/// Maximum difference between a request's timestamp and the current time. A larger one means a
/// replay or a wrong clock.
pub const CLOCK_SKEW_MAX_S: i64 = 300;

/// Why a request is not accepted as Slack's.
#[derive(Copy, Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SignatureError {
    /// No signing secret is configured.
    #[error("the signing secret is empty")]
    NoSecret,
    /// The timestamp is not an integer.
    #[error("the timestamp is not a number of seconds")]
    Timestamp,
    /// The timestamp is too old or too far in the future.
    #[error("the timestamp is more than five minutes from now")]
    Stale,
    /// The signature does not consist of `v0=` and 64 hex digits.
    #[error("the signature is not `v0=` and 64 hex digits")]
    Form,
    /// The body exceeds [`BODY_BYTES_MAX`].
    #[error("the body is too large")]
    TooLarge,
    /// The signature does not match the body, the timestamp or the secret.
    #[error("the signature is wrong")]
    Wrong,
}

/// Verifies `X-Slack-Request-Timestamp` and `X-Slack-Signature` for the raw body. `now_s` is the
/// wall clock in Unix seconds. The comparison takes constant time.
///
/// # Errors
/// Returns [`SignatureError`] if the request cannot be verified.
pub fn verify(
    secret: &Secret,
    timestamp: &str,
    signature: &str,
    body: &[u8],
    now_s: i64,
) -> Result<(), SignatureError> {
    if secret.is_empty() {
        return Err(SignatureError::NoSecret);
    }
    if body.len() > BODY_BYTES_MAX {
        return Err(SignatureError::TooLarge);
    }
    // Accept only digits in the timestamp, so that forms such as `+123` are rejected.
    if timestamp.is_empty()
        || timestamp.len() > 12
        || !timestamp.bytes().all(|b| b.is_ascii_digit())
    {
        return Err(SignatureError::Timestamp);
    }
    let sent_s: i64 = timestamp.parse().map_err(|_| SignatureError::Timestamp)?;
    if now_s.abs_diff(sent_s) > CLOCK_SKEW_MAX_S.unsigned_abs() {
        return Err(SignatureError::Stale);
    }
    let mut tag = [0_u8; 32];
    let digits = signature.strip_prefix("v0=").ok_or(SignatureError::Form)?;
    hex::decode_to_slice(digits, &mut tag).map_err(|_| SignatureError::Form)?;
    let key = hmac::Key::new(hmac::HMAC_SHA256, secret.expose().as_bytes());
    hmac::verify(&key, &bytes_to_sign(timestamp, body), &tag).map_err(|_| SignatureError::Wrong)
}

/// Creates the signature that Slack would send, for tests and local mock servers.
#[must_use]
pub fn sign(secret: &Secret, timestamp: &str, body: &[u8]) -> String {
    let key = hmac::Key::new(hmac::HMAC_SHA256, secret.expose().as_bytes());
    format!(
        "v0={}",
        hex::encode(hmac::sign(&key, &bytes_to_sign(timestamp, body)))
    )
}

fn bytes_to_sign(timestamp: &str, body: &[u8]) -> Vec<u8> {
    [b"v0:", timestamp.as_bytes(), b":", body].concat()
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    // The example from Slack's public documentation, "Verifying requests from Slack".
    const SECRET: &str = "8f742231b10e8888abcd99yyyzzz85a5";
    const TIMESTAMP: &str = "1531420618";
    const NOW_S: i64 = 1_531_420_618;
    const SIGNATURE: &str = "v0=a2114d57b48eac39b9ad189dd8316235a7b4a8d21a10bd27519666489c69b503";
    const BODY: &str = "token=xyzz0WbapA4vBCDEFasx0q6G&team_id=T1DC2JH3J&team_domain=testteamnow&channel_id=G8PSS9T3V&channel_name=foobar\
        &user_id=U2CERLKJA&user_name=roadrunner&command=%2Fwebhook-collect&text=&response_url=https%3A%2F%2Fhooks.slack.com%2Fcommands\
        %2FT1DC2JH3J%2F397700885554%2F96rGlfmibIGlgcZRskXaIFfN&trigger_id=398738663015.47445629121.803a0bc887a14d10d2c447fce8b6703c";

    fn check(
        timestamp: &str,
        signature: &str,
        body: &str,
        now_s: i64,
    ) -> Result<(), SignatureError> {
        let secret = Secret::new(SECRET);
        verify(&secret, timestamp, signature, body.as_bytes(), now_s)
    }

    #[test]
    fn accepts_example_from_slack_docs() {
        assert_eq!(check(TIMESTAMP, SIGNATURE, BODY, NOW_S), Ok(()));
        let signature = sign(&Secret::new(SECRET), TIMESTAMP, BODY.as_bytes());
        assert_eq!(signature, SIGNATURE);
    }

    #[test]
    fn rejects_altered_request() {
        let altered = BODY.replace("roadrunner", "coyote");
        let long = "a".repeat(BODY_BYTES_MAX + 1);
        for (secret, timestamp, body, error) in [
            (SECRET, TIMESTAMP, altered.as_str(), SignatureError::Wrong),
            (SECRET, "1531420619", BODY, SignatureError::Wrong),
            ("other", TIMESTAMP, BODY, SignatureError::Wrong),
            ("", TIMESTAMP, BODY, SignatureError::NoSecret),
            (SECRET, TIMESTAMP, &long, SignatureError::TooLarge),
        ] {
            let key = Secret::new(secret);
            let result = verify(&key, timestamp, SIGNATURE, body.as_bytes(), NOW_S);
            assert_eq!(result, Err(error), "{secret} {timestamp} {body:.400}");
        }
    }

    #[test]
    fn limits_clock_skew_in_both_directions() {
        for (now_s, expected) in [
            (NOW_S + 300, Ok(())),
            (NOW_S - 300, Ok(())),
            (NOW_S + 301, Err(SignatureError::Stale)),
            (NOW_S - 301, Err(SignatureError::Stale)),
            (i64::MIN, Err(SignatureError::Stale)),
        ] {
            let result = check(TIMESTAMP, SIGNATURE, BODY, now_s);
            assert_eq!(result, expected, "{now_s}");
        }
    }

    #[test]
    fn rejects_malformed_headers() {
        for timestamp in [
            "",
            "-1531420618",
            "+1531420618",
            " 1531420618",
            "1531420618.0",
            "1e9",
            "99999999999999999999",
            "１５３１４２０６１８",
        ] {
            let result = check(timestamp, SIGNATURE, BODY, NOW_S);
            assert_eq!(result, Err(SignatureError::Timestamp), "{timestamp}");
        }
        let upper = SIGNATURE.replacen("v0", "v1", 1);
        for signature in [
            "",
            "v0=",
            "v0",
            &SIGNATURE[3..],
            &upper,
            &SIGNATURE[..65],
            &format!("{SIGNATURE}00"),
            "v0=zz",
            "v0=é",
        ] {
            let result = check(TIMESTAMP, signature, BODY, NOW_S);
            assert_eq!(result, Err(SignatureError::Form), "{signature}");
        }
    }

    proptest! {
        #[test]
        fn rejects_arbitrary_signatures(
            timestamp in "\\PC{0,20}|[0-9]{1,12}", signature in "\\PC{0,80}|v0=[0-9a-f]{64}",
            body in proptest::collection::vec(any::<u8>(), 0..200), now_s in any::<i64>(),
        ) {
            prop_assert!(verify(&Secret::new(SECRET), &timestamp, &signature, &body, now_s).is_err());
        }
    }
}
