//! What a program says about itself in its handshake, so that operators can tell who is connected.

use crate::greeting::property_of;

const NAME: &str = "X-Program";
const LIBRARY: &str = "X-Library";
const PID: &str = "X-Pid";

/// A node keeps this much of each text.
const MAX_TEXT_BYTES: usize = 200;

/// The self-description of a client. Nothing in it is verified.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Program {
    /// The name of the client, or else of its executable.
    pub name: String,
    /// Its library with the version, or empty.
    pub library: String,
    /// Its process id, as text, or empty.
    pub pid: String,
}

impl Program {
    /// Describes this process.
    pub fn own(name: Option<&str>, library: &str) -> Self {
        let executable = || {
            let path = std::env::current_exe().ok()?;
            Some(path.file_name()?.to_string_lossy().into_owned())
        };
        Self {
            name: name
                .map(String::from)
                .or_else(executable)
                .unwrap_or_default(),
            library: library.into(),
            pid: std::process::id().to_string(),
        }
    }

    /// Reads the metadata of a socket. The texts are made printable.
    pub fn of(metadata: &[u8]) -> Option<Self> {
        let text = |property| {
            let mut bytes = property_of(metadata, property)?;
            bytes.truncate(MAX_TEXT_BYTES);
            Some(crate::printable(&bytes))
        };
        Some(Self {
            name: text(NAME)?,
            library: text(LIBRARY).unwrap_or_default(),
            pid: text(PID).unwrap_or_default(),
        })
    }

    /// The properties for a handshake.
    pub fn properties(&self) -> [(&'static str, &[u8]); 3] {
        let all = [
            (NAME, &self.name),
            (LIBRARY, &self.library),
            (PID, &self.pid),
        ];
        all.map(|(property, text)| (property, text.as_bytes()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::greeting::{metadata, put_property};

    fn sent(program: &Program) -> Option<Program> {
        let mut data = metadata("DEALER", None);
        for (name, value) in program.properties() {
            put_property(&mut data, name, value);
        }
        Program::of(&data)
    }

    #[test]
    fn a_description_arrives_as_printable_text_of_limited_length() {
        let plain = Program::own(Some("mailer-7"), "zmesh-client 1");
        assert_eq!(sent(&plain), Some(plain));
        assert_eq!(Program::of(&metadata("DEALER", None)), None);

        let odd = sent(&Program::own(Some("a\n\u{1b}b\u{202e}"), &"x".repeat(5000))).unwrap();
        assert_eq!(odd.name, "a\\x0a\\x1bb\\u{202e}");
        assert_eq!(odd.library.len(), MAX_TEXT_BYTES);
    }
}
