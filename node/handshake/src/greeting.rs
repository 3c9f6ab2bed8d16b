//! The messages at the start of a ZMTP connection (RFC 23, "Greeting" and "The NULL Security
//! Mechanism"): greeting, READY and ERROR.

use zmesh_zmtp::frames::{FrameLimits, command_parts, put_command};

/// Length of the greeting.
pub const GREETING_BYTES: usize = 64;

/// The part of a greeting that is checked first: signature and major version.
pub const SIGNATURE_BYTES: usize = 11;

/// The maximum length of a READY command. That of an ordinary socket has less than a hundred bytes.
pub const MAX_READY_BYTES: usize = 8 << 10;

/// How a connection is secured.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Mechanism {
    /// No authentication and no encryption.
    #[default]
    Null,
    /// No encryption, but the client gives a user name.
    Plain,
    /// With keys and encryption.
    Curve,
}

impl Mechanism {
    const ALL: [Self; 3] = [Self::Null, Self::Plain, Self::Curve];

    /// Its name in a greeting.
    pub fn name(self) -> &'static str {
        match self {
            Self::Null => "NULL",
            Self::Plain => "PLAIN",
            Self::Curve => super::curve::MECHANISM,
        }
    }

    fn field(self) -> [u8; 20] {
        let mut field = [0; 20];
        field[..self.name().len()].copy_from_slice(self.name().as_bytes());
        field
    }
}

/// The greeting of this node: ZMTP 3.1, with this mechanism.
pub fn greeting(mechanism: Mechanism) -> [u8; GREETING_BYTES] {
    let mut bytes = [0; GREETING_BYTES];
    bytes[0] = 0xFF;
    bytes[8] = 1;
    bytes[9] = 0x7F;
    bytes[10] = 3;
    bytes[11] = 1;
    bytes[12..32].copy_from_slice(&mechanism.field());
    bytes
}

/// What is wrong with a greeting.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum GreetingError {
    /// It is not ZMTP at all.
    #[error("not ZMTP")]
    NotZmtp,
    /// ZMTP 1 or 2: libzmq before 4.0.
    #[error("ZMTP older than 3.0 (libzmq before 4.0): upgrade the client's ZeroMQ library")]
    OldVersion,
    /// Another security mechanism than this side's.
    #[error("the other side uses the security mechanism {0}, and this one does not")]
    Mechanism(String),
}

/// Checks the first [`SIGNATURE_BYTES`] of a greeting.
pub fn check_signature(bytes: &[u8; SIGNATURE_BYTES]) -> Result<(), GreetingError> {
    if bytes[0] != 0xFF || bytes[9] & 1 == 0 {
        return Err(GreetingError::NotZmtp);
    }
    if bytes[10] < 3 {
        Err(GreetingError::OldVersion)
    } else {
        Ok(())
    }
}

/// Checks a whole greeting and returns the minor version, 0 or 1, and the mechanism.
pub fn check_greeting(bytes: &[u8; GREETING_BYTES]) -> Result<(u8, Mechanism), GreetingError> {
    let field = &bytes[12..32];
    let mechanism = Mechanism::ALL
        .into_iter()
        .find(|it| it.field() == field)
        .ok_or_else(|| {
            let name = field.split(|byte| *byte == 0).next();
            GreetingError::Mechanism(crate::printable(name.unwrap_or_default()))
        })?;
    // A later major or minor version must be able to speak this one.
    let minor = if bytes[10] > 3 { 1 } else { bytes[11].min(1) };
    Ok((minor, mechanism))
}

/// Whether the sender of a greeting answers a PING. The version does not tell: chumak (Erlang)
/// announces 3.1 and ends at the first PING. libzmq and its ports have the length of a routing id
/// in the signature, where other implementations leave zeros.
pub fn answers_pings(greeting: &[u8; GREETING_BYTES], minor: u8) -> bool {
    minor > 0 && greeting[1..9] != [0; 8]
}

/// Properties of a READY command that tell the peer the limits for messages, as decimal text.
const MAX_MESSAGE: &str = "X-Max-Message";
const MAX_FRAMES: &str = "X-Max-Frames";

/// With this property, a node lists what its DEALER clients may use beyond the commands of 0.2.2.
pub const FEATURES: &str = "X-Features";
/// A feature: timeouts travel with requests, and workers can ask for them.
pub const DEADLINES: &str = "deadlines";
/// A feature: a consumer of a group can ask for one message of a topic at a time.
pub const SERIAL: &str = "serial";

/// With this property of a READY command, a client names the topic that it will publish on. So it
/// is refused at once if it has no permission.
pub const TOPIC: &str = "X-Topic";
/// With this property of a READY command, a client names the work queue that it will push to.
pub const QUEUE: &str = "X-Queue";

/// A node's endpoint has this property. Another node answers with its cluster and its instance.
pub const ENDPOINT: &str = "X-Endpoint";
/// See [`ENDPOINT`].
pub const CLUSTER: &str = "X-Cluster";
/// See [`ENDPOINT`].
pub const INSTANCE: &str = "X-Instance";

/// The maximum length of a name in these properties, because READY is limited.
pub const MAX_NAME_BYTES: usize = 1024;

/// The properties of a socket of this type. If `limits` is set, they also announce the limits for
/// messages.
pub fn metadata(socket_type: &str, limits: Option<FrameLimits>) -> Vec<u8> {
    let mut data = Vec::new();
    put_property(&mut data, "Socket-Type", socket_type.as_bytes());
    if matches!(socket_type, "DEALER" | "ROUTER") {
        put_property(&mut data, "Identity", b"");
    }

    if let Some(limits) = limits {
        let bytes = limits.message_bytes.to_string();
        put_property(&mut data, MAX_MESSAGE, bytes.as_bytes());
        put_property(&mut data, MAX_FRAMES, limits.frames.to_string().as_bytes());
        if socket_type == "ROUTER" {
            put_property(
                &mut data,
                FEATURES,
                [DEADLINES, SERIAL].join(" ").as_bytes(),
            );
        }
    }

    data
}

/// A READY command with the properties of a socket.
pub fn ready(socket_type: &str, limits: Option<FrameLimits>) -> Vec<u8> {
    let mut out = Vec::new();
    put_command(&mut out, "READY", &metadata(socket_type, limits));
    out
}

/// A READY command of a socket that sends to this topic or queue: [`TOPIC`] or [`QUEUE`].
pub fn ready_to_send(socket_type: &str, kind: &str, name: &[u8]) -> Vec<u8> {
    let mut data = metadata(socket_type, None);
    if name.len() <= MAX_NAME_BYTES {
        put_property(&mut data, kind, name);
    }
    let mut out = Vec::new();
    put_command(&mut out, "READY", &data);
    out
}

/// An ERROR command: the peer shows the reason, at most 255 bytes, to its user.
pub fn error(reason: &str) -> Vec<u8> {
    let mut end = reason.len().min(255);
    while !reason.is_char_boundary(end) {
        end -= 1;
    }
    let mut data = vec![end as u8];
    data.extend_from_slice(&reason.as_bytes()[..end]);
    let mut out = Vec::new();
    put_command(&mut out, "ERROR", &data);
    out
}

/// Appends a property to the metadata of a socket.
pub fn put_property(out: &mut Vec<u8>, name: &str, value: &[u8]) {
    out.push(name.len() as u8);
    out.extend_from_slice(name.as_bytes());
    out.extend_from_slice(&(value.len() as u32).to_be_bytes());
    out.extend_from_slice(value);
}

/// The socket type that a READY command's body names.
pub fn socket_type(body: &[u8]) -> Option<String> {
    String::from_utf8(property(body, "Socket-Type")?).ok()
}

/// The limits that a READY command's body names.
pub fn limits(body: &[u8]) -> Option<FrameLimits> {
    let number = |name| String::from_utf8(property(body, name)?).ok()?.parse().ok();
    Some(FrameLimits {
        message_bytes: number(MAX_MESSAGE)?,
        frames: number(MAX_FRAMES)?,
    })
}

/// A property in a READY command's body. `None` if it is missing, or the command is malformed.
pub fn property(body: &[u8], wanted: &str) -> Option<Vec<u8>> {
    let (name, data) = command_parts(body)?;
    if name != b"READY" {
        return None;
    }
    property_of(data, wanted)
}

/// A property in the metadata of a socket. `None` if it is missing, or the metadata is malformed.
pub fn property_of(mut data: &[u8], wanted: &str) -> Option<Vec<u8>> {
    let mut found = None;
    while !data.is_empty() {
        let (name, rest) = command_parts(data)?;
        let (length, rest) = rest.split_first_chunk::<4>()?;
        let (value, rest) = rest.split_at_checked(u32::from_be_bytes(*length) as usize)?;
        if name.eq_ignore_ascii_case(wanted.as_bytes()) {
            found = Some(value.to_vec());
        }
        data = rest;
    }
    found
}

/// The reason in an ERROR command's body.
pub fn error_reason(body: &[u8]) -> Option<String> {
    let (name, data) = command_parts(body)?;
    let (reason, _) = command_parts(data)?;
    (name == b"ERROR").then(|| crate::printable(reason))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use zmesh_zmtp::frames::WIDEST;

    #[test]
    fn a_ready_names_its_socket_type() {
        let of = |name| socket_type(&ready(name, None)[2..]);
        assert_eq!(of("XPUB").as_deref(), Some("XPUB"));
        assert_eq!(of("DEALER").as_deref(), Some("DEALER"));
        let announced = limits(&ready("XSUB", Some(WIDEST))[2..]).expect("both of them");
        assert_eq!(announced.message_bytes, WIDEST.message_bytes);
        assert_eq!(announced.frames, WIDEST.frames);
        assert_eq!(error_reason(&error("no")[2..]).as_deref(), Some("no"));
    }

    #[test]
    fn old_and_foreign_greetings_are_distinguished() {
        let mut bytes = [0; SIGNATURE_BYTES];
        bytes.copy_from_slice(&greeting(Mechanism::Null)[..SIGNATURE_BYTES]);
        assert_eq!(check_signature(&bytes), Ok(()));
        bytes[10] = 1;
        assert_eq!(check_signature(&bytes), Err(GreetingError::OldVersion));
        bytes[9] = 0;
        assert_eq!(check_signature(&bytes), Err(GreetingError::NotZmtp));
        for mechanism in Mechanism::ALL {
            assert_eq!(check_greeting(&greeting(mechanism)), Ok((1, mechanism)));
        }
        let mut foreign = greeting(Mechanism::Null);
        foreign[12..18].copy_from_slice(b"GSSAPI");
        let named = GreetingError::Mechanism("GSSAPI".into());
        assert_eq!(check_greeting(&foreign), Err(named));
    }

    proptest! {
        #[test]
        fn no_bytes_panic(bytes in prop::collection::vec(any::<u8>(), 0..80)) {
            let _ = socket_type(&bytes);
            let _ = error_reason(&bytes);
        }
    }
}
