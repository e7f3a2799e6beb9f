//! A mock of the registry and its downloads server, with their documented formats, errors and limits.
//!
//! Some packages are real, with data from `npm view` and invented READMEs and downloads. The others are invented edge
//! cases.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use axum::Router;
use axum::body::Body;
use axum::extract::State;
use axum::http::{HeaderMap, Response, StatusCode, Uri};
use serde_json::{Value, json};
use tokio::net::TcpListener;

/// An injection payload, for checking that it is rendered as text.
pub const ATTACK: &str = "\"'><script>alert(1)</script><img src=x onerror=alert(2)>";

const README: &str = "# A package\n\nIt does *one* thing. See [the end](#thanks) or https://example.com/faq. [Its site](https://example.com/), [a file](docs/more.md).\n\n\
    ![A picture](./logo.png)\n\n### Installing\n\n```sh\nnpm install it\n```\n\n| option | meaning |\n|-|-|\n| `fast` | as it says |\n\n\
    - [x] written\n- [ ] read\n\n<h2 align=\"center\">Thanks</h2>\n\n<p align=\"center\"><img src=\"https://example.com/a.png\"></p>\n";

#[derive(Clone)]
pub struct Registry(Arc<Shared>);

struct Shared {
    /// By name.
    packages: HashMap<String, Value>,
    /// The requested paths.
    seen: Mutex<Vec<String>>,
    /// Responses to paths that contain the text are delayed by the duration.
    slow: Mutex<(String, Duration)>,
    /// Requests for paths that contain the text get status 429 with this `Retry-After` in seconds.
    busy: Mutex<Option<(String, u64)>>,
    /// Whether all requests fail.
    pub is_broken: AtomicBool,
}

impl Registry {
    pub fn new() -> Registry {
        let real: Vec<Value> = serde_json::from_str(include_str!("packages.json")).expect("they are JSON");
        let odd = [
            // The README's picture shows this one, so that no real package appears with invented figures.
            json!({"name": "@example/invented", "version": "1.2.0", "description": "An invented package, with invented downloads", "license": "MIT",
                "maintainers": ["example"], "time": {"1.0.0": "2024-03-01T00:00:00.000Z", "1.2.0": "2025-06-01T00:00:00.000Z"},
                "readme": "# Invented\n\nIt exists only in the mock registry.\n\n## Installing\n\n```\nnpm install @example/invented\n```\n"}),
            json!({"name": "no-readme", "version": "1.0.0", "time": {"1.0.0": "2020-01-01T00:00:00.000Z"}, "readme": ""}),
            json!({"name": "all-unpublished", "time": {"unpublished": {"time": "2021-01-01T00:00:00.000Z"}}}),
            json!({"name": "evil", "version": "6.6.6", "description": ATTACK, "license": ATTACK, "deprecated": ATTACK, "maintainers": [ATTACK],
                "homepage": "javascript:alert(1)", "repository": ATTACK, "dependencies": {(ATTACK): ATTACK}, "time": {"6.6.6": "2022-01-01T00:00:00.000Z"},
                "readme": format!("{ATTACK}\n\n[x](javascript:alert(1))\n\n<iframe src=\"https://example.com\"></iframe>\n")}),
        ];
        let many = (0..300).map(|n| {
            json!({"name": format!("many-{n}"), "version": "1.0.0", "description": format!("One of many, the {n}th"), "maintainers": ["many"],
                "time": {"1.0.0": "2023-01-01T00:00:00.000Z"}})
        });
        let of_user = |name: String, user: &str| json!({"name": name, "version": "1.0.0", "maintainers": [user], "time": {"1.0.0": "2019-01-01T00:00:00.000Z"}});
        let packages = real
            .into_iter()
            .chain((0..30).map(|n| of_user(format!("@scoped/p{n}"), "scoper")))
            .chain(["allowed", "blocked"].map(|name| of_user(name.into(), "blocker")))
            .chain(odd)
            .chain(many)
            .map(|package| (package["name"].as_str().expect("a name").to_owned(), package));
        Registry(Arc::new(Shared {
            packages: packages.collect(),
            seen: Mutex::default(),
            slow: Mutex::default(),
            busy: Mutex::default(),
            is_broken: AtomicBool::new(false),
        }))
    }

    /// Serves on a separate thread until the process exits, and returns the address.
    pub fn start(&self) -> SocketAddr {
        let (sender, receiver) = std::sync::mpsc::channel();
        let registry = self.clone();
        std::thread::spawn(move || {
            let runtime =
                tokio::runtime::Builder::new_current_thread().enable_all().build().expect("there is a thread");
            runtime.block_on(async {
                let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port is free");
                sender.send(listener.local_addr().expect("it is bound")).expect("somebody waits for it");
                axum::serve(listener, registry.router()).await.expect("it serves");
            });
        });
        receiver.recv().expect("it starts")
    }

    pub fn router(&self) -> Router {
        Router::new().fallback(answer).with_state(self.clone())
    }

    /// Returns the number of requests whose path or query contained `part`.
    pub fn seen(&self, part: &str) -> usize {
        self.0.seen.lock().expect("nobody panics with it").iter().filter(|path| path.contains(part)).count()
    }

    pub fn set_slow(&self, part: &str, delay: Duration) {
        *self.0.slow.lock().expect("nobody panics with it") = (part.to_owned(), delay);
    }

    pub fn set_busy(&self, part: &str, seconds: u64) {
        *self.0.busy.lock().expect("nobody panics with it") = Some((part.to_owned(), seconds));
    }

    pub fn set_broken(&self, is_broken: bool) {
        self.0.is_broken.store(is_broken, Ordering::SeqCst);
    }
}

fn json_of(status: StatusCode, value: &Value) -> Response<Body> {
    let mut response = Response::new(Body::from(value.to_string()));
    *response.status_mut() = status;
    response.headers_mut().insert("content-type", "application/json".parse().expect("it is a header"));
    response
}

async fn answer(State(registry): State<Registry>, headers: HeaderMap, uri: Uri) -> Response<Body> {
    let path = uri.path().replace("%2F", "/").replace("%2f", "/").replace("%40", "@").replace("%2C", ",");
    registry.0.seen.lock().expect("nobody panics with it").push(format!("{path}?{}", uri.query().unwrap_or_default()));
    let (slow, delay) = registry.0.slow.lock().expect("nobody panics with it").clone();
    if path.contains(&slow) {
        tokio::time::sleep(delay).await;
    }
    if registry.0.is_broken.load(Ordering::SeqCst) {
        return json_of(StatusCode::BAD_GATEWAY, &json!({"error": "it is away"}));
    }
    let busy = registry.0.busy.lock().expect("nobody panics with it").clone();
    if let Some((_, seconds)) = busy.filter(|(part, _)| path.contains(part)) {
        let mut response = json_of(StatusCode::TOO_MANY_REQUESTS, &json!({"error": "too many requests"}));
        response.headers_mut().insert("retry-after", seconds.into());
        return response;
    }
    if path == "/-/user/many/package" {
        json_of(StatusCode::OK, &json!({"many-0": "write", "no-readme": "write"}))
    } else if path == "/-/v1/search" {
        registry.search(&uri)
    } else if path == "/downloads/range/last-month" {
        json_of(StatusCode::OK, &range_of("all packages"))
    } else if let Some(names) = path.strip_prefix("/downloads/range/last-year/") {
        registry.downloads(names)
    } else {
        registry.document(path.trim_start_matches('/'), &headers)
    }
}

impl Registry {
    fn document(&self, name: &str, headers: &HeaderMap) -> Response<Body> {
        let Some(package) = self.0.packages.get(name) else {
            return json_of(StatusCode::NOT_FOUND, &json!({"error": "Not found"}));
        };
        let etag = format!("\"{}\"", name.len());
        if headers.get("if-none-match").is_some_and(|seen| seen.as_bytes() == etag.as_bytes()) {
            return json_of(StatusCode::NOT_MODIFIED, &Value::Null);
        }
        let mut document = package.clone();
        let fields = document.as_object_mut().expect("it is an object");
        if let Some(version) = package["version"].as_str() {
            let times = package["time"].as_object().expect("it has times");
            let latest = ["dependencies", "peerDependencies", "deprecated", "dist"];
            let latest: serde_json::Map<_, _> =
                latest.iter().filter_map(|name| Some(((*name).to_owned(), package.get(*name)?.clone()))).collect();
            let versions = times
                .keys()
                .map(|other| (other.clone(), if other == version { latest.clone().into() } else { json!({}) }));
            fields.insert("versions".into(), Value::Object(versions.collect()));
            fields.insert("dist-tags".into(), json!({"latest": version}));
            fields.entry("readme").or_insert_with(|| README.into());
            let people = package["maintainers"].as_array().cloned().unwrap_or_default();
            fields.insert("maintainers".into(), people.into_iter().map(|name| json!({"name": name})).collect());
        }
        let mut response = json_of(StatusCode::OK, &document);
        response.headers_mut().insert("etag", etag.parse().expect("it is a header"));
        response
    }

    fn search(&self, uri: &Uri) -> Response<Body> {
        let pairs = uri.query().unwrap_or_default().split('&').filter_map(|pair| pair.split_once('='));
        let asked: HashMap<&str, String> = pairs
            .map(|(name, value)| (name, value.replace("%20", " ").replace("%3A", ":").replace("%40", "@")))
            .collect();
        let number = |name: &str| asked.get(name).and_then(|text| text.parse::<usize>().ok());
        let size = number("size").unwrap_or(20);
        let from = number("from").unwrap_or(0);
        if size > 250 {
            return json_of(StatusCode::BAD_REQUEST, &json!({"error": "size must be at most 250"}));
        }
        let text = asked.get("text").cloned().unwrap_or_default();
        if !(2..=64).contains(&percent_encoding::percent_decode_str(&text).count()) {
            return json_of(StatusCode::BAD_REQUEST, &json!({"code": "ERR_TEXT_LENGTH"}));
        }
        let mut found: Vec<&Value> =
            self.0.packages.values().filter(|package| package["version"].is_string()).collect();
        found.retain(|package| match text.strip_prefix("maintainer:") {
            Some(name) => package["maintainers"].as_array().is_some_and(|people| people.iter().any(|one| one == name)),
            None => text.split(' ').all(|word| package.to_string().to_lowercase().contains(word)),
        });
        found.sort_by_key(|package| package["name"].as_str());
        let objects = found.iter().skip(from).take(size).map(|package| {
            let version = package["version"].as_str().expect("it has one");
            let year = range_of(package["name"].as_str().expect("it has one"));
            let last = |days: usize| (365 - days..365).filter_map(|day| year["downloads"][day]["downloads"].as_u64()).sum::<u64>();
            json!({
                "downloads": {"weekly": last(7), "monthly": last(30)},
                "package": {"name": package["name"], "version": version, "description": package["description"], "date": package["time"][version]},
            })
        });
        json_of(StatusCode::OK, &json!({"objects": objects.collect::<Vec<_>>(), "total": found.len(), "time": "now"}))
    }

    fn downloads(&self, names: &str) -> Response<Body> {
        let several: Vec<&str> = names.split(',').collect();
        if several.len() > 128 || (several.len() > 1 && names.contains('@')) {
            return json_of(StatusCode::BAD_REQUEST, &json!({"error": "at most 128 packages, and none with a scope"}));
        }
        if several.contains(&"blocked") {
            return json_of(StatusCode::FORBIDDEN, &json!("<html>blocked</html>"));
        }
        let range = |name: &str| self.0.packages.contains_key(name).then(|| range_of(name));
        match (&*several, range(several[0])) {
            ([_], None) => json_of(StatusCode::NOT_FOUND, &json!({"error": "package not found"})),
            ([_], Some(range)) => json_of(StatusCode::OK, &range),
            _ => json_of(
                StatusCode::OK,
                &several
                    .iter()
                    .map(|name| ((*name).to_owned(), range(name).into()))
                    .collect::<serde_json::Map<_, _>>()
                    .into(),
            ),
        }
    }
}

/// Generates a year of downloads up to yesterday, with a weekly dip and a trend that depends on the name.
fn range_of(name: &str) -> Value {
    let seed = name.bytes().fold(7_u64, |seed, byte| seed.wrapping_mul(31).wrapping_add(byte.into()));
    let today = SystemTime::now().duration_since(UNIX_EPOCH).expect("it is later").as_secs() / 86_400;
    let days = (1..=365).rev().map(|ago| {
        let day = today - ago;
        let grows = (365 - ago) * (seed % 5) * 20;
        let downloads = (1_000 + seed % 90_000 + grows) * if day % 7 < 2 { 4 } else { 10 } / 10;
        json!({"day": date_of(day), "downloads": downloads})
    });
    let days: Vec<Value> = days.collect();
    json!({"start": days[0]["day"], "end": days[364]["day"], "package": name, "downloads": days})
}

/// The date of a day counted from 1970, by Howard Hinnant's algorithm.
fn date_of(day: u64) -> String {
    let day = day + 719_468;
    let era = day / 146_097;
    let of_era = day % 146_097;
    let year = (of_era - of_era / 1_460 + of_era / 36_524 - of_era / 146_096) / 365;
    let of_year = of_era - (365 * year + year / 4 - year / 100);
    let shifted = (5 * of_year + 2) / 153;
    let month = if shifted < 10 { shifted + 3 } else { shifted - 9 };
    format!("{:04}-{month:02}-{:02}", era * 400 + year + u64::from(month <= 2), of_year - (153 * shifted + 2) / 5 + 1)
}
