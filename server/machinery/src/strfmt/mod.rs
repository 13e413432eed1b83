//! The string formats of CRD schemas. They accept exactly what upstream's `strfmt` package does, including its quirks.

mod codes;
mod duration;
mod email;
mod network;
mod time;
mod uri;

pub use duration::parse_go_duration;
pub(crate) use duration::parse_openapi_duration;

/// Returns whether a string is valid in a format.
pub(crate) type Validator = fn(&str) -> bool;

/// All formats, by name with dashes removed.
const FORMATS: &[(&str, Validator)] = &[
    ("bsonobjectid", codes::is_object_id),
    ("byte", codes::is_base64),
    ("cidr", network::is_cidr),
    ("creditcard", codes::is_credit_card),
    ("date", time::is_date),
    ("datetime", time::is_date_time),
    ("duration", time::is_duration),
    ("email", email::is_email),
    ("hexcolor", codes::is_hex_color),
    ("hostname", network::is_host_name),
    ("ipv4", network::is_ipv4),
    ("ipv6", network::is_ipv6),
    ("isbn", codes::is_isbn),
    ("isbn10", codes::is_isbn10),
    ("isbn13", codes::is_isbn13),
    ("k8slongname", network::is_long_name),
    ("k8sshortname", network::is_short_name),
    ("mac", network::is_mac),
    ("password", |_| true),
    ("rgbcolor", codes::is_rgb_color),
    ("ssn", codes::is_social_security_number),
    ("uri", uri::is_uri),
    ("uuid", codes::is_uuid),
    ("uuid3", codes::is_uuid3),
    ("uuid4", codes::is_uuid4),
    ("uuid5", codes::is_uuid5),
];

/// Returns the validator of a format, or `None` if upstream does not know the format and accepts any string.
pub(crate) fn validator(name: &str) -> Option<Validator> {
    let name = name.replace('-', "");
    let found = FORMATS.iter().find(|(known, _)| *known == name);
    found.map(|(_, check)| *check)
}

/// Returns whether a string is valid in the named format.
pub(crate) fn has_format(name: &str, input: &str) -> bool {
    validator(name).is_none_or(|check| check(input))
}
