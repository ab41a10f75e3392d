//! Checks an ID token (OpenID Connect Core 1.0, 3.1.3.7), and reads a user from its claims.

use super::ProviderUser;
use crate::accounts::{Identity, Source};
use crate::secret::decode;
use picket_core::config::IdentityProvider;
use picket_core::time::Timestamp;
use ring::signature::{self, RsaParameters, RsaPublicKeyComponents, UnparsedPublicKey};
use serde_json::Value;

/// How far the provider's clock may differ from this one.
const CLOCK_SKEW_MS: i64 = 60_000;

/// What an ID token must say.
pub(super) struct Expected<'a> {
    pub issuer: &'a str,
    pub client_id: &'a str,
    pub nonce: &'a str,
    /// The user must have signed in at the provider since then.
    pub signed_in_since: Option<Timestamp>,
    pub now: Timestamp,
}

/// Returns the claims of a token that one of `keys`, a JWK set, has signed.
pub(super) fn verify(token: &str, keys: &Value, expected: &Expected<'_>) -> Result<Value, String> {
    let json = |part: &str| serde_json::from_slice::<Value>(&decode(part)?).ok();
    let parts = token.rsplit_once('.').and_then(|(signed, signature)| {
        let (header, claims) = signed.split_once('.')?;
        Some((signed, json(header)?, json(claims)?, decode(signature)?))
    });
    let (signed, header, claims, signature) = parts.ok_or("the ID token is not a signed JWT")?;
    let algorithm = header["alg"].as_str().unwrap_or_default();
    let fits = |key: &&Value| {
        (header["kid"].is_null() || key["kid"] == header["kid"])
            && key["use"].as_str().is_none_or(|used| used == "sig")
            && key["alg"].as_str().is_none_or(|only| only == algorithm)
    };
    let mut keys = keys["keys"].as_array().into_iter().flatten().filter(fits);
    if !keys.any(|key| check_signature(algorithm, key, signed.as_bytes(), &signature).is_some()) {
        return Err(format!(
            "none of the provider's keys has signed the ID token with `{algorithm}`; Picket \
             accepts RS256 to RS512, PS256 to PS512, ES256, ES384 and EdDSA"
        ));
    }
    check_claims(&claims, expected)?;
    Ok(claims)
}

/// Knows no algorithm without a public key, so `none` and `HS256` fail.
fn check_signature(algorithm: &str, key: &Value, signed: &[u8], signature: &[u8]) -> Option<()> {
    let field = |name: &str| decode(key[name].as_str()?);
    let rsa = |parameters: &RsaParameters| {
        let (mut n, e) = (field("n")?, field("e")?);
        // Some providers write the modulus with a sign byte.
        if n.first() == Some(&0) {
            n.remove(0);
        }
        let key = RsaPublicKeyComponents { n, e };
        key.verify(parameters, signed, signature).ok()
    };
    let curve = |algorithm: &'static dyn signature::VerificationAlgorithm, point: Vec<u8>| {
        let key = UnparsedPublicKey::new(algorithm, point);
        key.verify(signed, signature).ok()
    };
    let point = || Some([vec![4], field("x")?, field("y")?].concat());
    match (algorithm, key["kty"].as_str()?) {
        ("RS256", "RSA") => rsa(&signature::RSA_PKCS1_2048_8192_SHA256),
        ("RS384", "RSA") => rsa(&signature::RSA_PKCS1_2048_8192_SHA384),
        ("RS512", "RSA") => rsa(&signature::RSA_PKCS1_2048_8192_SHA512),
        ("PS256", "RSA") => rsa(&signature::RSA_PSS_2048_8192_SHA256),
        ("PS384", "RSA") => rsa(&signature::RSA_PSS_2048_8192_SHA384),
        ("PS512", "RSA") => rsa(&signature::RSA_PSS_2048_8192_SHA512),
        ("ES256", "EC") => curve(&signature::ECDSA_P256_SHA256_FIXED, point()?),
        ("ES384", "EC") => curve(&signature::ECDSA_P384_SHA384_FIXED, point()?),
        ("EdDSA" | "Ed25519", "OKP") => curve(&signature::ED25519, field("x")?),
        _ => None,
    }
}

fn check_claims(claims: &Value, expected: &Expected<'_>) -> Result<(), String> {
    let time = |name: &str| {
        claims[name]
            .as_f64()
            .map(|s| Timestamp((s * 1000.0) as i64))
    };
    let audience = texts(&claims["aud"]);
    let party = claims["azp"].as_str();
    let now = expected.now;
    let checks = [
        (
            claims["iss"] == expected.issuer,
            "comes from another issuer",
        ),
        (
            audience.contains(&expected.client_id)
                && party.map_or(audience.len() == 1, |party| party == expected.client_id),
            "is meant for another client",
        ),
        (
            claims["nonce"] == expected.nonce,
            "belongs to another sign-in",
        ),
        (claims["sub"].is_string(), "names no subject"),
        (
            time("exp").is_some_and(|end| now < end.plus_ms(CLOCK_SKEW_MS))
                && time("nbf").is_none_or(|start| start <= now.plus_ms(CLOCK_SKEW_MS)),
            "is not valid at this time; compare the clocks of Picket and the provider",
        ),
        (
            expected.signed_in_since.is_none_or(|since| {
                time("auth_time").is_some_and(|at| since <= at.plus_ms(CLOCK_SKEW_MS))
            }),
            "does not show that you signed in again; if the provider cannot ask for that, set \
             sign_in.provider.reauthenticate to false",
        ),
    ];
    match checks.into_iter().find(|(holds, _)| !holds) {
        Some((_, why)) => Err(format!("the ID token {why}")),
        None => Ok(()),
    }
}

/// Reads a claim that is one text or a list of texts.
fn texts(claim: &Value) -> Vec<&str> {
    match claim {
        Value::Array(items) => items.iter().filter_map(Value::as_str).collect(),
        one => one.as_str().into_iter().collect(),
    }
}

/// Looks for the whole name first, because the names of some claims are URLs with dots.
pub(super) fn claim<'a>(claims: &'a Value, name: &str) -> Option<&'a Value> {
    let nested = || name.split('.').try_fold(claims, |at, part| at.get(part));
    let found = claims.get(name).or_else(nested);
    found.filter(|value| !value.is_null())
}

/// Reads the user from the ID token. `user_info` supplies the claims that the token lacks.
pub(super) fn identity(
    token: &Value,
    user_info: Option<&Value>,
    settings: &IdentityProvider,
) -> Result<ProviderUser, String> {
    if user_info.is_some_and(|info| info["sub"] != token["sub"]) {
        return Err("UserInfo describes another user than the ID token".to_owned());
    }
    let sources = || std::iter::once(token).chain(user_info);
    let find = |name: &str| sources().find_map(|claims| claim(claims, name));
    let name_claim = settings.name_claim.as_str();
    let name = find(name_claim).and_then(Value::as_str).ok_or_else(|| {
        format!(
            "the provider sent no claim `{name_claim}`; check sign_in.provider.name_claim and \
             scopes"
        )
    })?;
    // Some providers send the claim as text.
    let says = |claims: &Value, verified: bool| {
        let claim = &claims["email_verified"];
        claim.as_bool() == Some(verified) || claim.as_str() == Some(&verified.to_string())
    };
    let needs_verification = name_claim == "email" && !settings.trust_unverified_addresses;
    if needs_verification && sources().any(|claims| says(claims, false)) {
        return Err(format!(
            "the provider has not verified the address {name}; if users cannot choose their own \
             address there, set sign_in.provider.trust_unverified_addresses, or else another name_claim"
        ));
    }
    let groups = find(&settings.groups_claim).map(texts).unwrap_or_default();
    let is_verified = sources().any(|claims| claims["email"] == name && says(claims, true));
    Ok(ProviderUser {
        identity: Identity {
            name: name.to_owned(),
            groups: groups.into_iter().map(str::to_owned).collect(),
            source: Source::Provider,
        },
        subject: token["sub"].as_str().unwrap_or_default().to_owned(),
        lacks_verification: needs_verification && !is_verified,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::secret::encode;
    use ring::signature::{Ed25519KeyPair, KeyPair as _};
    use serde_json::json;

    const EXPECTED: Expected<'static> = Expected {
        issuer: "https://id.example",
        client_id: "picket",
        nonce: "n",
        signed_in_since: Some(Timestamp(980_000)),
        now: Timestamp(1_000_000),
    };

    fn key(seed: u8) -> Ed25519KeyPair {
        Ed25519KeyPair::from_seed_unchecked(&[seed; 32]).unwrap()
    }

    /// Signs valid claims with `changes` applied, and checks them against the key with seed 1.
    fn check(algorithm: &str, seed: u8, changes: &Value) -> Result<Value, String> {
        let mut claims = json!({
            "iss": "https://id.example", "aud": "picket", "sub": "1", "nonce": "n",
            "exp": 1600, "auth_time": 990,
        });
        for (name, value) in changes.as_object().unwrap() {
            claims[name] = value.clone();
        }
        let header = json!({ "alg": algorithm, "kid": "a" });
        let signed = [header, claims]
            .map(|part| encode(part.to_string()))
            .join(".");
        let token = format!("{signed}.{}", encode(key(seed).sign(signed.as_bytes())));
        let public = encode(key(1).public_key());
        let keys = json!({ "keys": [{ "kty": "OKP", "kid": "a", "x": public }] });
        verify(&token, &keys, &EXPECTED)
    }

    /// OpenSSL made these keys and tokens, so the test does not compare `ring` with itself.
    #[test]
    fn each_algorithm_accepts_its_token_and_refuses_a_tampered_one() {
        let signed: Value =
            serde_json::from_str(include_str!("../../tests/fixtures/id_tokens.json")).unwrap();
        for algorithm in "RS256 RS384 RS512 PS256 PS384 PS512 ES256 ES384 EdDSA Ed25519".split(' ')
        {
            let token = signed["tokens"][algorithm].as_str().unwrap();
            let mut claims = verify(token, &signed, &EXPECTED).expect(algorithm);
            claims["sub"] = "2".into();
            let forged = token.replace(
                token.split('.').nth(1).unwrap(),
                &encode(claims.to_string()),
            );
            let why = verify(&forged, &signed, &EXPECTED).expect_err(algorithm);
            assert!(why.contains("none of the provider's keys"), "{why}");
        }
    }

    #[test]
    fn accepts_only_the_providers_signature() {
        assert_eq!(check("EdDSA", 1, &json!({})).unwrap()["sub"], "1");
        for (algorithm, seed) in [("EdDSA", 2), ("none", 1), ("HS256", 1), ("RS256", 1)] {
            let why = check(algorithm, seed, &json!({})).unwrap_err();
            assert!(why.contains("none of the provider's keys"), "{why}");
        }
    }

    #[test]
    fn refuses_each_wrong_claim() {
        for (changes, cause) in [
            (json!({ "iss": "https://other.example" }), "another issuer"),
            (json!({ "aud": "other" }), "another client"),
            (json!({ "aud": ["picket", "other"] }), "another client"),
            (json!({ "azp": "other" }), "another client"),
            (json!({ "nonce": null }), "another sign-in"),
            (json!({ "sub": null }), "no subject"),
            (json!({ "exp": 900 }), "not valid at this time"),
            (json!({ "exp": null }), "not valid at this time"),
            (json!({ "nbf": 1100 }), "not valid at this time"),
            (json!({ "auth_time": 900 }), "signed in again"),
            (json!({ "auth_time": null }), "signed in again"),
        ] {
            let why = check("EdDSA", 1, &changes).unwrap_err();
            assert!(why.contains(cause), "{changes}: {why}");
        }
        let shared = json!({ "aud": ["other", "picket"], "azp": "picket" });
        assert!(check("EdDSA", 1, &shared).is_ok());
    }

    #[test]
    fn verification_counts_only_for_the_address_beside_it() {
        let token = json!({ "email": "kim@example.com" });
        for (info, lacks_verification) in [
            (
                json!({ "email": "kim@example.com", "email_verified": "true" }),
                false,
            ),
            (
                json!({ "email": "lee@example.com", "email_verified": true }),
                true,
            ),
            (
                json!({ "email": "kim@example.com", "email_verified": 0 }),
                true,
            ),
        ] {
            let user = identity(&token, Some(&info), &IdentityProvider::default()).unwrap();
            assert_eq!(user.lacks_verification, lacks_verification, "{info}");
        }
    }

    #[test]
    fn reads_groups_from_the_token_before_user_info() {
        let groups = |groups_claim: &str, token: Value, info: Value| {
            let settings = IdentityProvider {
                groups_claim: groups_claim.to_owned(),
                ..IdentityProvider::default()
            };
            identity(&token, Some(&info), &settings).map(|user| user.identity.groups.join(","))
        };
        let info = || json!({ "email": "kim@example.com", "groups": ["b", "c"] });
        for (name, token, expected) in [
            ("groups", json!({ "groups": "a" }), "a"),
            ("groups", json!({}), "b,c"),
            ("realm.roles", json!({ "realm": { "roles": ["d"] } }), "d"),
            ("https://x.y/g", json!({ "https://x.y/g": ["e"] }), "e"),
            ("teams", json!({}), ""),
        ] {
            assert_eq!(groups(name, token, info()).unwrap(), expected);
        }
        for (token, info, cause) in [
            (json!({ "sub": "2" }), info(), "another user"),
            (json!({ "email_verified": false }), info(), "not verified"),
            (json!({}), json!({}), "no claim `email`"),
        ] {
            assert!(groups("groups", token, info).unwrap_err().contains(cause));
        }
        let trusting = IdentityProvider {
            trust_unverified_addresses: true,
            ..IdentityProvider::default()
        };
        assert!(
            identity(
                &json!({ "email_verified": false }),
                Some(&info()),
                &trusting
            )
            .is_ok()
        );
    }
}
