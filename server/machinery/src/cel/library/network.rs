//! Kubernetes' functions for addresses, networks and URLs.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, percent_encode};

use super::Price::{Network, Read, Rewrite, Unit};
use super::Val::{Bool, Cidr, Int, Ip, Text, Url};
use super::{Fault, Function, Meter, Outcome};
use crate::apiextensions::has_format;
use crate::cel::value::Map;

pub(super) static ALL: &[Function] = &[
    function!("ip", "(string)ip", Read(1), |_| [Text(text)] => address(text).map(Ip)),
    function!("isIP", "(string)bool", Read(1), |_| [Text(text)] => Ok(Bool(address(text).is_ok()))),
    function!("ip.isCanonical", "(string)bool", Read(2), |_| [Text(text)] => Ok(Bool(address(text)?.to_string() == text))),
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
    function!("cidr", "(string)cidr", Read(1), |_| [Text(text)] => network(text).map(|(address, bits)| Cidr(address, bits))),
    function!("isCIDR", "(string)bool", Read(1), |_| [Text(text)] => Ok(Bool(network(text).is_ok()))),
    function!("ip", ".(cidr)ip", Unit, |_| [Cidr(address, _)] => Ok(Ip(address))),
    function!("prefixLength", ".(cidr)int", Unit, |_| [Cidr(_, bits)] => Ok(Int(bits.into()))),
    function!("masked", ".(cidr)cidr", Unit, |_| [Cidr(address, bits)] => Ok(Cidr(masked(address, bits), bits))),
    function!("containsIP", ".(cidr,ip)bool", Network { of_network: false, of_text: false }, |_|
        [Cidr(own, bits), Ip(other)] => contains((own, bits), (other, 128))),
    function!("containsIP", ".(cidr,string)bool", Network { of_network: false, of_text: true }, |_|
        [Cidr(own, bits), Text(text)] => contains((own, bits), (address(text)?, 128))),
    function!("containsCIDR", ".(cidr,cidr)bool", Network { of_network: true, of_text: false }, |_|
        [Cidr(own, bits), Cidr(other, other_bits)] => contains((own, bits), (other, other_bits))),
    function!("containsCIDR", ".(cidr,string)bool", Network { of_network: true, of_text: true }, |_|
        [Cidr(own, bits), Text(text)] => contains((own, bits), network(text)?)),
    function!("url", "(string)url", Rewrite, |_|
        [Text(text)] if has_format("uri", text) => Ok(Url(text)),
        [Text(text)] => Err(format!("URL parse error during conversion from string: {}", not_a_url(text)).into())),
    function!("isURL", "(string)bool", Unit, |meter| [Text(text)] => meter.work(text.len() / 2).map(|()| Bool(has_format("uri", text)))),
    function!("getScheme", ".(url)string", Unit, |meter| [Url(url)] => meter.text(Parts::of(url).scheme.to_lowercase())),
    function!("getHost", ".(url)string", Unit, |meter| [Url(url)] => meter.text(percent_decode_str(Parts::of(url).host).decode_utf8_lossy())),
    function!("getHostname", ".(url)string", Unit, |meter|
        [Url(url)] => meter.text(percent_decode_str(Parts::of(url).name_and_port().0.trim_matches(['[', ']'])).decode_utf8_lossy())),
    function!("getPort", ".(url)string", Unit, |_| [Url(url)] => Ok(Text(Parts::of(url).name_and_port().1))),
    function!("getEscapedPath", ".(url)string", Unit, |meter| [Url(url)] => meter.text(escaped(Parts::of(url).path))),
    function!("getQuery", ".(url)map(string,list(string))", Unit, |meter| [Url(url)] => query(meter, Parts::of(url).query)),
];

fn address(text: &str) -> Result<IpAddr, Fault> {
    let (plain, zone) = text.split_once('%').unwrap_or((text, ""));
    Err(match text.parse::<IpAddr>() {
        Ok(address) if address == address.to_canonical() => return Ok(address),
        Ok(_) => format!("IPv4-mapped IPv6 address {text:?} is not allowed"),
        Err(_) if !zone.is_empty() && plain.parse::<Ipv6Addr>().is_ok() => format!("IP address {text:?} with zone value is not allowed"),
        Err(_) => format!("IP Address {text:?} parse error during conversion from string: ParseAddr({text:?}): unable to parse IP"),
    }
    .into())
}

fn network(text: &str) -> Result<(IpAddr, u8), Fault> {
    let read = text.rsplit_once('/').and_then(|(front, length)| {
        let (address, bits) = (address(front).ok()?, length.parse::<u8>().ok()?);
        (bits.to_string() == length && bits <= if address.is_ipv4() { 32 } else { 128 })
            .then_some((address, bits))
    });
    read.ok_or_else(|| format!("network address parse error during conversion from string: {text:?} is not like 10.0.0.0/8 or fd00::/64").into())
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

fn contains<'a>((own, bits): (IpAddr, u8), (other, other_bits): (IpAddr, u8)) -> Outcome<'a> {
    Ok(Bool(
        bits <= other_bits && masked(own, bits) == masked(other, bits),
    ))
}

pub(super) fn not_a_url(text: &str) -> String {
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

/// The parts of a valid URL, as Go finds them.
struct Parts<'a> {
    scheme: &'a str,
    host: &'a str,
    path: &'a str,
    query: &'a str,
}

impl<'a> Parts<'a> {
    fn of(url: &'a str) -> Self {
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

    fn name_and_port(&self) -> (&'a str, &'a str) {
        let split = self
            .host
            .rsplit_once(':')
            .filter(|(_, port)| port.bytes().all(|byte| byte.is_ascii_digit()));
        split.unwrap_or((self.host, ""))
    }
}

/// A path as it was written if that is a valid form, and else escaped anew.
fn escaped(path: &str) -> String {
    const UNRESERVED: AsciiSet = NON_ALPHANUMERIC
        .remove(b'-')
        .remove(b'_')
        .remove(b'.')
        .remove(b'~');
    const IN_PATHS: &AsciiSet = &UNRESERVED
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
    percent_encode(&percent_decode_str(path).collect::<Vec<_>>(), IN_PATHS).to_string()
}

fn query<'a>(meter: &Meter<'a>, query: &str) -> Outcome<'a> {
    meter.reserve(32 * query.len())?;
    let mut values: BTreeMap<_, Vec<_>> = BTreeMap::new();
    let pairs = query.split('&').filter(|pair| !pair.contains(';'));
    for (name, value) in pairs.flat_map(|pair| form_urlencoded::parse(pair.as_bytes())) {
        values.entry(name).or_default().push(meter.text(value));
    }
    let parts = values
        .into_iter()
        .flat_map(|(name, values)| [meter.text(name), meter.list(values)]);
    Map::make(meter, &parts.collect::<Result<Vec<_>, _>>()?, true)
}
