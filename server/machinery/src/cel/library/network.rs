//! The Kubernetes IP, CIDR and URL libraries.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, percent_encode};

use super::CostModel::{Network, Rewrite, Scan, Unit};
use super::Val::{Bool, Cidr, Int, Ip, Str, Url};
use super::{EvalError, EvalResult, Function, Meter};
use crate::cel::value::Map;
use crate::strfmt::has_format;

pub(super) static ALL: &[Function] = &[
    function!("ip", "(string)ip", Scan(1), |_| [Str(text)] => address(text).map(Ip)),
    function!("isIP", "(string)bool", Scan(1), |_| [Str(text)] => Ok(Bool(address(text).is_ok()))),
    function!("ip.isCanonical", "(string)bool", Scan(2), |_| [Str(text)] => Ok(Bool(address(text)?.to_string() == text))),
    function!("family", ".(ip)int", Unit, |_| [Ip(address)] => Ok(Int(if address.is_ipv4() { 4 } else { 6 }))),
    function!("isUnspecified", ".(ip)bool", Unit, |_| [Ip(address)] => Ok(Bool(address.is_unspecified()))),
    function!("isLoopback", ".(ip)bool", Unit, |_| [Ip(address)] => Ok(Bool(address.is_loopback()))),
    function!("isLinkLocalMulticast", ".(ip)bool", Unit, |_|
        [Ip(IpAddr::V4(address))] => Ok(Bool(address.octets().starts_with(&[224, 0, 0]))),
        [Ip(IpAddr::V6(address))] => Ok(Bool(address.segments()[0] & 0xff0f == 0xff02))),
    function!("isLinkLocalUnicast", ".(ip)bool", Unit, |_| [Ip(address)] => Ok(Bool(is_link_local(address)))),
    function!("isGlobalUnicast", ".(ip)bool", Unit, |_| [Ip(address)] => {
        let is_local = address.is_unspecified() || address.is_loopback() || is_link_local(address);
        Ok(Bool(!is_local && !address.is_multicast() && address != Ipv4Addr::BROADCAST))
    }),
    function!("cidr", "(string)cidr", Scan(1), |_| [Str(text)] => network(text).map(|(address, bits)| Cidr(address, bits))),
    function!("isCIDR", "(string)bool", Scan(1), |_| [Str(text)] => Ok(Bool(network(text).is_ok()))),
    function!("ip", ".(cidr)ip", Unit, |_| [Cidr(address, _)] => Ok(Ip(address))),
    function!("prefixLength", ".(cidr)int", Unit, |_| [Cidr(_, bits)] => Ok(Int(bits.into()))),
    function!("masked", ".(cidr)cidr", Unit, |_| [Cidr(address, bits)] => Ok(Cidr(masked(address, bits), bits))),
    function!("containsIP", ".(cidr,ip)bool", Network { has_cidr: false, has_string: false }, |_|
        [Cidr(base, bits), Ip(other)] => contains((base, bits), (other, 128))),
    function!("containsIP", ".(cidr,string)bool", Network { has_cidr: false, has_string: true }, |_|
        [Cidr(base, bits), Str(text)] => contains((base, bits), (address(text)?, 128))),
    function!("containsCIDR", ".(cidr,cidr)bool", Network { has_cidr: true, has_string: false }, |_|
        [Cidr(base, bits), Cidr(other, other_bits)] => contains((base, bits), (other, other_bits))),
    function!("containsCIDR", ".(cidr,string)bool", Network { has_cidr: true, has_string: true }, |_|
        [Cidr(base, bits), Str(text)] => contains((base, bits), network(text)?)),
    function!("url", "(string)url", Rewrite, |_|
        [Str(text)] if has_format("uri", text) => Ok(Url(text)),
        [Str(text)] => Err(format!("URL parse error during conversion from string: {}", url_parse_error(text)).into())),
    function!("isURL", "(string)bool", Unit, |meter| [Str(text)] => meter.charge(text.len() / 2).map(|()| Bool(has_format("uri", text)))),
    function!("getScheme", ".(url)string", Unit, |meter| [Url(url)] => meter.string(UrlParts::parse(url).scheme.to_lowercase())),
    function!("getHost", ".(url)string", Unit, |meter| [Url(url)] => meter.string(percent_decode_str(UrlParts::parse(url).host).decode_utf8_lossy())),
    function!("getHostname", ".(url)string", Unit, |meter|
        [Url(url)] => meter.string(percent_decode_str(UrlParts::parse(url).hostname_and_port().0.trim_matches(['[', ']'])).decode_utf8_lossy())),
    function!("getPort", ".(url)string", Unit, |_| [Url(url)] => Ok(Str(UrlParts::parse(url).hostname_and_port().1))),
    function!("getEscapedPath", ".(url)string", Unit, |meter| [Url(url)] => meter.string(escaped(UrlParts::parse(url).path))),
    function!("getQuery", ".(url)map(string,list(string))", Unit, |meter| [Url(url)] => query(meter, UrlParts::parse(url).query)),
];

fn address(text: &str) -> Result<IpAddr, EvalError> {
    let (without_zone, zone) = text.split_once('%').unwrap_or((text, ""));
    Err(match text.parse::<IpAddr>() {
        Ok(address) if address == address.to_canonical() => return Ok(address),
        Ok(_) => format!("IPv4-mapped IPv6 address {text:?} is not allowed"),
        Err(_) if !zone.is_empty() && without_zone.parse::<Ipv6Addr>().is_ok() => format!("IP address {text:?} with zone value is not allowed"),
        Err(_) => format!("IP Address {text:?} parse error during conversion from string: ParseAddr({text:?}): unable to parse IP"),
    }
    .into())
}

fn network(text: &str) -> Result<(IpAddr, u8), EvalError> {
    let parsed = text.rsplit_once('/').and_then(|(prefix, length)| {
        let (address, bits) = (address(prefix).ok()?, length.parse::<u8>().ok()?);
        (bits.to_string() == length && bits <= if address.is_ipv4() { 32 } else { 128 })
            .then_some((address, bits))
    });
    parsed.ok_or_else(|| format!("network address parse error during conversion from string: {text:?} is not like 10.0.0.0/8 or fd00::/64").into())
}

fn is_link_local(address: IpAddr) -> bool {
    match address {
        IpAddr::V4(address) => address.is_link_local(),
        IpAddr::V6(address) => address.is_unicast_link_local(),
    }
}

fn masked(address: IpAddr, bits: u8) -> IpAddr {
    match address {
        IpAddr::V4(address) => {
            Ipv4Addr::from(address.to_bits() & !u32::MAX.unbounded_shr(bits.into())).into()
        }
        IpAddr::V6(address) => {
            Ipv6Addr::from(address.to_bits() & !u128::MAX.unbounded_shr(bits.into())).into()
        }
    }
}

fn contains<'a>((base, bits): (IpAddr, u8), (other, other_bits): (IpAddr, u8)) -> EvalResult<'a> {
    Ok(Bool(
        bits <= other_bits && masked(base, bits) == masked(other, bits),
    ))
}

pub(super) fn url_parse_error(text: &str) -> String {
    format!(
        "parse {text:?}: {}",
        if text.is_empty() {
            "empty url"
        } else if text.starts_with(':') {
            "missing protocol scheme"
        } else {
            "invalid URI for request"
        }
    )
}

/// The components of a valid URL, split as Go's `net/url` does.
struct UrlParts<'a> {
    scheme: &'a str,
    host: &'a str,
    path: &'a str,
    query: &'a str,
}

impl<'a> UrlParts<'a> {
    fn parse(url: &'a str) -> Self {
        let url = url.split('#').next().unwrap_or_default();
        let (url, query) = url.split_once('?').unwrap_or((url, ""));
        let (scheme, rest) = url
            .split_once(':')
            .filter(|_| !url.starts_with('/'))
            .unwrap_or(("", url));
        let (authority, path) = match rest.strip_prefix("//").filter(|_| !url.starts_with("///")) {
            Some(rest) => rest.split_at(rest.find('/').unwrap_or(rest.len())),
            None => (
                "",
                if rest.starts_with('/') || scheme.is_empty() {
                    rest
                } else {
                    ""
                },
            ),
        };
        Self {
            scheme,
            host: authority.rsplit('@').next().unwrap_or_default(),
            path,
            query,
        }
    }

    fn hostname_and_port(&self) -> (&'a str, &'a str) {
        let split = self
            .host
            .rsplit_once(':')
            .filter(|(_, port)| port.bytes().all(|byte| byte.is_ascii_digit()));
        split.unwrap_or((self.host, ""))
    }
}

/// Returns the path unchanged if it is validly encoded, and re-encodes it otherwise.
fn escaped(path: &str) -> String {
    const UNRESERVED: AsciiSet = NON_ALPHANUMERIC
        .remove(b'-')
        .remove(b'_')
        .remove(b'.')
        .remove(b'~');
    const PATH_SET: &AsciiSet = &UNRESERVED
        .remove(b'$')
        .remove(b'&')
        .remove(b'+')
        .remove(b',')
        .remove(b'/')
        .remove(b':')
        .remove(b';')
        .remove(b'=')
        .remove(b'@');
    if path
        .bytes()
        .all(|byte| byte.is_ascii_alphanumeric() || b"-_.~$&+,/:;=@!'()*[]%".contains(&byte))
    {
        return path.to_owned();
    }
    percent_encode(&percent_decode_str(path).collect::<Vec<_>>(), PATH_SET).to_string()
}

fn query<'a>(meter: &Meter<'a>, query: &str) -> EvalResult<'a> {
    meter.reserve(32 * query.len())?;
    let mut values: BTreeMap<_, Vec<_>> = BTreeMap::new();
    let pairs = query.split('&').filter(|pair| !pair.contains(';'));
    for (name, value) in pairs.flat_map(|pair| form_urlencoded::parse(pair.as_bytes())) {
        values.entry(name).or_default().push(meter.string(value));
    }
    let parts = values
        .into_iter()
        .flat_map(|(name, values)| [meter.string(name), meter.list(values)]);
    Map::from_pairs(meter, &parts.collect::<Result<Vec<_>, _>>()?, true)
}
