//! CURVE keys, and the files that they live in: the format of pyzmq's certificates and
//! czmq's `zcert`.

use std::fmt;
use std::str::FromStr;

use x25519_dalek::StaticSecret;

/// Digits of Z85 (RFC 32).
const DIGITS: &[u8; 85] =
    b"0123456789abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ.-:+=^!/*?&<>()[]{}@%$#";

/// A public key: that of a client, or that of the mesh.
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct PublicKey(pub [u8; 32]);

/// A key pair. Its secret half is never shown.
#[derive(Clone)]
pub struct KeyPair {
    /// The half that others may know.
    pub public: PublicKey,
    secret: StaticSecret,
}

/// An invalid key, or key file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum KeyError {
    /// Not 40 digits of Z85.
    #[error("a key is 40 characters long, as pyzmq and `zmesh key` write it")]
    NotAKey,
    /// The file has no line of this name.
    #[error("the file has no line `{0} = \"…\"`: `zmesh key NAME` writes such files")]
    Missing(&'static str),
    /// The two halves are of different pairs.
    #[error("the public key in the file does not belong to the secret key")]
    Mismatch,
}

impl fmt::Display for PublicKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&encode(&self.0))
    }
}

impl fmt::Debug for PublicKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl FromStr for PublicKey {
    type Err = KeyError;

    fn from_str(text: &str) -> Result<Self, KeyError> {
        decode(text).map(Self)
    }
}

impl fmt::Debug for KeyPair {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "KeyPair({})", self.public)
    }
}

impl PartialEq for KeyPair {
    /// The public half follows from the secret one.
    fn eq(&self, other: &Self) -> bool {
        self.public == other.public
    }
}

impl Eq for KeyPair {}

impl KeyPair {
    /// A new pair.
    pub fn generate() -> Self {
        Self::of_secret(crate::random_bytes())
    }

    /// The pair with this secret half.
    pub fn of_secret(secret: [u8; 32]) -> Self {
        let secret = StaticSecret::from(secret);
        let public = x25519_dalek::PublicKey::from(&secret);
        Self {
            public: PublicKey(public.to_bytes()),
            secret,
        }
    }

    /// Reads the text of a secret key file.
    pub fn parse(text: &str) -> Result<Self, KeyError> {
        let pair = Self::of_secret(parse_zpl_key(text, "secret-key")?);
        match public_key(text) {
            Ok(public) if public != pair.public => Err(KeyError::Mismatch),
            _ => Ok(pair),
        }
    }

    /// The Diffie-Hellman secret that this pair shares with the owner of another public key.
    pub(crate) fn agree(&self, other: &PublicKey) -> [u8; 32] {
        let other = x25519_dalek::PublicKey::from(other.0);
        self.secret.diffie_hellman(&other).to_bytes()
    }

    /// A key for another purpose, which does not reveal the secret half.
    #[doc(hidden)]
    pub fn derive(&self, purpose: &str) -> [u8; 32] {
        blake3::derive_key(purpose, self.secret.as_bytes())
    }

    /// The text of the file that clients get.
    pub fn public_file(&self) -> String {
        self.public.file()
    }

    /// The text of the file that stays secret.
    pub fn secret_file(&self) -> String {
        format!(
            "# ZeroMQ CURVE secret key, written by zmesh. DO NOT SHARE IT.\n\n\
             metadata\ncurve\n    public-key = \"{}\"\n    secret-key = \"{}\"\n",
            self.public,
            encode(self.secret.as_bytes())
        )
    }
}

impl PublicKey {
    /// The text of a file with this key.
    pub fn file(&self) -> String {
        format!(
            "# ZeroMQ CURVE public key, written by zmesh. It may be known to others.\n\n\
             metadata\ncurve\n    public-key = \"{self}\"\n"
        )
    }
}

/// The public key in the text of either file.
pub fn public_key(text: &str) -> Result<PublicKey, KeyError> {
    parse_zpl_key(text, "public-key").map(PublicKey)
}

/// The key behind this name, in ZPL (RFC 4). Editors may add a byte order mark and other line ends.
fn parse_zpl_key(text: &str, name: &'static str) -> Result<[u8; 32], KeyError> {
    let found = text
        .trim_start_matches('\u{feff}')
        .lines()
        .filter_map(|line| line.split_once('='))
        .find(|(key, _)| key.trim() == name);
    let (_, value) = found.ok_or(KeyError::Missing(name))?;
    decode(value.trim().trim_matches(['"', '\'']))
}

fn encode(bytes: &[u8; 32]) -> String {
    let mut text = String::with_capacity(40);
    let (words, _) = bytes.as_chunks();
    for word in words {
        let word = u32::from_be_bytes(*word);
        let digits = [85u32.pow(4), 85u32.pow(3), 85u32.pow(2), 85, 1];
        text.extend(digits.map(|power| char::from(DIGITS[(word / power % 85) as usize])));
    }
    text
}

fn decode(text: &str) -> Result<[u8; 32], KeyError> {
    let mut bytes = [0; 32];
    if text.len() != 40 {
        return Err(KeyError::NotAKey);
    }
    let (words, _) = bytes.as_chunks_mut::<4>();
    let (groups, _) = text.as_bytes().as_chunks::<5>();
    for (word, digits) in words.iter_mut().zip(groups) {
        let number = digits.iter().try_fold(0u64, |number, digit| {
            let value = DIGITS.iter().position(|it| it == digit)?;
            Some(number * 85 + value as u64)
        });
        let number = number.and_then(|number| u32::try_from(number).ok());
        word.copy_from_slice(&number.ok_or(KeyError::NotAKey)?.to_be_bytes());
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    /// The example of a public key in RFC 26.
    const EXAMPLE: &str = "rq:rM>}U?@Lns47E1%kR.o@n%FcmmsL/@{H8]yf7";

    #[test]
    fn the_example_of_the_specification_is_read_and_written() {
        let key: PublicKey = EXAMPLE.parse().expect("a key");
        assert_eq!(
            &key.0[..8],
            [0x54, 0xFC, 0xBA, 0x24, 0xE9, 0x32, 0x49, 0x96]
        );
        assert_eq!(key.to_string(), EXAMPLE);
    }

    #[test]
    fn a_file_that_an_editor_has_changed_is_still_read() {
        let pair = KeyPair::of_secret([7; 32]);
        let text = pair.secret_file().replace('\n', "\r\n");
        let text = format!("\u{feff}{}", text.replace('"', "'"));
        assert_eq!(KeyPair::parse(&text), Ok(pair.clone()));
        assert_eq!(public_key(&pair.public_file()), Ok(pair.public));
    }

    #[test]
    fn the_error_for_a_file_without_a_secret_key_names_what_is_missing() {
        let pair = KeyPair::of_secret([7; 32]);
        let missing = KeyPair::parse(&pair.public_file());
        assert_eq!(missing, Err(KeyError::Missing("secret-key")));
        let other = KeyPair::of_secret([8; 32]).public.to_string();
        let mixed = pair.secret_file().replace(&pair.public.to_string(), &other);
        assert_eq!(KeyPair::parse(&mixed), Err(KeyError::Mismatch));
        assert_eq!("x".parse::<PublicKey>(), Err(KeyError::NotAKey));
        assert_eq!("#".repeat(40).parse::<PublicKey>(), Err(KeyError::NotAKey));
    }

    #[test]
    fn a_secret_is_not_shown() {
        let pair = KeyPair::of_secret([7; 32]);
        let shown = format!("{pair:?}");
        assert!(!shown.contains(&encode(&[7; 32])), "{shown}");
    }

    proptest! {
        #[test]
        fn every_key_survives_its_text(bytes in any::<[u8; 32]>()) {
            prop_assert_eq!(decode(&encode(&bytes)), Ok(bytes));
        }

        #[test]
        fn no_text_panics(text in "\\PC{0,80}") {
            let _ = KeyPair::parse(&text);
            let _ = text.parse::<PublicKey>();
        }
    }
}
