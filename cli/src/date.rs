//! Dates and times in UTC, for users and from HTTP headers.

use std::time::{SystemTime, UNIX_EPOCH};

use time::OffsetDateTime;

/// The current time in milliseconds since 1970.
pub(crate) fn now_ms() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH);
    since.map_or(0, |since| since.as_millis() as u64)
}

/// Milliseconds since 1970 as `2026-11-26 19:45:24.123`. After the year 9999, they stay a number.
pub(crate) fn format_utc(ms: u64) -> String {
    let Ok(time) = OffsetDateTime::from_unix_timestamp_nanos(i128::from(ms) * 1_000_000) else {
        return ms.to_string();
    };
    let date = time.date();
    let (hour, minute, second, ms) = time.to_hms_milli();
    format!("{date} {hour:02}:{minute:02}:{second:02}.{ms:03}")
}

/// Seconds since 1970 of the `Date` header of HTTP, such as `Sun, 06 Nov 1994 08:49:37 GMT`.
pub(crate) fn of_http(text: &str) -> Option<i64> {
    let time = httpdate::parse_http_date(text).ok()?;
    let since = time.duration_since(UNIX_EPOCH).ok()?;
    since.as_secs().try_into().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timestamps_are_written_in_utc() {
        assert_eq!(format_utc(0), "1970-01-01 00:00:00.000");
        assert_eq!(format_utc(951_827_696_789), "2000-02-29 12:34:56.789");
        assert_eq!(format_utc(1_795_729_410_102), "2026-11-26 21:43:30.102");
        assert_eq!(format_utc(u64::MAX), "18446744073709551615");
    }

    #[test]
    fn an_http_date_is_parsed() {
        assert_eq!(of_http("Thu, 01 Jan 1970 00:00:00 GMT"), Some(0));
        assert_eq!(of_http("Sun, 06 Nov 1994 08:49:37 GMT"), Some(784_111_777));
        assert_eq!(of_http("Tue, 29 Feb 2000 12:34:56 GMT"), Some(951_827_696));
        for text in ["", "x", "Sun, 06 Nov 1994", "Sun, 99 Nov 1994 08:49:37 GMT"] {
            assert_eq!(of_http(text), None, "{text}");
        }
    }
}
