//! The `grpc-timeout` header, and a cheap way to enforce it.

use std::pin::pin;
use std::task::Poll;
use std::time::Duration;

use super::{Status, status};

/// Like `tokio::time::timeout`, but only creates the timer if the first poll is pending.
pub(crate) async fn lazy_timeout<F: Future>(
    future: F,
    limit: Duration,
) -> Result<F::Output, Status> {
    let mut future = pin!(future);
    let first = std::future::poll_fn(|context| Poll::Ready(future.as_mut().poll(context))).await;
    match first {
        Poll::Ready(output) => Ok(output),
        Poll::Pending => tokio::time::timeout(limit, future)
            .await
            .map_err(|_| status::DEADLINE_EXCEEDED),
    }
}

/// Parses a `grpc-timeout` header: up to eight digits and a unit. Returns `None` for anything else.
pub fn parse_timeout(header: &str) -> Option<Duration> {
    let (unit, digits) = header.as_bytes().split_last()?;
    if digits.is_empty() || digits.len() > 8 || !digits.iter().all(u8::is_ascii_digit) {
        return None;
    }
    let amount = digits
        .iter()
        .fold(0, |amount, digit| amount * 10 + u64::from(digit - b'0'));
    match unit {
        b'H' => Some(Duration::from_secs(amount * 3600)),
        b'M' => Some(Duration::from_secs(amount * 60)),
        b'S' => Some(Duration::from_secs(amount)),
        b'm' => Some(Duration::from_millis(amount)),
        b'u' => Some(Duration::from_micros(amount)),
        b'n' => Some(Duration::from_nanos(amount)),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timeouts_are_parsed_in_all_units() {
        let table = [
            ("1H", Some(Duration::from_secs(3600))),
            ("2M", Some(Duration::from_secs(120))),
            ("3S", Some(Duration::from_secs(3))),
            ("99999999m", Some(Duration::from_millis(99_999_999))),
            ("5u", Some(Duration::from_micros(5))),
            ("6n", Some(Duration::from_nanos(6))),
            ("", None),
            ("S", None),
            ("1", None),
            ("-1S", None),
            ("1x", None),
            ("123456789S", None),
        ];
        for (text, duration) in table {
            assert_eq!(parse_timeout(text), duration, "{text:?}");
        }
    }

    #[tokio::test]
    async fn lazy_timeout_fails_with_deadline_exceeded() {
        assert_eq!(lazy_timeout(async { 1 }, Duration::ZERO).await, Ok(1));
        let never = lazy_timeout(std::future::pending::<()>(), Duration::from_millis(1));
        assert_eq!(never.await, Err(status::DEADLINE_EXCEEDED));
    }
}
