//! Validates the address for the response to a button click. It comes from outside, so it must
//! match the configured origin.

use reqwest::Url;
use std::fmt;

/// A validated address. Anyone who knows it can write to the channel, so `Debug` hides it.
#[derive(Clone, PartialEq, Eq)]
pub struct ResponseUrl(Url);

impl fmt::Debug for ResponseUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ResponseUrl(hidden)")
    }
}

impl ResponseUrl {
    #[must_use]
    pub const fn url(&self) -> &Url {
        &self.0
    }
}

/// The only origin that responses are sent to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ResponseOrigin(Url);

impl ResponseOrigin {
    /// Accepts `https://HOST`, and for tests http on loopback addresses.
    ///
    /// # Errors
    /// Returns why the address is invalid.
    pub fn new(text: &str) -> Result<Self, String> {
        crate::http::parse_secure_url(text).map(Self)
    }

    /// Validates an address from a button click: same scheme, host and port, no user or password,
    /// and at most 2048 characters.
    ///
    /// # Errors
    /// Returns why the address is invalid, without quoting it.
    pub fn check(&self, text: &str) -> Result<ResponseUrl, String> {
        let url =
            crate::http::parse_secure_url(text).map_err(|why| format!("the response_url {why}"))?;
        if url.origin() == self.0.origin() {
            Ok(ResponseUrl(url))
        } else {
            Err("the response_url does not point to Slack".to_owned())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn accepts_only_slack_origin() {
        let slack = ResponseOrigin::new("https://hooks.slack.com").unwrap();
        assert!(
            slack
                .check("https://hooks.slack.com/actions/T1/2/3")
                .is_ok()
        );
        for bad in [
            "http://hooks.slack.com/actions/T1",
            "https://hooks.slack.com.evil.example/",
            "https://evil.example/?https://hooks.slack.com/",
            "https://hooks.slack.com@evil.example/",
            "https://user@hooks.slack.com/",
            "https://hooks.slack.com:444/",
            "https://169.254.169.254/latest",
            "file:///etc/passwd",
            "hooks.slack.com",
            "",
        ] {
            assert!(slack.check(bad).is_err(), "{bad}");
        }
        let url = slack
            .check("https://hooks.slack.com/actions/secret")
            .unwrap();
        assert_eq!(format!("{url:?}"), "ResponseUrl(hidden)");
    }

    #[test]
    fn allows_http_only_on_loopback() {
        let local = ResponseOrigin::new("http://127.0.0.1:4000").unwrap();
        assert!(local.check("http://127.0.0.1:4000/r").is_ok());
        assert!(local.check("http://127.0.0.1:4001/r").is_err());
        assert!(local.check("https://hooks.slack.com/r").is_err());
        assert!(ResponseOrigin::new("http://10.0.0.1").is_err());
    }
}
