//! Tokens that give a web client the rights of a `[[client]]` for some time. They are JSON Web
//! Tokens with HS256 (RFC 7519), so that web servers in any language can make them.

use std::collections::BTreeMap;

use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD as BASE64;
use ring::hmac;
use serde::Deserialize;
use serde::de::DeserializeOwned;

use crate::keys::KeyPair;
use crate::settings::{ClientRule, Right};

/// The context string for deriving the key that signs tokens.
const FOR_TOKENS: &str = "zmesh client tokens 1";

const HEADER: &str = r#"{"alg":"HS256","typ":"JWT"}"#;

/// The claims of a token.
#[derive(Debug, PartialEq, Deserialize)]
pub struct Claims {
    /// The name of the client rule, unless the claim `zmesh` names the rule.
    sub: Option<String>,
    zmesh: Option<Narrowing>,
    /// When the token expires (`exp`) and becomes valid (`nbf`), in seconds since 1970.
    pub(super) exp: f64,
    #[serde(default)]
    pub(super) nbf: f64,
}

/// The claim `zmesh`: the name of a rule, and the prefixes to which some of its rights are
/// narrowed. Earlier releases ignore this claim. They then find no rule in the token, so they
/// refuse it instead of granting too much.
#[derive(Debug, PartialEq, Deserialize)]
struct Narrowing {
    client: String,
    #[serde(flatten)]
    rights: BTreeMap<String, Vec<String>>,
}

impl Claims {
    /// The name of the token's client rule.
    pub(super) fn client(&self) -> &str {
        let name = self.zmesh.as_ref().map(|it| &it.client);
        name.or(self.sub.as_ref()).map_or("", String::as_str)
    }

    /// The rights that both the rule and the token permit, or `None` if the token narrows nothing.
    pub fn narrow(&self, rule: &ClientRule) -> Option<ClientRule> {
        let rights = &self.zmesh.as_ref()?.rights;
        let both = |right: Right| match (rule.prefixes(right), rights.get(right.name())) {
            (Some(own), Some(given)) => Some([within(own, given), within(given, own)].concat()),
            (own, given) => own.map(Vec::from).or(given.cloned()),
        };
        let [publish, subscribe, request, serve, push, work] = Right::ALL.map(both);
        let name = rule.name.clone();
        Some(ClientRule {
            name,
            publish,
            subscribe,
            request,
            serve,
            push,
            work,
            idempotency_scope: rule.idempotency_scope.clone(),
        })
    }
}

/// Those of `prefixes` that begin with one of `wider`.
fn within(prefixes: &[String], wider: &[String]) -> Vec<String> {
    let is_within = |it: &&String| wider.iter().any(|wider| it.starts_with(wider));
    prefixes.iter().filter(is_within).cloned().collect()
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

/// Creates a token for a client. `expires` is in seconds since 1970.
pub fn sign_token(token_key: &str, client: &str, expires: u64) -> String {
    let claims = serde_json::json!({"sub": client, "exp": expires});
    sign_claims(token_key, claims.to_string().as_bytes())
}

/// Creates a token with these claims, which are given as JSON.
pub fn sign_claims(token_key: &str, claims: &[u8]) -> String {
    let signed = format!("{}.{}", BASE64.encode(HEADER), BASE64.encode(claims));
    let signature = hmac::sign(&hmac_key(token_key), signed.as_bytes());
    format!("{signed}.{}", BASE64.encode(signature))
}

/// The key that verifies tokens.
pub fn hmac_key(token_key: &str) -> hmac::Key {
    hmac::Key::new(hmac::HMAC_SHA256, token_key.as_bytes())
}

/// Returns the claims of a token that one of these keys has signed, or why the token is invalid.
pub fn verify(keys: &[hmac::Key], token: &str) -> Result<Claims, &'static str> {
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

    let claims: Claims = parse(claims).ok_or(malformed)?;
    let is_right = |name: &String| Right::ALL.iter().any(|it| it.name() == name);
    match &claims.zmesh {
        None if claims.sub.is_none() => Err(malformed),
        Some(_) if claims.sub.is_some() => {
            Err("remove `sub` beside `zmesh`, because earlier releases would grant its whole rule")
        }
        Some(it) if !it.rights.keys().all(is_right) => {
            Err("the claim `zmesh` has client, publish, subscribe, request, serve, push and work")
        }
        Some(it) if it.rights.values().flatten().any(String::is_empty) => Err(
            "the claim `zmesh` has an empty prefix, which would match everything: leave the right \
             out to allow all that the rule does",
        ),
        _ => Ok(claims),
    }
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
            prop_assert_eq!((claims.client(), claims.exp), (&*client, expires.into()));
            prop_assert!(verify(&[hmac_key("other")], &token).is_err());
            let (mut changed, at) = (token.clone(), at.index(token.len()));
            changed.replace_range(at..=at, &other);
            prop_assert_eq!(verify(&keys, &changed).is_ok(), changed == token);
        }
    }

    #[test]
    fn a_narrowed_subscriber_keeps_its_notices() {
        let json = r#"{"exp":1,"zmesh":{"client":"a","subscribe":["A"]}}"#;
        let claims: Claims = serde_json::from_str(json).unwrap();
        let rule = claims.narrow(&ClientRule::ANY).unwrap();
        assert_eq!(rule.subscribe.as_ref().unwrap(), &["A"]);
        assert_eq!(rule.narrowed(b"$zmesh.ready"), [b"$zmesh.ready"]);
    }

    #[test]
    fn a_token_without_a_signature_or_an_end_or_with_an_empty_prefix_is_invalid() {
        let key = hmac_key("own");
        let token = |header: &str, claims: &str| {
            let signed = format!("{}.{}", BASE64.encode(header), BASE64.encode(claims));
            let signature = BASE64.encode(hmac::sign(&key, signed.as_bytes()));
            verify(std::slice::from_ref(&key), &format!("{signed}.{signature}"))
        };
        assert!(token(HEADER, r#"{"sub":"a","exp":1.5,"iat":1}"#).is_ok());
        assert!(token(HEADER, r#"{"sub":"a"}"#).is_err());
        assert!(token(HEADER, r#"{"sub":"a","exp":1,"zmesh":{"client":"a"}}"#).is_err());
        let narrowed = |it| {
            token(
                HEADER,
                &format!(r#"{{"exp":1,"zmesh":{{"client":"a",{it}}}}}"#),
            )
        };
        assert!(narrowed(r#""push":["A"],"work":[]"#).is_ok());
        assert!(narrowed(r#""push":["A",""]"#).is_err_and(|it| it.contains("empty prefix")));
        assert!(token(r#"{"alg":"none"}"#, r#"{"sub":"a","exp":1}"#).is_err());
    }
}
