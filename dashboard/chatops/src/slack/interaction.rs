//! Parses the request that Slack sends when a button is clicked: a form with the `payload` of
//! `block_actions` (Slack, "block_actions payload").

use super::button::{ApprovalRequest, ButtonAction, ButtonError, ButtonKey};
use super::response_url::{ResponseOrigin, ResponseUrl};
use crate::people::SlackUser;
use picket_core::action::Digest;
use picket_core::ids::{EntryId, RequestId};
use picket_core::investigation::OfferVerdict;
use picket_core::time::Timestamp;
use serde::Deserialize;

/// The `action_id` of the link button. Slack reports its clicks too and expects
/// only an acknowledgement.
pub const OPEN_ACTION_ID: &str = "picket_open";

/// The Slack workspace, app and response origin that a button click must match.
#[derive(Clone, Debug)]
pub struct AllowedSource {
    /// The workspace id; `None` accepts any.
    pub team: Option<String>,
    /// The app id; `None` accepts any.
    pub app: Option<String>,
    /// The origin that responses may be sent to.
    pub origin: ResponseOrigin,
}

/// Why a payload is not accepted.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PayloadError {
    /// The payload does not match Slack's documentation.
    #[error("the payload is malformed: {0}")]
    Malformed(String),
    /// The payload is from another workspace or app.
    #[error("the payload is not from the configured {0}")]
    Foreign(&'static str),
}

/// A parsed request.
#[derive(Clone, Debug, PartialEq)]
pub enum Interaction {
    /// A click on a button that approves or denies. The button's signature is not verified yet.
    Press(Box<UnverifiedButtonClick>),
    /// Another interaction that needs no response, such as the link to the dashboard.
    Other,
}

/// A Slack button click whose signed `value` has not been verified yet.
#[derive(Clone, Debug, PartialEq)]
pub struct UnverifiedButtonClick {
    /// The account that clicked the button.
    pub user: SlackUser,
    /// The address for the response.
    pub response_url: ResponseUrl,
    verb: ButtonAction,
    value: String,
    action_ts: String,
    pressed_at: Timestamp,
}

/// A click on a button that Picket signed and that has not expired. Only
/// [`UnverifiedButtonClick::verify`] creates values of this type.
#[derive(Clone, Debug, PartialEq)]
pub struct VerifiedButtonClick {
    /// The account that clicked the button, as signed by Slack.
    pub user: SlackUser,
    pub verb: ButtonAction,
    pub entry: EntryId,
    /// Digest of the action that the message showed.
    pub digest: Digest,
    /// The number of emergency stops so far when the message was posted.
    pub stop_epoch: u64,
    /// The approval deadline on the mesh's clock, which a demo may speed up.
    pub expires: Timestamp,
    /// The model's warning that the message showed.
    pub warning: Option<OfferVerdict>,
    /// The address for the response.
    pub response_url: ResponseUrl,
    /// When the button was clicked, on Slack's clock.
    pub pressed_at: Timestamp,
    /// The request id. It is the same for repeated deliveries of one button click.
    pub request_id: RequestId,
}

impl UnverifiedButtonClick {
    #[must_use]
    pub const fn verb(&self) -> ButtonAction {
        self.verb
    }

    /// Verifies the button. `now` is the time on the mesh's clock.
    ///
    /// # Errors
    /// Returns an error if the button was altered, was not signed with this key, or has expired.
    pub fn verify(
        self,
        key: &ButtonKey,
        now: Timestamp,
    ) -> Result<VerifiedButtonClick, ButtonError> {
        let ApprovalRequest {
            entry,
            digest,
            stop_epoch,
            expires,
            warning,
        } = key.verify(self.verb, &self.value, now)?;
        let once = [
            self.action_ts.as_str(),
            self.user.as_str(),
            self.verb.as_str(),
            entry.as_str(),
            digest.0.as_str(),
        ]
        .join("|");
        let request_id = RequestId(format!(
            "slack-{}-{}",
            self.verb.as_str(),
            &Digest::of(once.as_bytes()).0[..32]
        ));
        let Self {
            user,
            response_url,
            verb,
            pressed_at,
            ..
        } = self;
        Ok(VerifiedButtonClick {
            user,
            verb,
            entry,
            digest,
            stop_epoch,
            expires,
            warning,
            response_url,
            pressed_at,
            request_id,
        })
    }
}

#[derive(Deserialize)]
struct InteractionPayload {
    #[serde(rename = "type")]
    kind: String,
    user: Option<IdObject>,
    team: Option<IdObject>,
    api_app_id: Option<String>,
    response_url: Option<String>,
    #[serde(default)]
    actions: Vec<BlockAction>,
}

#[derive(Deserialize)]
struct IdObject {
    id: String,
}

#[derive(Deserialize)]
struct BlockAction {
    action_id: String,
    value: Option<String>,
    action_ts: Option<String>,
}

/// Parses the body of a request with a valid signature.
///
/// # Errors
/// Returns [`PayloadError`] if the payload does not match the documentation, is from another
/// workspace or app, or names a response address outside Slack.
pub fn parse_interaction(
    body: &[u8],
    expected: &AllowedSource,
) -> Result<Interaction, PayloadError> {
    let malformed = |why: &str| PayloadError::Malformed(why.to_owned());
    let payload = {
        let mut payloads = form_urlencoded::parse(body).filter(|(name, _)| name == "payload");
        let first = payloads.next().ok_or_else(|| malformed("no `payload`"))?.1;
        if payloads.next().is_some() {
            return Err(malformed("more than one `payload`"));
        }
        first
    };
    // The parser's message may quote the payload, so report only the position.
    let payload: InteractionPayload = serde_json::from_str(&payload).map_err(|e| {
        PayloadError::Malformed(format!(
            "it is not valid JSON for a Slack interaction (column {})",
            e.column()
        ))
    })?;
    let is = |wanted: &Option<String>, got: Option<&str>| {
        wanted.as_deref().is_none_or(|wanted| got == Some(wanted))
    };
    if !is(&expected.team, payload.team.as_ref().map(|t| t.id.as_str())) {
        return Err(PayloadError::Foreign("workspace"));
    }
    if !is(&expected.app, payload.api_app_id.as_deref()) {
        return Err(PayloadError::Foreign("app"));
    }
    if payload.kind != "block_actions" {
        return Ok(Interaction::Other);
    }
    let [action] = payload.actions.as_slice() else {
        return Err(malformed("not exactly one action"));
    };
    if action.action_id == OPEN_ACTION_ID {
        return Ok(Interaction::Other);
    }
    let verb = ButtonAction::from_action_id(&action.action_id)
        .ok_or_else(|| malformed("unknown action"))?;
    let user = payload.user.ok_or_else(|| malformed("no user"))?;
    let user = SlackUser::new(&user.id)
        .map_err(|why| PayloadError::Malformed(format!("the user {why}")))?;
    let response_url = payload
        .response_url
        .ok_or_else(|| malformed("no response_url"))?;
    let response_url = expected
        .origin
        .check(&response_url)
        .map_err(PayloadError::Malformed)?;
    let value = action
        .value
        .clone()
        .ok_or_else(|| malformed("the button has no value"))?;
    let action_ts = action
        .action_ts
        .clone()
        .ok_or_else(|| malformed("no action_ts"))?;
    let pressed_at =
        parse_timestamp(&action_ts).ok_or_else(|| malformed("action_ts is not a timestamp"))?;
    Ok(Interaction::Press(Box::new(UnverifiedButtonClick {
        user,
        response_url,
        verb,
        value,
        action_ts,
        pressed_at,
    })))
}

/// Parses a Slack timestamp such as `1548426417.840180`: seconds and a fraction.
fn parse_timestamp(text: &str) -> Option<Timestamp> {
    let (s, fraction) = text.split_once('.').unwrap_or((text, "0"));
    let digits = |t: &str, max: usize| {
        !t.is_empty() && t.len() <= max && t.bytes().all(|b| b.is_ascii_digit())
    };
    if !digits(s, 12) || !digits(fraction, 9) {
        return None;
    }
    let ms: i64 = format!("{fraction:0<3}").get(..3)?.parse().ok()?;
    Some(Timestamp(s.parse::<i64>().ok()? * 1000 + ms))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use serde_json::{Value, json};

    fn allowed_source() -> AllowedSource {
        AllowedSource {
            team: Some("T1AB".into()),
            app: Some("A1AB".into()),
            origin: ResponseOrigin::new("https://hooks.slack.com").unwrap(),
        }
    }

    fn test_button_key() -> ButtonKey {
        ButtonKey::new(&[7; 32])
    }

    fn sample_approval_request() -> ApprovalRequest {
        ApprovalRequest {
            entry: "act-7".into(),
            digest: Digest::of(b"work"),
            stop_epoch: 3,
            expires: Timestamp(1000),
            warning: None,
        }
    }

    fn sample_payload() -> Value {
        json!({
            "type": "block_actions", "api_app_id": "A1AB", "trigger_id": "12466734323.1395872398",
            "team": { "id": "T1AB", "domain": "ops" }, "user": { "id": "U1AB", "username": "kim", "team_id": "T1AB" },
            "container": { "type": "message", "message_ts": "1548261231.000200", "channel_id": "C1AB", "is_ephemeral": false },
            "channel": { "id": "C1AB", "name": "ops" }, "response_url": "https://hooks.slack.com/actions/T1AB/1/2",
            "actions": [{
                "type": "button", "block_id": "b", "action_id": "picket_approve", "text": { "type": "plain_text", "text": "Approve" },
                "value": test_button_key().sign(ButtonAction::Approve, &sample_approval_request()).unwrap(), "action_ts": "1548426417.840180",
            }],
        })
    }

    fn encode_as_form(payload: &Value) -> Vec<u8> {
        form_urlencoded::Serializer::new(String::new())
            .append_pair("payload", &payload.to_string())
            .finish()
            .into_bytes()
    }

    fn parse_payload_with_field(pointer: &str, value: Value) -> Result<Interaction, PayloadError> {
        let mut altered = sample_payload();
        *altered.pointer_mut(pointer).unwrap() = value;
        parse_interaction(&encode_as_form(&altered), &allowed_source())
    }

    fn verified(parsed: Result<Interaction, PayloadError>) -> VerifiedButtonClick {
        let Ok(Interaction::Press(press)) = parsed else {
            panic!("not a button click: {parsed:?}");
        };
        press.verify(&test_button_key(), Timestamp(0)).unwrap()
    }

    fn valid_button_click() -> VerifiedButtonClick {
        let body = encode_as_form(&sample_payload());
        verified(parse_interaction(&body, &allowed_source()))
    }

    #[test]
    fn parses_button_click() {
        let press = valid_button_click();
        assert_eq!(
            (press.user.as_str(), press.verb, press.stop_epoch),
            ("U1AB", ButtonAction::Approve, 3)
        );
        assert_eq!(
            (press.entry, press.digest, press.pressed_at),
            (
                "act-7".into(),
                Digest::of(b"work"),
                Timestamp(1_548_426_417_840)
            )
        );
        assert!(press.request_id.0.starts_with("slack-approve-") && press.request_id.0.len() <= 64);
    }

    #[test]
    fn request_id_identifies_button_click() {
        let id = valid_button_click().request_id;
        assert_eq!(valid_button_click().request_id, id);
        for (pointer, value) in [
            ("/actions/0/action_ts", "1548426417.840181"),
            ("/user/id", "U2AB"),
        ] {
            let other = verified(parse_payload_with_field(pointer, json!(value)));
            assert_ne!(other.request_id, id, "{pointer}");
        }
    }

    #[test]
    fn classifies_other_payloads() {
        let other = || Ok(Interaction::Other);
        let foreign = |what| Err(PayloadError::Foreign(what));
        for (pointer, value, expected) in [
            ("/actions/0/action_id", json!(OPEN_ACTION_ID), other()),
            ("/type", json!("message_action"), other()),
            ("/team/id", json!("T2AB"), foreign("workspace")),
            ("/team", Value::Null, foreign("workspace")),
            ("/api_app_id", json!("A2AB"), foreign("app")),
        ] {
            let parsed = parse_payload_with_field(pointer, value);
            assert_eq!(parsed, expected, "{pointer}");
        }
        for (pointer, value) in [
            ("/actions", json!([])),
            ("/actions/0/action_id", json!("other")),
            ("/actions/0/value", Value::Null),
            ("/actions/0/action_ts", json!("soon")),
            ("/user", Value::Null),
            ("/user/id", json!("<!channel>")),
            ("/response_url", json!("https://evil.example/")),
            ("/response_url", Value::Null),
        ] {
            assert!(
                matches!(
                    parse_payload_with_field(pointer, value.clone()),
                    Err(PayloadError::Malformed(_))
                ),
                "{pointer} {value}"
            );
        }
        for body in [
            &b""[..],
            b"payload=",
            b"payload=%7B",
            b"payload=[]",
            b"other=1",
            b"payload={}&payload={}",
            b"\xff\xfe",
        ] {
            assert!(matches!(
                parse_interaction(body, &allowed_source()),
                Err(PayloadError::Malformed(_))
            ));
        }
    }

    proptest! {
        #[test]
        fn arbitrary_bytes_are_never_a_press(bytes in proptest::collection::vec(any::<u8>(), 0..400), text in "\\PC{0,200}") {
            let wrapped = [b"payload=", bytes.as_slice()].concat();
            for body in [bytes.as_slice(), &wrapped, &encode_as_form(&Value::String(text.clone())), &encode_as_form(&json!({ "type": text, "actions": [{}] }))] {
                let read = parse_interaction(body, &allowed_source());
                prop_assert!(!matches!(read, Ok(Interaction::Press(_))));
            }
        }

        #[test]
        fn corrupted_press_never_changes_approval_request(at in 0usize..600, byte in any::<u8>()) {
            let mut body = encode_as_form(&sample_payload());
            let at = at % body.len();
            body[at] = byte;
            if let Ok(Interaction::Press(press)) = parse_interaction(&body, &allowed_source()) {
                // However the payload is corrupted, verification either returns the original
                // approval request or fails.
                if let Ok(press) = press.verify(&test_button_key(), Timestamp(0)) {
                    prop_assert_eq!(press.digest, sample_approval_request().digest);
                    prop_assert_eq!(press.entry, sample_approval_request().entry);
                }
            }
        }
    }
}
