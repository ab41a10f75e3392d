//! Signs requests with Signature Version 4, using the `aws-sigv4` crate.

use super::credentials::AccessKeys;
use aws_credential_types::Credentials;
use aws_sigv4::http_request::{
    PayloadChecksumKind, SignableBody, SignableRequest, SigningSettings, sign,
};
use aws_sigv4::sign::v4;
use std::time::{Duration, UNIX_EPOCH};

/// The request to sign.
pub(super) struct UnsignedRequest<'a> {
    pub method: &'a str,
    pub url: &'a str,
    pub headers: &'a [(&'static str, String)],
    pub body: &'a [u8],
}

/// The scope and time of a signature.
pub(super) struct SigningScope<'a> {
    pub region: &'a str,
    pub service: &'a str,
    /// Seconds since the Unix epoch. AWS refuses the request a fixed time later, which limits how
    /// long a write can be in flight.
    pub at_s: i64,
}

/// Returns the headers to add to the request.
///
/// # Errors
/// Returns an error if the request is invalid. The message never contains a key.
pub(super) fn signature_headers(
    request: &UnsignedRequest<'_>,
    scope: &SigningScope<'_>,
    keys: &AccessKeys,
) -> Result<Vec<(String, String)>, String> {
    let token = keys.token.as_ref().map(|token| token.expose().to_owned());
    let identity =
        Credentials::new(keys.id.clone(), keys.secret.expose(), token, None, "picket").into();
    let time = UNIX_EPOCH
        + Duration::from_secs(u64::try_from(scope.at_s).map_err(|_| "the clock is before 1970")?);
    let mut settings = SigningSettings::default();
    if scope.service == "s3" {
        settings.payload_checksum_kind = PayloadChecksumKind::XAmzSha256;
    }
    let parameters = v4::SigningParams::builder()
        .identity(&identity)
        .region(scope.region)
        .name(scope.service)
        .time(time)
        .settings(settings)
        .build()
        .map_err(|e| e.to_string())?
        .into();
    let headers = request
        .headers
        .iter()
        .map(|(name, value)| (*name, value.as_str()));
    let signable = SignableRequest::new(
        request.method,
        request.url,
        headers,
        SignableBody::Bytes(request.body),
    )
    .map_err(|e| e.to_string())?;
    let (instructions, _) = sign(signable, &parameters)
        .map_err(|e| e.to_string())?
        .into_parts();
    Ok(instructions
        .headers()
        .map(|(name, value)| (name.to_owned(), value.to_owned()))
        .collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use picket_core::secret::Secret;

    /// The example from AWS's documentation "Signature Version 4 signing process": ListUsers
    /// of IAM, 30 August 2015.
    #[test]
    fn the_documented_example_has_the_documented_signature() {
        let keys = AccessKeys {
            id: "AKIDEXAMPLE".into(),
            secret: Secret::new("wJalrXUtnFEMI/K7MDENG+bPxRfiCYEXAMPLEKEY"),
            token: None,
            expires_s: None,
        };
        let request = UnsignedRequest {
            method: "GET",
            url: "https://iam.amazonaws.com/?Action=ListUsers&Version=2010-05-08",
            headers: &[(
                "content-type",
                "application/x-www-form-urlencoded; charset=utf-8".to_owned(),
            )],
            body: b"",
        };
        let scope = SigningScope {
            region: "us-east-1",
            service: "iam",
            at_s: 1_440_938_160,
        };
        let headers = signature_headers(&request, &scope, &keys).unwrap();
        let value = |name: &str| {
            headers
                .iter()
                .find(|(n, _)| n.eq_ignore_ascii_case(name))
                .map(|(_, v)| v.as_str())
        };
        assert_eq!(value("x-amz-date"), Some("20150830T123600Z"));
        assert_eq!(
            value("authorization"),
            Some(
                "AWS4-HMAC-SHA256 Credential=AKIDEXAMPLE/20150830/us-east-1/iam/aws4_request, \
                 SignedHeaders=content-type;host;x-amz-date, \
                 Signature=5d672d79c15b13162d9279b0855cfba6789a8edb4c82c400e06b5924a6f2b5d7"
            )
        );
    }
}
