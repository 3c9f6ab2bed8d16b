//! The identity of a published message.

/// Identifies a message: its publisher, its topic and its number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Stamp {
    /// The number of its publisher.
    pub publisher: u32,
    /// The index of its topic.
    pub topic: u16,
    /// Its number among the messages of this publisher on this topic.
    pub number: u32,
}

impl std::fmt::Display for Stamp {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}.{}.{}", self.publisher, self.topic, self.number)
    }
}

impl std::str::FromStr for Stamp {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let numbers: Vec<u32> = text.split('.').flat_map(str::parse).collect();
        match numbers[..] {
            [publisher, topic, number] => Ok(Self {
                publisher,
                topic: topic as u16,
                number,
            }),
            _ => Err("expected three numbers: PUBLISHER.TOPIC.NUMBER".into()),
        }
    }
}
