//! A receiver's response, and the result or the text in its body.

use std::borrow::Cow;
use std::io::Read;
use std::time::{Duration, SystemTime};

use axum::body::Body;
use axum::http::response::Parts;
use axum::http::{Response, header};
use conflux::text::utf8;
use flate2::bufread::{MultiGzDecoder, ZlibDecoder};
use futures_util::StreamExt;
use serde_json::Value;
use tokio::time::{Instant, timeout_at};

use crate::protocol::json::nesting;

/// The maximum size of a body, before and after decompression.
const BODY_BYTES_MAX: usize = 64 << 10;

/// The maximum depth of a result. It leaves space for the call, the action and the state that enclose the result.
const RESULT_NESTING_MAX: usize = 32;

/// The body of a failure is only quoted, so an attempt waits no longer than this for it.
const FAILURE_BODY_TIME: Duration = Duration::from_secs(2);

/// The reason that a body has no result.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Flaw {
    #[error("was cut off")]
    CutOff,
    #[error("did not end within the timeout of the effect")]
    Late,
    #[error("exceeds 64 KiB")]
    TooLong,
    #[error("is compressed, and is not valid gzip or deflate")]
    Compressed,
    #[error("is not UTF-8 text")]
    NotText,
    #[error("nests more than 32 levels deep")]
    TooDeep,
    #[error("is not JSON")]
    NotJson,
}

/// A response. Its status holds, whatever happened to its body.
pub(super) struct WebhookReply {
    head: Parts,
    body: Vec<u8>,
    /// Why `body` is only the start of the body, if it is.
    flaw: Option<Flaw>,
}

impl WebhookReply {
    /// Reads as much of the body as arrives before `deadline`.
    pub(super) async fn read(response: Response<Body>, mut deadline: Instant) -> WebhookReply {
        let (head, body) = response.into_parts();
        if !head.status.is_success() {
            deadline = deadline.min(Instant::now() + FAILURE_BODY_TIME);
        }
        let mut parts = body.into_data_stream();
        let mut body = Vec::new();
        let flaw = loop {
            match timeout_at(deadline, parts.next()).await {
                Ok(Some(Ok(part))) => body.extend_from_slice(&part),
                Ok(Some(Err(_))) => break Some(Flaw::CutOff),
                Ok(None) => break None,
                Err(_) => break Some(Flaw::Late),
            }
            if body.len() > BODY_BYTES_MAX {
                break Some(Flaw::TooLong);
            }
        };
        WebhookReply { head, body, flaw }
    }

    pub(super) fn status(&self) -> u16 {
        self.head.status.as_u16()
    }

    /// Returns whether the body was read to its end, so that the connection can take another request.
    pub(super) fn is_complete(&self) -> bool {
        self.flaw.is_none()
    }

    /// Parses the header `Retry-After`: a number of seconds, or a date.
    pub(super) fn retry_after(&self) -> Option<Duration> {
        let text = self.head.headers.get(header::RETRY_AFTER)?.to_str().ok()?.trim();
        let until_date = || httpdate::parse_http_date(text).ok()?.duration_since(SystemTime::now()).ok();
        text.parse().ok().map(Duration::from_secs).or_else(until_date)
    }

    /// Returns the body's JSON, or null if the body is empty.
    pub(super) fn result(&self) -> Result<Value, Flaw> {
        let (bytes, flaw) = self.decompressed();
        flaw.map_or(Ok(()), Err)?;
        let text =
            utf8(&bytes).map_err(|_| if self.encoding().is_some() { Flaw::Compressed } else { Flaw::NotText })?;
        if text.trim().is_empty() {
            return Ok(Value::Null);
        }
        if nesting(text.as_bytes()) > RESULT_NESTING_MAX {
            return Err(Flaw::TooDeep);
        }
        conflux::plain_json::from_str(text).map_err(|_| Flaw::NotJson)
    }

    /// Returns whether a body with this flaw was not meant as a result, as the "OK" of many servers is not.
    pub(super) fn is_plain(&self, flaw: Flaw) -> bool {
        let media_type = self.head.headers.get(header::CONTENT_TYPE).and_then(|value| value.to_str().ok());
        let may_be_json = match media_type {
            Some(media_type) => media_type.to_ascii_lowercase().contains("json"),
            None => flaw != Flaw::NotJson,
        };
        !may_be_json && !self.text().0.trim_start().starts_with(['{', '['])
    }

    /// Returns the readable start of the body, and whether that is the whole body.
    pub(super) fn text(&self) -> (String, bool) {
        let (bytes, flaw) = self.decompressed();
        let text = String::from_utf8_lossy(&bytes);
        (text.trim_start_matches('\u{feff}').to_owned(), flaw.is_none())
    }

    fn encoding(&self) -> Option<&[u8]> {
        let encoding = self.head.headers.get(header::CONTENT_ENCODING)?.as_bytes();
        (!encoding.eq_ignore_ascii_case(b"identity")).then_some(encoding)
    }

    /// Returns the body without compression, and why it is incomplete.
    ///
    /// Proxies drop or keep `Content-Encoding` by mistake, so the first bytes decide. No JSON starts with them.
    fn decompressed(&self) -> (Cow<'_, [u8]>, Option<Flaw>) {
        let decoder: Box<dyn Read> = match &self.body[..] {
            body @ [0x1f, 0x8b, ..] => Box::new(MultiGzDecoder::new(body)),
            body @ [0x78, ..] if self.encoding().is_some() => Box::new(ZlibDecoder::new(body)),
            body => return (body.into(), self.flaw),
        };
        let mut bytes = Vec::new();
        let flaw = match decoder.take(BODY_BYTES_MAX as u64 + 1).read_to_end(&mut bytes) {
            Ok(length) => (length > BODY_BYTES_MAX).then_some(Flaw::TooLong),
            Err(_) => Some(Flaw::Compressed),
        };
        (bytes.into(), self.flaw.or(flaw))
    }
}

#[cfg(test)]
mod tests {
    use flate2::Compression;
    use flate2::bufread::{GzEncoder, ZlibEncoder};
    use serde_json::json;

    use super::*;

    fn all(mut reader: impl Read) -> Vec<u8> {
        let mut bytes = Vec::new();
        reader.read_to_end(&mut bytes).unwrap();
        bytes
    }

    fn gzip(text: &str) -> Vec<u8> {
        all(GzEncoder::new(text.as_bytes(), Compression::fast()))
    }

    async fn reply(encoding: &str, body: impl Into<Body>) -> WebhookReply {
        let response = Response::builder().header(header::CONTENT_ENCODING, encoding).body(body.into()).unwrap();
        WebhookReply::read(response, Instant::now() + Duration::from_secs(30)).await
    }

    #[tokio::test]
    async fn compressed_and_marked_results_are_read() {
        for (encoding, body) in [
            ("gzip", gzip("[1]")),
            ("identity", gzip("\u{feff}[1]")),
            ("gzip", b"[1]".to_vec()),
            ("deflate", all(ZlibEncoder::new(&b"[1]"[..], Compression::fast()))),
            ("identity", "\u{feff}[1]".into()),
        ] {
            let reply = reply(encoding, body).await;
            assert_eq!((reply.result(), reply.text()), (Ok(json!([1])), ("[1]".into(), true)), "{:?}", reply.body);
        }
        assert_eq!(reply("gzip", "").await.result(), Ok(Value::Null));
    }

    #[tokio::test]
    async fn an_unusable_body_has_a_reason() {
        let longest = format!("1{}", " ".repeat(BODY_BYTES_MAX - 1));
        assert_eq!(reply("gzip", gzip(&longest)).await.result(), Ok(json!(1)));
        for (encoding, body, flaw) in [
            ("gzip", gzip(&longest.repeat(20)), Flaw::TooLong),
            ("identity", (longest + " ").into(), Flaw::TooLong),
            ("gzip", gzip("[1]")[..14].to_vec(), Flaw::Compressed),
            ("br", b"\x0b\x01\x80[1]\x03".to_vec(), Flaw::Compressed),
            ("identity", b"\"na\xefve\"".to_vec(), Flaw::NotText),
            ("identity", b"\xff\xfe[\x001\0]\0".to_vec(), Flaw::NotText),
            ("identity", ("[".repeat(33) + &"]".repeat(33)).into(), Flaw::TooDeep),
            ("identity", b"OK".to_vec(), Flaw::NotJson),
        ] {
            assert_eq!(reply(encoding, body).await.result(), Err(flaw));
        }
    }
}
