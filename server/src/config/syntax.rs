//! Parses flag values in etcd's syntax: Go booleans and durations, sizes, lists and URLs.

pub(crate) use holdfast_etcd::duration::parse_duration;

use super::flags::ValueType;

/// Validates a value. The error describes what is expected.
pub(super) fn check(value_type: ValueType, value: &str) -> Result<(), String> {
    match value_type {
        ValueType::Str | ValueType::List => Ok(()),
        ValueType::Bool => parse_bool(value)
            .map(drop)
            .ok_or_else(|| "true or false".to_owned()),
        ValueType::Duration => parse_duration(value)
            .map(drop)
            .ok_or_else(|| "a duration such as 500ms, 10s or 1m30s".to_owned()),
        ValueType::Size => parse_size(value)
            .map(drop)
            .ok_or_else(|| "a size such as 512MiB or 1GiB".to_owned()),
        ValueType::Choice(choices) if choices.contains(&value) => Ok(()),
        ValueType::Choice(choices) => Err(format!("one of {}", choices.join(", "))),
        ValueType::Int(min, max) => match value.parse::<i64>() {
            Ok(number) if (min..=max).contains(&number) => Ok(()),
            _ if max == i64::MAX && min == i64::MIN => Err("an integer".to_owned()),
            _ if max == i64::MAX => Err(format!("an integer, {min} or more")),
            _ => Err(format!("an integer from {min} to {max}")),
        },
    }
}

/// Parses a boolean as Go's `flag` package does.
pub(crate) fn parse_bool(value: &str) -> Option<bool> {
    match value {
        "1" | "t" | "T" | "true" | "TRUE" | "True" => Some(true),
        "0" | "f" | "F" | "false" | "FALSE" | "False" => Some(false),
        _ => None,
    }
}

/// Parses a size in bytes with an optional unit. As in etcd's documentation, `MB` and `MiB` both mean 1,048,576.
pub(super) fn parse_size(value: &str) -> Option<u64> {
    let end = value
        .find(|c: char| !c.is_ascii_digit())
        .unwrap_or(value.len());
    let (number, unit) = value.split_at(end);
    let shift = match unit.trim() {
        "" | "B" => 0,
        "K" | "KB" | "KiB" => 10,
        "M" | "MB" | "MiB" => 20,
        "G" | "GB" | "GiB" => 30,
        "T" | "TB" | "TiB" => 40,
        _ => return None,
    };
    number.parse::<u64>().ok()?.checked_mul(1 << shift)
}

/// Splits a comma-separated list and drops empty items.
pub(crate) fn parse_list(value: &str) -> Vec<String> {
    value
        .split(',')
        .map(str::trim)
        .filter(|part| !part.is_empty())
        .map(str::to_owned)
        .collect()
}

/// Parses a non-empty list of URLs that pass `check`. The result is sorted and deduplicated.
pub(crate) fn parse_advertised_urls(
    value: &str,
    check: fn(&str) -> Result<(), String>,
) -> Result<Vec<String>, String> {
    let mut urls = parse_list(value);
    urls.iter().try_for_each(|url| check(url))?;
    if urls.is_empty() {
        return Err("expected at least one URL".to_owned());
    }
    urls.sort();
    urls.dedup();
    Ok(urls)
}

/// Parses `name=url,...` into pairs of member name and peer URL.
pub(crate) fn parse_initial_cluster(value: &str) -> Result<Vec<(String, String)>, String> {
    let parse = |item: &String| {
        let pair = item.split_once('=').filter(|(name, _)| !name.is_empty());
        let (name, url) = pair.ok_or_else(|| format!("expected name=url, found {item:?}"))?;
        holdfast_net::url::check_peer(url)?;
        Ok((name.to_owned(), url.to_owned()))
    };
    parse_list(value).iter().map(parse).collect()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn durations_are_parsed_as_in_go() {
        let cases = [
            ("0", Some(0)),
            ("0s", Some(0)),
            ("100ms", Some(100_000_000)),
            ("1m30s", Some(90_000_000_000)),
            ("1.5h", Some(5_400_000_000_000)),
            (".5s", Some(500_000_000)),
            ("2h45m0.5s", Some(9_900_500_000_000)),
            ("3us", Some(3_000)),
            ("", None),
            ("10", None),
            ("s", None),
            (".s", None),
            ("1.2.3s", None),
            ("-1s", None),
            ("1 s", None),
            ("5d", None),
            ("99999999999h", None),
        ];
        for (value, nanoseconds) in cases {
            assert_eq!(
                parse_duration(value),
                nanoseconds.map(Duration::from_nanos),
                "{value:?}"
            );
        }
    }

    #[test]
    fn sizes_take_binary_units() {
        let cases = [
            ("0", Some(0)),
            ("1024", Some(1024)),
            ("512MiB", Some(512 << 20)),
            ("2 GB", Some(2 << 30)),
            ("MiB", None),
            ("1PiB", None),
            ("-1", None),
            ("99999999TiB", None),
        ];
        for (value, bytes) in cases {
            assert_eq!(parse_size(value), bytes, "{value:?}");
        }
    }

    #[test]
    fn error_describes_the_expected_value() {
        assert_eq!(
            check(ValueType::Int(1, 5), "6").unwrap_err(),
            "an integer from 1 to 5"
        );
        assert_eq!(
            check(ValueType::Choice(&["a", "b"]), "c").unwrap_err(),
            "one of a, b"
        );
        assert_eq!(check(ValueType::Bool, "yes").unwrap_err(), "true or false");
        assert!(check(ValueType::Bool, "T").is_ok());
    }
}
