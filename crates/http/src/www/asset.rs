//! One static file, and its responses: compression, validators and ranges (RFC 9110).

use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::num::NonZeroUsize;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use axum::body::Body;
use axum::http::{HeaderMap, HeaderName, StatusCode, header};
use axum::response::Response;
use bytes::Bytes;
use conflux::Digest;
use flate2::Compression;
use flate2::write::GzEncoder;
use futures_util::stream;
use http_range_header::parse_range_header_with_max_ranges;

use crate::www::names::{is_hashed, is_shared};

/// A larger file is read from the disk for each request, and is not compressed.
pub(super) const IN_MEMORY_BYTES_MAX: u64 = 16 << 20;
/// The same limit for images and videos, of which a site may have any number.
const MEDIA_BYTES_MAX: u64 = 256 << 10;
const CHUNK_BYTES: u64 = 64 << 10;
/// Compressing a smaller file saves no packet.
const COMPRESSED_BYTES_MIN: usize = 512;

pub(crate) struct Asset {
    content_type: String,
    is_hashed: bool,
    /// The digest of the contents. A file's time says nothing, because builds fix it and nodes differ in it.
    pub(super) digest: Digest,
    pub(super) length: u64,
    content: AssetContent,
    gzip: Option<Bytes>,
}

/// The place from which a static file's bytes are served.
enum AssetContent {
    Memory(Bytes),
    Disk(Arc<Path>),
}

impl Asset {
    /// Hashes and compresses a file, which is slow.
    pub(crate) fn of_bytes(name: &str, bytes: Bytes) -> Asset {
        let mut content_type = content_type(name);
        // An HTML file in another encoding names that itself.
        if content_type.starts_with("text/") && str::from_utf8(&bytes).is_ok() {
            content_type += "; charset=utf-8";
        }
        let gzip =
            (is_compressible(&content_type) && bytes.len() >= COMPRESSED_BYTES_MIN).then(|| gzip(&bytes)).flatten();
        let digest = Digest::of_bytes(&bytes);
        let length = bytes.len() as u64;
        Asset { content_type, is_hashed: is_hashed(name), digest, length, content: AssetContent::Memory(bytes), gzip }
    }

    /// Reads the file at `path`, which is served as `name`.
    pub(super) fn read(name: &str, path: &Path) -> io::Result<Asset> {
        let file = File::open(path)?;
        let mut bytes = Vec::new();
        let is_code = is_shared(name) || is_compressible(&content_type(name));
        let bytes_max = if is_code { IN_MEMORY_BYTES_MAX } else { MEDIA_BYTES_MAX };
        let mut length = (&file).take(bytes_max + 1).read_to_end(&mut bytes)? as u64;
        if length <= bytes_max {
            bytes.shrink_to_fit();
            return Ok(Asset::of_bytes(name, bytes.into()));
        }
        let mut digests = Vec::new();
        while !bytes.is_empty() {
            digests.extend(Digest::of_bytes(&bytes).0.to_le_bytes());
            bytes.clear();
            length += (&file).take(MEDIA_BYTES_MAX).read_to_end(&mut bytes)? as u64;
        }
        let digest = Digest::of_bytes(&digests);
        let content = AssetContent::Disk(path.into());
        Ok(Asset { content_type: content_type(name), is_hashed: is_hashed(name), digest, length, content, gzip: None })
    }

    /// Returns the contents, unless they stay on the disk.
    pub(super) fn bytes(&self) -> Option<&Bytes> {
        if let AssetContent::Memory(bytes) = &self.content { Some(bytes) } else { None }
    }

    /// Returns whether dropping the asset would free its contents: they are in memory, and no response holds them.
    pub(super) fn is_idle(&self) -> bool {
        self.bytes().is_some()
            && self.bytes().into_iter().chain(&self.gzip).all(|bytes| bytes.is_unique() || bytes.is_empty())
    }

    /// Estimates the memory in bytes.
    pub(super) fn cost(&self) -> usize {
        self.bytes().map_or(0, Bytes::len) + self.gzip.as_ref().map_or(0, Bytes::len) + 512
    }

    /// Answers a `GET` or `HEAD`. The router removes the body of the latter.
    pub(crate) fn respond(&self, headers: &HeaderMap) -> Response {
        let text = |name: HeaderName| headers.get(name).map(|value| value.to_str().unwrap_or_default());
        let tag = |suffix: &str| format!("\"{:032x}{suffix}\"", self.digest.0);
        let range = text(header::RANGE).filter(|_| text(header::IF_RANGE).is_none_or(|known| known == tag("")));
        let range = range.and_then(|range| parse_range(range, self.length));
        let gzip =
            self.gzip.as_ref().filter(|_| range.is_none() && text(header::ACCEPT_ENCODING).is_some_and(accepts_gzip));
        let tag = tag(if gzip.is_some() { "-gzip" } else { "" });
        let has_tag =
            |list: &str, weak: &str| list == "*" || list.split(',').any(|it| it.trim().trim_start_matches(weak) == tag);

        let found = Response::builder()
            .header(header::ETAG, &tag)
            .header(
                header::CACHE_CONTROL,
                if self.is_hashed { "public, max-age=31536000, immutable" } else { "no-cache" },
            )
            .header(header::VARY, "accept-encoding")
            .header(header::ACCEPT_RANGES, "bytes")
            .header(header::CONTENT_TYPE, &self.content_type)
            .header(header::X_CONTENT_TYPE_OPTIONS, "nosniff");
        let response = match (range, gzip) {
            _ if text(header::IF_MATCH).is_some_and(|list| !has_tag(list, "")) => {
                Response::builder().status(StatusCode::PRECONDITION_FAILED).body(Body::empty())
            }
            _ if text(header::IF_NONE_MATCH).is_some_and(|list| has_tag(list, "W/")) => {
                found.status(StatusCode::NOT_MODIFIED).body(Body::empty())
            }
            (Some(range), _) if range.is_empty() => Response::builder()
                .status(StatusCode::RANGE_NOT_SATISFIABLE)
                .header(header::CONTENT_RANGE, format!("bytes */{}", self.length))
                .body(Body::empty()),
            (Some(range), _) => found
                .status(StatusCode::PARTIAL_CONTENT)
                .header(header::CONTENT_RANGE, format!("bytes {}-{}/{}", range.start, range.end - 1, self.length))
                .header(header::CONTENT_LENGTH, range.end - range.start)
                .body(self.body(range)),
            (None, Some(gzip)) => found.header(header::CONTENT_ENCODING, "gzip").body(gzip.clone().into()),
            (None, None) => found.header(header::CONTENT_LENGTH, self.length).body(self.body(0..self.length)),
        };
        response.expect("all headers are ASCII")
    }

    fn body(&self, range: Range<u64>) -> Body {
        let path = match &self.content {
            AssetContent::Memory(bytes) => return bytes.slice(range.start as usize..range.end as usize).into(),
            AssetContent::Disk(path) => path.clone(),
        };
        // The file stays open, so that a download continues with the same contents after a deploy.
        Body::from_stream(stream::try_unfold((None, range), move |(file, rest): (Option<File>, Range<u64>)| {
            let path = path.clone();
            let read = tokio::task::spawn_blocking(move || {
                let mut file = file.map_or_else(|| File::open(path), Ok)?;
                let end = rest.end.min(rest.start + CHUNK_BYTES);
                let mut chunk = vec![0; (end - rest.start) as usize];
                file.seek(SeekFrom::Start(rest.start))?;
                file.read_exact(&mut chunk)?;
                io::Result::Ok((!chunk.is_empty()).then_some((chunk, (Some(file), end..rest.end))))
            });
            async { read.await? }
        }))
    }
}

fn content_type(name: &str) -> String {
    let guess = mime_guess::from_path(name).first_raw().unwrap_or("application/octet-stream");
    guess.replace("application/javascript", "text/javascript")
}

fn is_compressible(content_type: &str) -> bool {
    ["text/", "json", "+xml", "wasm", "ttf", "sfnt"].iter().any(|part| content_type.contains(part))
}

fn gzip(bytes: &[u8]) -> Option<Bytes> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
    encoder.write_all(bytes).ok()?;
    Some(encoder.finish().ok()?.into_boxed_slice().into()).filter(|gzip: &Bytes| gzip.len() < bytes.len())
}

fn accepts_gzip(list: &str) -> bool {
    list.split(',').any(|item| {
        let (coding, weight) = item.split_once(';').unwrap_or((item, ""));
        let is_refused = weight.split_once('=').is_some_and(|(_, weight)| weight.trim().parse() == Ok(0.0));
        coding.trim().eq_ignore_ascii_case("gzip") && !is_refused
    })
}

/// Returns the bytes that a `Range` asks for, which are none if it cannot be satisfied. Returns `None` for a header that
/// is ignored: one that is malformed, or has another unit or several ranges.
fn parse_range(text: &str, length: u64) -> Option<Range<u64>> {
    let ranges = parse_range_header_with_max_ranges(text, NonZeroUsize::MIN).ok()?;
    match ranges.validate(length) {
        Ok(ranges) => ranges.first().map(|range| *range.start()..range.end() + 1),
        // An empty file is always served whole.
        Err(_) if length == 0 => None,
        Err(_) => Some(length..length),
    }
}
