//! The text form of frames in the output of test clients: short ones in hexadecimal, long ones as a
//! checksum.

/// Longer frames are written as length and checksum, and sent from a file.
pub(crate) const SHORT: usize = 256;

/// The text form of a frame.
pub fn token(frame: &[u8]) -> String {
    match frame.len() {
        0 => "-".into(),
        length if length > SHORT => format!("={length}:{:08x}", crc32(frame)),
        _ => frame.iter().map(|byte| format!("{byte:02x}")).collect(),
    }
}

/// The text form of all frames of a message.
pub fn tokens<F: AsRef<[u8]>>(frames: &[F]) -> Vec<String> {
    frames.iter().map(|frame| token(frame.as_ref())).collect()
}

/// CRC-32 as in zlib and PNG, which is available in every language.
fn crc32(bytes: &[u8]) -> u32 {
    let table: Vec<u32> = (0..256)
        .map(|index| {
            (0..8).fold(index, |it, _| {
                if it & 1 == 1 {
                    0xedb8_8320 ^ (it >> 1)
                } else {
                    it >> 1
                }
            })
        })
        .collect();
    !bytes.iter().fold(!0, |crc: u32, &byte| {
        table[usize::from(crc as u8 ^ byte)] ^ (crc >> 8)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_checksum_matches_the_reference_value() {
        assert_eq!(crc32(b"123456789"), 0xcbf4_3926);
    }
}
