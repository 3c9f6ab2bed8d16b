//! The tokens of web clients. Only a signed one is valid, and its claims never widen a rule.

use zmesh_core::settings::{ClientRule, Right};
use zmesh_node::auth::tokens::{hmac_key, sign_claims, verify};

const KEY: &str = "key";

/// Reads the bytes as a token, and as the claims of a signed one.
pub fn run(bytes: &[u8]) {
    let keys = [hmac_key(KEY)];
    assert!(verify(&keys, &String::from_utf8_lossy(bytes)).is_err());
    let Ok(claims) = verify(&keys, &sign_claims(KEY, bytes)) else {
        return;
    };
    let mut rule = ClientRule::nothing("a");
    rule.subscribe = Some(vec!["A.".into(), "B.1".into()]);
    let narrowed = claims.narrow(&rule).unwrap_or_else(|| rule.clone());
    for right in Right::ALL {
        let prefixes = narrowed.prefixes(right).expect("it has a limit");
        assert!(prefixes.iter().all(|it| rule.allows(right, it.as_bytes())));
    }
}

/// Claims, and a token of another mesh.
pub fn examples() -> Vec<Vec<u8>> {
    let plain = br#"{"sub":"a","exp":4e9,"nbf":1}"#;
    vec![
        plain.into(),
        br#"{"exp":1,"zmesh":{"client":"a","subscribe":["A.1","B"],"push":[""]}}"#.into(),
        sign_claims("other", plain).into(),
    ]
}
