//! Rewrites the absolute paths in a proxied response, so that a browser keeps using the proxy.

use bytes::Bytes;
use futures_util::stream;
use holdfast_net::body::Body;
use http::{Response, header};
use http_body::Frame;
use http_body_util::{BodyExt as _, StreamBody};

/// The HTML attributes whose value is a URL.
const URL_ATTRIBUTES: [&str; 12] = [
    "action",
    "background",
    "cite",
    "codebase",
    "data",
    "formaction",
    "href",
    "icon",
    "longdesc",
    "manifest",
    "poster",
    "src",
];

/// Longer tags are not rewritten.
const MAX_TAG_BYTES: usize = 16 * 1024;

/// Prepends `prefix` to the paths in the `Location` header, or in an HTML body. `origin` is the backend's scheme and
/// authority.
pub(crate) fn response(mut response: Response<Body>, origin: &str, prefix: &str) -> Response<Body> {
    let headers = response.headers_mut();
    if let Some(location) = headers.get_mut(header::LOCATION) {
        let url = location.to_str().unwrap_or_default();
        let path = url
            .strip_prefix(origin)
            .filter(|path| path.starts_with('/'))
            .unwrap_or(url);
        if needs_prefix(path.as_bytes(), prefix)
            && let Ok(rewritten) = format!("{prefix}{path}").try_into()
        {
            *location = rewritten;
        }
        return response;
    }
    let is_html = headers
        .get(header::CONTENT_TYPE)
        .is_some_and(|value| value.as_bytes().starts_with(b"text/html"));
    if !is_html
        || headers.contains_key(header::CONTENT_ENCODING)
        || response.status().is_informational()
    {
        return response;
    }
    response.headers_mut().remove(header::CONTENT_LENGTH);
    let rewriter = Rewriter {
        prefix: prefix.to_owned(),
        tag: Vec::new(),
    };
    response.map(|body| {
        let chunks = stream::unfold(Some((body, rewriter)), |state| async {
            let (mut body, mut rewriter) = state?;
            Some(match body.frame().await {
                Some(frame) => (
                    frame.map(|frame| frame.map_data(|bytes| rewriter.push(&bytes))),
                    Some((body, rewriter)),
                ),
                None => (Ok(Frame::data(rewriter.tag.into())), None),
            })
        });
        Body::Abortable(Box::pin(StreamBody::new(chunks)))
    })
}

fn needs_prefix(url: &[u8], prefix: &str) -> bool {
    url.starts_with(b"/") && !url.starts_with(b"//") && !url.starts_with(prefix.as_bytes())
}

/// Rewrites HTML chunk by chunk.
struct Rewriter {
    prefix: String,
    /// The incomplete tag at the end of the input so far.
    tag: Vec<u8>,
}

impl Rewriter {
    fn push(&mut self, input: &[u8]) -> Bytes {
        let mut output = Vec::with_capacity(input.len());
        for &byte in input {
            if byte == b'<' || self.tag.len() >= MAX_TAG_BYTES {
                output.append(&mut self.tag);
            }
            match byte == b'<' || !self.tag.is_empty() {
                true => self.tag.push(byte),
                false => output.push(byte),
            }
            if byte == b'>' {
                self.finish_tag(&mut output);
            }
        }
        output.into()
    }

    fn finish_tag(&mut self, output: &mut Vec<u8>) {
        let mut is_url = false;
        for mut part in self.tag.split_inclusive(|byte| *byte == b'=') {
            if is_url {
                let (quote, value) = part.split_at(usize::from(matches!(part[0], b'"' | b'\'')));
                output.extend(quote);
                output.extend(
                    self.prefix
                        .bytes()
                        .filter(|_| needs_prefix(value, &self.prefix)),
                );
                part = value;
            }
            output.extend(part);
            let name = part
                .strip_suffix(b"=")
                .and_then(|part| part.rsplit(u8::is_ascii_whitespace).next());
            is_url = name.is_some_and(|name| {
                URL_ATTRIBUTES
                    .iter()
                    .any(|other| name.eq_ignore_ascii_case(other.as_bytes()))
            });
        }
        self.tag.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn absolute_paths_in_tags_get_the_prefix_however_the_input_is_split() {
        let input = r#"a href="/t" <A HREF="/a?b=/c">x</a><img alt="/" src=/i><a href='//h'><a href="/p/x"><a href="r"> 1 < 2"#;
        let expected = r#"a href="/t" <A HREF="/p/a?b=/c">x</a><img alt="/" src=/p/i><a href='//h'><a href="/p/x"><a href="r"> 1 < 2"#;
        for size in 1..input.len() {
            let mut rewriter = Rewriter {
                prefix: "/p".to_owned(),
                tag: Vec::new(),
            };
            let mut output: Vec<u8> = input
                .as_bytes()
                .chunks(size)
                .flat_map(|chunk| rewriter.push(chunk))
                .collect();
            output.extend(rewriter.tag);
            assert_eq!(String::from_utf8(output).unwrap(), expected);
        }
    }
}
