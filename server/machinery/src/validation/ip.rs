//! Checks for IP addresses and CIDRs.

use std::net::IpAddr;

use super::error_list::ErrorList;
use super::field::Field;

/// Upstream's message for an invalid IP address.
const INVALID_IP_MSG: &str = "must be a valid IP address, (e.g. 10.9.8.7 or 2001:db8::ffff)";

/// Upstream's message for an invalid CIDR.
const INVALID_CIDR_MSG: &str = "must be a valid CIDR value, (e.g. 10.9.8.0/24 or 2001:db8::/64)";

/// Checks that a field is an IP address.
pub(super) fn check(field: &Field<'_>, errs: &mut ErrorList) {
    if field.as_str().parse::<IpAddr>().is_err() {
        errs.invalid_str(field, INVALID_IP_MSG);
    }
}

/// Returns whether `input` is an IP address.
pub(super) fn is_address(input: &str) -> bool {
    input.parse::<IpAddr>().is_ok()
}

/// Checks that a field is an IP address that is not unspecified, loopback or link-local.
pub(super) fn check_non_special(field: &Field<'_>, errs: &mut ErrorList) {
    let Ok(address) = field.as_str().parse::<IpAddr>() else {
        return errs.invalid_str(field, INVALID_IP_MSG);
    };
    let (is_link_local, is_link_local_multicast) = match address {
        IpAddr::V4(address) => (
            address.is_link_local(),
            address.octets().starts_with(&[224, 0, 0]),
        ),
        IpAddr::V6(address) => {
            let first = address.segments()[0];
            (first & 0xffc0 == 0xfe80, first & 0xff0f == 0xff02)
        }
    };
    if address.is_unspecified() {
        errs.invalid_str(field, format!("may not be unspecified ({address})"));
    }
    for (is_in, range) in [
        (
            address.is_loopback(),
            "loopback range (127.0.0.0/8, ::1/128)",
        ),
        (
            is_link_local,
            "link-local range (169.254.0.0/16, fe80::/10)",
        ),
        (
            is_link_local_multicast,
            "link-local multicast range (224.0.0.0/24, ff02::/10)",
        ),
    ] {
        if is_in {
            errs.invalid_str(field, format!("may not be in the {range}"));
        }
    }
}

/// An address and a prefix length.
#[derive(Clone, Copy, Debug)]
pub(super) struct Cidr {
    address: IpAddr,
    bits: u8,
}

impl Cidr {
    fn parse(input: &str) -> Option<Self> {
        let (address, bits) = input.split_once('/')?;
        let address: IpAddr = address.parse().ok()?;
        let is_number = bits.bytes().all(|byte| byte.is_ascii_digit());
        let bits: u8 = bits.parse().ok().filter(|_| is_number)?;
        let max = if address.is_ipv4() { 32 } else { 128 };
        (bits <= max).then_some(Self { address, bits })
    }

    /// Returns whether `other` is a strict subset of this CIDR.
    pub(super) fn strictly_contains(self, other: Self) -> bool {
        let wide = |address: IpAddr| match address {
            IpAddr::V4(address) => u128::from(address.to_bits()) << 96,
            IpAddr::V6(address) => address.to_bits(),
        };
        let has_same_prefix = match self.bits {
            0 => true,
            bits => (wide(self.address) ^ wide(other.address)) >> (128 - u32::from(bits)) == 0,
        };
        self.address.is_ipv4() == other.address.is_ipv4()
            && has_same_prefix
            && self.bits < other.bits
    }
}

/// Like [`validate_cidr`], but discards the result.
pub(super) fn check_cidr(field: &Field<'_>, errs: &mut ErrorList) {
    validate_cidr(field, errs);
}

/// Checks that a field is a CIDR, and returns it.
pub(super) fn validate_cidr(field: &Field<'_>, errs: &mut ErrorList) -> Option<Cidr> {
    let range = Cidr::parse(field.as_str().trim());
    if range.is_none() {
        errs.invalid_str(field, INVALID_CIDR_MSG);
    }
    range
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cidr_strictly_contains_its_subnets() {
        let range = |input| Cidr::parse(input).unwrap();
        assert!(range("10.0.0.0/8").strictly_contains(range("10.1.0.0/16")));
        assert!(!range("10.0.0.0/8").strictly_contains(range("10.0.0.0/8")));
        assert!(!range("10.0.0.0/8").strictly_contains(range("11.0.0.0/16")));
        assert!(range("::/0").strictly_contains(range("2001:db8::/32")));
        assert!(!range("0.0.0.0/0").strictly_contains(range("2001:db8::/32")));
        for input in [
            "",
            "10.0.0.0",
            "10.0.0.0/33",
            "10.0.0/8",
            "10.0.0.0/+8",
            "a/1",
        ] {
            assert!(Cidr::parse(input).is_none(), "{input}");
        }
    }
}
