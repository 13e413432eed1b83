//! Checks for IP addresses and CIDRs.

use std::net::IpAddr;

use super::error_list::ErrorList;
use super::field::Field;
use crate::json::Value;

/// Upstream's message for an invalid IP address.
const INVALID_IP_MSG: &str = "must be a valid IP address, (e.g. 10.9.8.7 or 2001:db8::ffff)";

/// Upstream's message for an invalid CIDR.
const INVALID_CIDR_MSG: &str = "must be a valid CIDR value, (e.g. 10.9.8.0/24 or 2001:db8::/64)";

const MAPPED_MSG: &str = "must not be an IPv4-mapped IPv6 address";

/// Checks that a field is an IP address.
pub(super) fn check(field: &Field<'_>, errs: &mut ErrorList) {
    validate(field, errs);
}

fn validate(field: &Field<'_>, errs: &mut ErrorList) -> Option<IpAddr> {
    let address = field.as_str().parse::<IpAddr>().ok();
    match address {
        None => errs.invalid_str(field, INVALID_IP_MSG),
        Some(address) if address.to_canonical() != address => errs.invalid_str(field, MAPPED_MSG),
        Some(_) => return address,
    }
    None
}

/// Checks that a field is an IP address in canonical form.
pub(super) fn check_canonical(field: &Field<'_>, errs: &mut ErrorList) {
    if let Some(address) = validate(field, errs) {
        check_form(field, &address.to_string(), errs);
    }
}

fn check_form(field: &Field<'_>, canonical: &str, errs: &mut ErrorList) {
    if field.as_str() != canonical {
        errs.invalid_str(field, format!("must be in canonical form ({canonical:?})"));
    }
}

/// Checks that a list has at most one IP address or CIDR of each family. Its items are strings, or have the field `ip`.
pub(super) fn check_pair(list: &Field<'_>, errs: &mut ErrorList) {
    let is_v6 = |item: &Value| item.as_str().unwrap_or(item["ip"].text()).contains(':');
    match list.value.items() {
        [] | [_] => {}
        [first, second] if is_v6(first) != is_v6(second) => {}
        items => {
            let what = if items[0].text().contains('/') {
                "CIDR"
            } else {
                "IP"
            };
            errs.invalid(
                list,
                format!("may specify no more than one {what} for each IP family"),
            );
        }
    }
}

/// Returns whether `input` is an IP address.
pub(super) fn is_address(input: &str) -> bool {
    input.parse::<IpAddr>().is_ok()
}

/// Checks that a field is an IP address that is not unspecified, loopback or link-local.
pub(super) fn check_non_special(field: &Field<'_>, errs: &mut ErrorList) {
    let Some(address) = validate(field, errs) else {
        return;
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

    fn left_aligned(self) -> u128 {
        match self.address {
            IpAddr::V4(address) => u128::from(address.to_bits()) << 96,
            IpAddr::V6(address) => address.to_bits(),
        }
    }

    fn has_host_bits(self) -> bool {
        self.left_aligned()
            .checked_shl(self.bits.into())
            .is_some_and(|bits| bits != 0)
    }

    /// Returns whether `other` is a strict subset of this CIDR.
    pub(super) fn strictly_contains(self, other: Self) -> bool {
        let has_same_prefix = match self.bits {
            0 => true,
            bits => (self.left_aligned() ^ other.left_aligned()) >> (128 - u32::from(bits)) == 0,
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
    let range = Cidr::parse(field.as_str());
    match range {
        None => errs.invalid_str(field, INVALID_CIDR_MSG),
        Some(range) if range.address.to_canonical() != range.address => {
            errs.invalid_str(field, MAPPED_MSG)
        }
        Some(range) if range.has_host_bits() => {
            errs.invalid_str(field, "must not have bits set beyond the prefix length")
        }
        Some(_) => {}
    }
    range
}

/// Checks that a field is a CIDR in canonical form.
pub(super) fn check_canonical_cidr(field: &Field<'_>, errs: &mut ErrorList) {
    if let Some(Cidr { address, bits }) = validate_cidr(field, errs) {
        check_form(field, &format!("{address}/{bits}"), errs);
    }
}

/// Checks that a field is an IP address with a prefix length.
pub(super) fn check_interface_address(field: &Field<'_>, errs: &mut ErrorList) {
    match Cidr::parse(field.as_str()) {
        Some(Cidr { address, bits }) => check_form(field, &format!("{address}/{bits}"), errs),
        None => errs.invalid_str(
            field,
            "must be a valid address in CIDR form, (e.g. 10.9.8.7/24 or 2001:db8::1/64)",
        ),
    }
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
