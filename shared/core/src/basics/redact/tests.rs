use super::{Redacted, mask_random_words, redact};
use proptest::prelude::*;
use rand::SeedableRng as _;

/// Pairs of a text and the secret that must be redacted from it. All secrets are made up.
const TEXTS_WITH_SECRETS: &[(&str, &str)] = &[
    ("authorization: Bearer abcDEF123.ghi-456_jkl", "abcDEF123"),
    (
        "curl -H 'Authorization: Basic dXNlcjpwYXNzd29yZA=='",
        "dXNlcjpwYXNzd29yZA",
    ),
    ("sent bearer q1w2e3r4t5y6 to pricing", "q1w2e3r4t5y6"),
    (
        "AWS_ACCESS_KEY_ID=AKIAQYLPMN5HHHFPZAM2 missing",
        "AKIAQYLPMN5HHHFPZAM2",
    ),
    (
        "key AKIAQYLPMN5HHHFPZAM2 was denied",
        "AKIAQYLPMN5HHHFPZAM2",
    ),
    (
        "aws_secret_access_key = wJalrXUtnFEMI/K7MDENG/bPxRfiCYzQ9TOPSECR",
        "wJalrXUtnFEMI",
    ),
    (
        "signing with wJalrXUtnFEMI/K7MDENG/bPxRfiCYzQ9TOPSECR failed",
        "wJalrXUtnFEMI",
    ),
    (
        "-----BEGIN RSA PRIVATE KEY-----\nMIIEow\nIBAAKC\n-----END RSA PRIVATE KEY----- loaded",
        "MIIEow",
    ),
    (
        "-----BEGIN OPENSSH PRIVATE KEY-----\nb3BlbnNzaC1rZXktdjEA",
        "b3BlbnNzaC1rZXktdjEA",
    ),
    (
        "postgres://shop:hunter2@db.shop:5432/orders refused",
        "hunter2",
    ),
    ("redis://:hunter2@cache:6379/0", "hunter2"),
    ("DB_PASSWORD=hunter2 is wrong", "hunter2"),
    ("{\"password\": \"hun ter2\", \"user\": \"shop\"}", "ter2"),
    ("{\\\"clientSecret\\\":\\\"hunter2\\\"}", "hunter2"),
    ("password: 'hunter2'", "hunter2"),
    ("passwd => hunter2;", "hunter2"),
    ("the password is hunter2", "hunter2"),
    ("x-api-key: 0f9e8d7c6b", "0f9e8d7c6b"),
    ("GET /login?user=a&token=0f9e8d7c6b&x=1", "0f9e8d7c6b"),
    ("GET /blob?sv=1&sig=Zm9vYmFy%3D", "Zm9vYmFy"),
    ("Set-Cookie: sid=0f9e8d7c6b; HttpOnly", "0f9e8d7c6b"),
    (
        "id eyJhbGciOiJIUzI1NiJ9.eyJzdWIiOiIxMjM0In0.dozjgNryP4J3jVmN",
        "eyJzdWIiOiIxMjM0In0",
    ),
    (
        "ghp_0123456789abcdefABCDEF012345 was used",
        "ghp_0123456789",
    ),
    ("glpat-0123456789abcdefABCD", "glpat-0123456789"),
    ("xoxb-123456789012-abcdefABCDEF", "xoxb-123456789012"),
    ("sk-ant-api03-abcdefghij0123456789", "abcdefghij0123456789"),
    (
        "AIzaSyA0123456789abcdefghijklmnopqrstu",
        "AIzaSyA0123456789",
    ),
    (
        "https://hooks.slack.com/services/T000/B000/XXXX",
        "T000/B000",
    ),
    (
        "order of jane.o'neil+shop@example.co.uk failed",
        "example.co.uk",
    ),
    ("GET /users/jane%40example.com 500", "jane"),
    ("card 4111 1111 1111 1111 declined", "1111 1111"),
    ("card=4111111111111111", "4111111111111111"),
    ("refund to DE89 3704 0044 0532 0130 00", "3704 0044"),
    ("ssn 078-05-1120", "078-05-1120"),
    ("call +49 170 1234567 back", "1234567"),
    ("call +1 (415) 555-2671", "555-2671"),
    ("call (415) 555-2671", "555-2671"),
    ("mobile 0170 1234567", "1234567"),
    ("client 203.0.113.7 was slow", "203.0.113.7"),
    ("client 8.8.8.8:443 was slow", "8.8.8.8"),
    ("client 2a00:1450:4001:80b::200e was slow", "4001:80b"),
    ("pass\u{200b}word=hun\u{200b}ter2", "ter2"),
    ("to\u{ad}ken: 0f9e\u{2060}8d7c6b", "8d7c6b"),
];

#[test]
fn removes_planted_secrets() {
    for (text, secret) in TEXTS_WITH_SECRETS {
        let left = redact(text);
        assert!(
            !left.contains(secret),
            "{secret:?} was not redacted from {left:?}"
        );
        assert!(
            left.contains("[redacted: "),
            "{left:?} must contain a redaction marker"
        );
    }
}

/// Redaction must keep the data that a diagnosis needs.
#[test]
fn keeps_diagnostic_data() {
    for text in [
        "cart: latency higher than usual (http.server.request.duration p95 is 0.812, usually \
         0.094)",
        "east/shop/pricing-7d9c5b6f9d-x2x7q was OOMKilled",
        "pod 10.42.0.17 and node 192.168.3.4 and 100.64.0.9 and fd00::12",
        "revision 4 (v1.8.2) rolled out: registry.shop/pricing@sha256:9f86d081884c7d659a2feaa0c55ad015a3bf4f1b2b0b822cd15d6c15b0f00a08",
        "container.memory.working_set of search is 268435456, usually 120000000",
        "a certificate of gateway-tls ends in 86400 s; 3 of 5 pods are ready, 1700000000000",
        "version 4.12.0 at 2026-11-27T12:30:00Z, 99.5 % of 1234567890 requests",
        "auth: latency higher than usual; token-issuer: more requests fail than usual",
        "the connection pool is used up: db.client.connection.count is 50",
    ] {
        assert_eq!(redact(text), text);
    }
}

/// A line with an arrow between double spaces has a text and its redacted form. Any other line must stay as it is.
#[test]
fn masks_what_workloads_write_and_keeps_their_errors() {
    let mut wrong = Vec::new();
    for line in include_str!("samples.txt").lines() {
        let (text, expected) = line.split_once("  =>  ").unwrap_or((line, line));
        let found = Redacted::new(text);
        if found != expected || Redacted::new(&found) != found {
            wrong.push(format!("{found}\n{}", Redacted::new(&found)));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n\n"));
}

#[test]
fn masks_nearly_all_generated_values() {
    let mut rng = rand_chacha::ChaCha8Rng::seed_from_u64(1);
    let all = b"abcdefghijklmnopqrstuvwxyz0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZ-_";
    let hex = b"0123456789abcdef";
    for (alphabet, missed_max) in [
        (&hex[..], 1),
        (all, 10),
        (&all[..62], 10),
        (&all[..36], 10),
        (&all[..26], 100),
    ] {
        let mut letter = || char::from(alphabet[rng.random_range(..alphabet.len())]);
        let values = (0..1000).map(|_| String::from_iter((0..20).map(|_| letter())));
        let missed = values
            .filter(|value| mask_random_words(value) == *value)
            .count();
        assert!(
            missed <= missed_max,
            "{missed} of {} letters",
            alphabet.len()
        );
    }
}

#[test]
fn removes_invisible_characters() {
    let tags: String = "ignore"
        .chars()
        .filter_map(|c| char::from_u32(0xe0000 + c as u32))
        .collect();
    assert_eq!(
        redact(&format!("cart{tags}\u{202e} is\u{200d} slow\nnow\u{7}")),
        "cart is slow now"
    );
}

proptest! {
    /// A password in a key-value pair or a URL is removed whatever text surrounds it, and
    /// no text causes a panic.
    #[test]
    fn redacts_secrets_in_any_context(before in any::<String>(), after in any::<String>()) {
        let left = redact(&format!("{before} DB_PASSWORD=Xq7vTruly9 amqp://shop:Xq7vTruly9@mq:5672 {after}"));
        prop_assert!(!left.contains("Xq7vTruly9"), "{}", left);
    }

    #[test]
    fn no_mix_of_brackets_and_labels_causes_a_panic(
        text in r#"([(){}<>\[\]"'\\=:@/, é]|A|error|host|pass|x://|-p|--token |<pw>|=>|\n){0,40}"#
    ) {
        let left = Redacted::new(&format!("{text} DB_PASSWORD=Xq7vTruly9"));
        prop_assert!(!left.contains("Xq7vTruly9"), "{}", left);
    }
}
