//! Tokens that give a web client the rights of a `[[client]]` for some time. They are JSON Web
//! Tokens with HS256 (RFC 7519), so that web servers in any language can make them.

use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD as BASE64;
use ring::hmac;
use serde::Deserialize;
use serde::de::DeserializeOwned;

use crate::keys::KeyPair;

/// The purpose of the derived key.
const FOR_TOKENS: &str = "zmesh client tokens 1";

const HEADER: &str = r#"{"alg":"HS256","typ":"JWT"}"#;

/// What a token says.
#[derive(Debug, PartialEq, Deserialize)]
pub(super) struct Claims {
    /// The name of the rule.
    pub(super) sub: String,
    /// The end and the start of its validity, in seconds since 1970.
    pub(super) exp: f64,
    #[serde(default)]
    pub(super) nbf: f64,
}

#[derive(Deserialize)]
struct Header {
    alg: String,
}

/// The secret with which tokens are signed. It does not reveal the key of the mesh.
pub fn token_key(key: &KeyPair) -> String {
    let derived = blake3::Hash::from_bytes(key.derive(FOR_TOKENS));
    derived.to_hex().to_string()
}

/// A token for a client, which expires at this time in seconds since 1970.
pub fn sign_token(token_key: &str, client: &str, expires: u64) -> String {
    let claims = serde_json::json!({"sub": client, "exp": expires}).to_string();
    let signed = format!("{}.{}", BASE64.encode(HEADER), BASE64.encode(claims));
    let signature = hmac::sign(&hmac_key(token_key), signed.as_bytes());
    format!("{signed}.{}", BASE64.encode(signature))
}

pub(super) fn hmac_key(token_key: &str) -> hmac::Key {
    hmac::Key::new(hmac::HMAC_SHA256, token_key.as_bytes())
}

/// The claims of a token that one of these keys has signed, or why it is invalid.
pub(super) fn verify(keys: &[hmac::Key], token: &str) -> Result<Claims, &'static str> {
    let malformed = "the token must be a JWT with HS256, `sub` and `exp`: see `zmesh token`";
    let (signed, signature) = token.rsplit_once('.').ok_or(malformed)?;
    let (header, claims) = signed.split_once('.').ok_or(malformed)?;
    let signature = BASE64.decode(signature).map_err(|_| malformed)?;
    parse(header)
        .filter(|it: &Header| it.alg == "HS256")
        .ok_or(malformed)?;
    let has_signed = |key| hmac::verify(key, signed.as_bytes(), &signature).is_ok();
    if !keys.iter().any(has_signed) {
        return Err(
            "the token is not of this mesh: make it with `zmesh token`, or sign it with \
                    the output of `zmesh key --token-key`",
        );
    }
    parse(claims).ok_or(malformed)
}

fn parse<T: DeserializeOwned>(part: &str) -> Option<T> {
    serde_json::from_slice(&BASE64.decode(part).ok()?).ok()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_token_is_valid_only_unchanged_and_with_its_key(
            client in "\\PC{0,20}",
            expires: u32,
            at: prop::sample::Index,
            other in "[A-Za-z0-9.]",
        ) {
            let (token, keys) = (sign_token("own", &client, expires.into()), [hmac_key("own")]);
            let claims = verify(&keys, &token).unwrap();
            prop_assert_eq!((claims.sub, claims.exp), (client, expires.into()));
            prop_assert!(verify(&[hmac_key("other")], &token).is_err());
            let (mut changed, at) = (token.clone(), at.index(token.len()));
            changed.replace_range(at..=at, &other);
            prop_assert_eq!(verify(&keys, &changed).is_ok(), changed == token);
        }
    }

    #[test]
    fn a_token_without_a_signature_or_an_end_is_invalid() {
        let key = hmac_key("own");
        let token = |header: &str, claims: &str| {
            let signed = format!("{}.{}", BASE64.encode(header), BASE64.encode(claims));
            let signature = BASE64.encode(hmac::sign(&key, signed.as_bytes()));
            verify(std::slice::from_ref(&key), &format!("{signed}.{signature}"))
        };
        assert!(token(HEADER, r#"{"sub":"a","exp":1.5,"iat":1}"#).is_ok());
        assert!(token(HEADER, r#"{"sub":"a"}"#).is_err());
        assert!(token(r#"{"alg":"none"}"#, r#"{"sub":"a","exp":1}"#).is_err());
    }
}
