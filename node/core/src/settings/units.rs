//! Parses and prints sizes such as `4MiB` and durations such as `250ms`.

use std::time::Duration;

/// The suffixes of sizes, each with its number of bytes. A size is printed with the first of `GiB`,
/// `MiB` and `KiB` that divides it exactly.
const SIZE_UNITS: [(&str, u64); 15] = [
    ("GiB", 1 << 30),
    ("MiB", 1 << 20),
    ("KiB", 1 << 10),
    ("Gi", 1 << 30),
    ("Mi", 1 << 20),
    ("Ki", 1 << 10),
    ("g", 1 << 30),
    ("m", 1 << 20),
    ("k", 1 << 10),
    ("gb", 1_000_000_000),
    ("mb", 1_000_000),
    ("kb", 1_000),
    ("bytes", 1),
    ("b", 1),
    ("", 1),
];

/// The suffixes of durations, each with its number of milliseconds, largest unit first. Days are
/// parsed but never printed, because earlier releases cannot parse them.
const DURATION_UNITS: [(&str, u64); 5] = [
    ("d", 86_400_000),
    ("h", 3_600_000),
    ("m", 60_000),
    ("s", 1_000),
    ("ms", 1),
];

/// Parses a size such as `1.5GiB`, `64k`, `10MB` or `4096` into bytes. Units like `GiB` and `k` are
/// powers of 1024, and units like `MB` are powers of 1000.
pub fn parse_size(text: &str) -> Result<u64, String> {
    parse_with_unit(text, &SIZE_UNITS)
        .ok_or_else(|| "must be a size such as 4MiB, 64k or a number of bytes".into())
}

/// Parses a duration such as `250ms`, `1.5s`, `1m30s` or `7d`. A number without a unit is an error.
pub fn parse_duration(text: &str) -> Result<Duration, String> {
    let mut rest = text.trim();
    let refusal = "must be a duration with its unit, such as 250ms, 5s, 1m30s or 7d";
    let mut sum: u64 = 0;
    loop {
        let unit = rest.find(char::is_alphabetic).unwrap_or(rest.len());
        let next = rest[unit..].find(|c: char| c.is_ascii_digit());
        let (part, later) = rest.split_at(next.map_or(rest.len(), |it| unit + it));
        let millis = parse_with_unit(part, &DURATION_UNITS).ok_or(refusal)?;
        sum = sum.checked_add(millis).ok_or(refusal)?;

        rest = later;
        if rest.is_empty() {
            return Ok(Duration::from_millis(sum));
        }
    }
}

/// The shortest exact form of a number of bytes, such as `4MiB`.
pub fn show_size(bytes: u64) -> String {
    SIZE_UNITS[..3]
        .iter()
        .find(|(_, factor)| bytes >= *factor && bytes.is_multiple_of(*factor))
        .map_or_else(
            || bytes.to_string(),
            |(unit, factor)| format!("{}{unit}", bytes / factor),
        )
}

/// Formats a duration in the largest unit up to hours that divides it exactly, such as `5s`.
/// Fractions of a millisecond are dropped.
pub fn show_duration(duration: Duration) -> String {
    let millis = u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
    DURATION_UNITS[1..]
        .iter()
        .find(|(_, factor)| millis >= *factor && millis.is_multiple_of(*factor))
        .map_or_else(
            || "0ms".into(),
            |(unit, factor)| format!("{}{unit}", millis / factor),
        )
}

/// Parses a number with a unit, such as `1.5k`, and multiplies it by that unit's factor in `units`,
/// rounding down. Units are case-insensitive. A fraction is refused if the factor is 1.
fn parse_with_unit(text: &str, units: &[(&str, u64)]) -> Option<u64> {
    let text = text.trim();
    let end = text.find(|c: char| !c.is_ascii_digit() && c != '.');
    let (number, unit) = text.split_at(end.unwrap_or(text.len()));
    let unit = unit.trim_start();
    let (_, factor) = units
        .iter()
        .find(|(name, _)| name.eq_ignore_ascii_case(unit))?;
    let Some((whole, fraction)) = number.split_once('.').filter(|_| *factor > 1) else {
        return number.parse::<u64>().ok()?.checked_mul(*factor);
    };
    let scale = 10u64.checked_pow(u32::try_from(fraction.len()).ok()?)?;
    let part = fraction.parse::<u64>().ok()?.checked_mul(*factor)? / scale;
    let whole = whole.parse::<u64>().ok()?.checked_mul(*factor)?;
    whole.checked_add(part)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_size_is_read_with_every_usual_suffix() {
        for (text, bytes) in [
            ("0", 0),
            ("4096", 4096),
            ("64k", 65_536),
            ("64 KiB", 65_536),
            ("4MiB", 4 << 20),
            ("4M", 4 << 20),
            ("10MB", 10_000_000),
            ("2GiB", 2 << 30),
            ("1.5GiB", 3 << 29),
            ("512Mi", 512 << 20),
            ("7b", 7),
        ] {
            assert_eq!(parse_size(text), Ok(bytes), "{text}");
        }
    }

    #[test]
    fn an_invalid_size_is_refused() {
        for text in [
            "",
            "MiB",
            "-1",
            "1.5",
            "1.MiB",
            "1.2.3MiB",
            "4 MiBs",
            "99999999999999999999",
            "20000000000GiB",
        ] {
            assert!(parse_size(text).is_err(), "{text}");
        }
    }

    #[test]
    fn a_duration_needs_its_unit() {
        assert_eq!(parse_duration("250ms"), Ok(Duration::from_millis(250)));
        assert_eq!(parse_duration("5s"), Ok(Duration::from_secs(5)));
        assert_eq!(parse_duration("2m"), Ok(Duration::from_secs(120)));
        for (text, seconds) in [
            ("7d", 604_800),
            ("1m30s", 90),
            ("1h 30m", 5400),
            ("1.5m", 90),
        ] {
            assert_eq!(parse_duration(text), Ok(Duration::from_secs(seconds)));
        }
        for text in [
            "5",
            "1m30",
            "",
            "s",
            "-5s",
            "5 parsecs",
            "99999999999999999h",
        ] {
            assert!(parse_duration(text).is_err(), "{text}");
        }
    }

    #[test]
    fn formatted_values_can_be_parsed_again() {
        for bytes in [0, 1, 1000, 1024, 65_536, 4 << 20, (4 << 20) + 1, 1 << 40] {
            assert_eq!(parse_size(&show_size(bytes)), Ok(bytes));
        }
        for millis in [0, 1, 250, 1000, 1001, 60_000, 3_600_000, 5_400_000] {
            let duration = Duration::from_millis(millis);
            assert_eq!(parse_duration(&show_duration(duration)), Ok(duration));
        }
    }
}
