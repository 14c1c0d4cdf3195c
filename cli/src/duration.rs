//! Parses the durations of options: `30s`, `5m`, or seconds without a unit.

use std::time::Duration;

/// Parses a duration such as `1m30s`. A bare number is in seconds, as in `flock -w 0.5`.
pub(crate) fn parse(text: &str) -> Result<Duration, String> {
    match text.parse::<f64>() {
        Ok(seconds) => Duration::try_from_secs_f64(seconds).map_err(|error| error.to_string()),
        Err(_) => humantime::parse_duration(text).map_err(|error| error.to_string()),
    }
}

/// Works like [`parse`] for a time after which data is deleted. A bare number often means days.
pub(crate) fn parse_retention(text: &str) -> Result<Duration, String> {
    if text.parse::<f64>().is_ok_and(|seconds| seconds > 0.0) {
        return Err(format!(
            "a time after which data is deleted needs a unit; write {text}d for days, or {text}s"
        ));
    }
    parse(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn duration_without_unit_is_in_seconds() {
        assert_eq!(parse("30"), Ok(Duration::from_secs(30)));
        assert_eq!(parse("0.5"), Ok(Duration::from_millis(500)));
        assert_eq!(parse("1m30s"), Ok(Duration::from_secs(90)));
        for invalid in ["", "-1", "nan", "inf", "soon"] {
            assert!(parse(invalid).is_err(), "{invalid}");
        }
    }
}
