//! The formats of text that schemas of custom kinds may name. What has a format is decided as upstream does it, even
//! where that is odd.

mod address;
mod codes;
mod email;
mod times;
mod uri;

/// Whether text has a format.
pub type Check = fn(&str) -> bool;

/// All formats, by their names without dashes.
const FORMATS: &[(&str, Check)] = &[
    ("bsonobjectid", codes::is_object_id),
    ("byte", codes::is_base64),
    ("cidr", address::is_range),
    ("creditcard", codes::is_credit_card),
    ("date", times::is_date),
    ("datetime", times::is_date_time),
    ("duration", times::is_duration),
    ("email", email::is_email),
    ("hexcolor", codes::is_hex_color),
    ("hostname", address::is_host_name),
    ("ipv4", address::is_ipv4),
    ("ipv6", address::is_ipv6),
    ("isbn", codes::is_isbn),
    ("isbn10", codes::is_isbn10),
    ("isbn13", codes::is_isbn13),
    ("k8slongname", address::is_long_name),
    ("k8sshortname", address::is_short_name),
    ("mac", address::is_mac),
    ("password", |_| true),
    ("rgbcolor", codes::is_rgb_color),
    ("ssn", codes::is_social_security_number),
    ("uri", uri::is_uri),
    ("uuid", codes::is_uuid),
    ("uuid3", codes::is_uuid3),
    ("uuid4", codes::is_uuid4),
    ("uuid5", codes::is_uuid5),
];

/// The check for a format. `None` if upstream does not know it: then any text is fine.
pub(super) fn named(name: &str) -> Option<Check> {
    let name = name.replace('-', "");
    let found = FORMATS.iter().find(|(known, _)| *known == name);
    found.map(|(_, check)| *check)
}

/// Whether text has the format with this name.
pub(crate) fn has_format(name: &str, text: &str) -> bool {
    named(name).is_none_or(|check| check(text))
}
