//! End-to-end tests of the program against a mock registry.

#[allow(missing_docs, unreachable_pub, reason = "it is an example's, too")]
mod registry;

use std::net::SocketAddr;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use conflux_testkit::{PATIENCE, Running, free_address, within};
use serde_json::Value;

use crate::registry::{ATTACK, Registry};

/// Returns a command for the program that ignores the developer's `.npmrc` and proxies.
fn program() -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_pkg-stats"));
    command.env_clear().env("npm_config_userconfig", "/dev/null");
    command
}

/// One process of the program.
struct Site {
    /// Dropping it kills the process.
    _process: Running,
    address: String,
}

struct Answer {
    status: u16,
    headers: ureq::http::HeaderMap,
    body: String,
}

fn agent() -> ureq::Agent {
    ureq::Agent::config_builder()
        .http_status_as_error(false)
        .max_redirects(0)
        .timeout_global(Some(PATIENCE))
        .build()
        .into()
}

fn read(response: Result<ureq::http::Response<ureq::Body>, ureq::Error>) -> Answer {
    let response = response.expect("the site answers");
    let (parts, body) = response.into_parts();
    let body = body.into_with_config().read_to_string().expect("it is text");
    Answer { status: parts.status.as_u16(), headers: parts.headers, body }
}

impl Site {
    fn start(registry: SocketAddr, data: &Path, more: &[&str]) -> Site {
        let registry = format!("http://{registry}");
        let mut command = program();
        command.args(["--listen", "127.0.0.1:0", "--registry", &registry, "--downloads", &registry]);
        Site::of(command.arg("--data").arg(data).args(more))
    }

    fn of(command: &mut Command) -> Site {
        let mut process = Running::start(command.stdout(Stdio::piped()));
        let line = process.stdout_lines().next().expect("it says something");
        let address = line.split(' ').next().unwrap_or_default().trim().to_owned();
        assert!(address.starts_with("http://"), "it says {line:?}");
        Site { _process: process, address }
    }

    fn get(&self, path: &str) -> Answer {
        read(agent().get(format!("{}{path}", self.address)).call())
    }

    fn post(&self, path: &str, fields: &[(&str, &str)], headers: &[(&str, &str)]) -> Answer {
        let mut request = agent().post(format!("{}{path}", self.address));
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        read(request.send_form(fields.iter().copied()))
    }

    /// Waits until a page contains `text`.
    fn shows(&self, path: &str, text: &str) {
        within(|| {
            let page = self.get(path).body;
            if page.contains(text) { Ok(()) } else { Err(format!("{path} does not show {text:?}, but {page}")) }
        });
    }
}

fn directory() -> tempfile::TempDir {
    tempfile::tempdir().expect("there is a directory for temporary files")
}

#[test]
fn every_page_renders_with_its_text_escaped() {
    let registry = Registry::new();
    let data = directory();
    let site = Site::start(registry.start(), data.path(), &[]);
    for (path, status, part) in [
        ("/", 200, "How are your npm packages doing?"),
        ("/pkg:redux", 200, "Predictable state container"),
        ("/pkg:@reduxjs/toolkit", 200, "npm install @reduxjs/toolkit"),
        ("/pkg:%40reduxjs%2Ftoolkit", 200, "npm install @reduxjs/toolkit"),
        ("/pkg:no-readme", 200, "The registry has no README for this package."),
        ("/pkg:all-unpublished", 200, "All versions of this package were unpublished."),
        ("/pkg:evil", 200, "Deprecated:"),
        ("/pkg:redux@4", 200, "npm install redux@4.2.1"),
        ("/pkg:@reduxjs/toolkit@1.9.3", 200, "21 February 2023"),
        ("/pkg:redux@99", 404, "There is no such version"),
        ("/search?q=zustand", 200, "1 package for"),
        ("/@sindresorhus", 200, "3 packages"),
        ("/pkg:nothing-like-it", 404, "There is no package of this name"),
        ("/pkg:..%2f..%2fetc", 404, "There is no such page"),
        ("/search?q=redux", 200, "packages for “redux”"),
        ("/search?q=redux&sort=downloads", 200, "aria-current=\"true\">downloads"),
        ("/search?q=many&sort=date&page=2", 200, "Page 2"),
        ("/search?q=many&page=11", 200, "many-"),
        ("/search?q=redux&page=7", 303, ""),
        ("/search?q=redux&sort=nonsense", 200, "aria-current=\"true\">relevance"),
        ("/search?q=q", 303, ""),
        ("/search?q=how+to+parse+how+to+parse+how+to+parse+how+to+parse+how+to+parse+x", 400, "2 to 64 characters"),
        ("/search?q=alert", 200, "evil"),
        ("/@many", 200, "301 packages, the most downloaded first"),
        ("/@many?page=3", 200, "Page 3"),
        ("/@no-such-user", 404, "No packages were found for this user"),
        ("/about", 200, "About Pkg Stats"),
        ("/nothing", 404, "There is no such page"),
        ("/watch/nothing", 404, "There is no such list"),
        ("/popular.atom", 200, "<feed"),
        ("/badge/redux.svg", 200, "<svg"),
        ("/style.css", 200, "prefers-color-scheme"),
        ("/health", 200, "ok"),
    ] {
        let answer = site.get(path);
        assert_eq!(answer.status, status, "{path}");
        assert!(answer.body.contains(part), "{path}: {}", answer.body);
        for attack in ["<script>alert", "<img src=x", "href=\"javascript:", "<iframe"] {
            assert!(!answer.body.contains(attack), "{path} has {attack}");
        }
        let policy = answer.headers.get("content-security-policy").and_then(|policy| policy.to_str().ok());
        assert!(policy.is_some_and(|policy| policy.starts_with("default-src 'none'")), "{path}");
        assert!(answer.body.len() < 200_000, "{path} has {} bytes", answer.body.len());
    }
    let attack: String = ATTACK.bytes().map(|byte| format!("%{byte:02X}")).collect();
    assert!(!site.get(&format!("/search?q={attack}")).body.contains("<script>alert"));
    for (text, to) in
        [("pkg:redux", "/pkg:redux"), ("pkg:ws@8", "/pkg:ws@8"), ("@ben", "/@ben"), ("@a/b", "/pkg:@a/b"), ("", "/")]
    {
        let answer = site.get(&format!("/search?q={text}"));
        assert_eq!((answer.status, answer.headers["location"].to_str().ok()), (303, Some(to)));
    }
    site.shows("/badge/redux.svg", "/week");
    site.shows("/popular.json", "evil");
    site.shows("/newest.json", "no-readme");
    let feed: Value = serde_json::from_str(&site.get("/newest.json").body).expect("it is JSON");
    assert_eq!(feed["version"], "https://jsonfeed.org/version/1.1");
    assert!(feed["items"].as_array().is_some_and(|items| items.len() >= 4));
}

#[test]
fn a_thousand_visitors_cause_one_request() {
    let registry = Registry::new();
    let data = directory();
    registry.set_slow("", Duration::from_millis(300));
    let site = Site::start(registry.start(), data.path(), &[]);
    std::thread::scope(|scope| {
        for _ in 0..50 {
            scope.spawn(|| (0..20).for_each(|_| assert_eq!(site.get("/pkg:express").status, 200)));
        }
    });
    assert_eq!((registry.seen("/express"), registry.seen("last-year")), (2, 1));
    site.shows("/about", "1,000 views of packages");
}

#[test]
fn cached_data_survives_registry_outages_and_restarts() {
    let registry = Registry::new();
    let data = directory();
    let address = registry.start();
    let site = Site::start(address, data.path(), &[]);
    assert_eq!(site.get("/pkg:react").status, 200);
    let watched = site.post("/watch", &[("package", "react")], &[]);
    let list = watched.headers["location"].to_str().expect("it is text").to_owned();
    assert!(watched.headers["set-cookie"].to_str().is_ok_and(|cookie| cookie.contains("HttpOnly; SameSite=Lax")));
    site.shows("/popular.json", "react");
    drop(site);

    registry.set_broken(true);
    let site = Site::start(address, data.path(), &[]);
    assert!(site.get("/pkg:react").body.contains("As of "));
    assert!(site.get(&list).body.contains("react"));
    site.shows("/popular.json", "react");
    let missing = site.get("/pkg:express");
    assert_eq!(missing.status, 503);
    assert!(missing.body.contains("cannot use the registry: it answered 502 Bad Gateway"), "{}", missing.body);
    // The failed request is not repeated immediately.
    let seen = registry.seen("/express");
    assert_eq!(site.get("/pkg:express").status, 503);
    assert_eq!(registry.seen("/express"), seen);
}

#[test]
fn a_pause_requested_by_the_registry_is_honored() {
    let registry = Registry::new();
    let data = directory();
    registry.set_busy("", 3600);
    let site = Site::start(registry.start(), data.path(), &[]);
    assert!(site.get("/pkg:react").body.contains("Try again in 3600 s"));
    let seen = registry.seen("");
    for name in ["express", "redux", "ky"] {
        assert_eq!(site.get(&format!("/pkg:{name}")).status, 503);
    }
    assert_eq!(registry.seen(""), seen);
}

#[test]
fn requests_for_downloads_are_few_and_paced() {
    let registry = Registry::new();
    let data = directory();
    let site = Site::start(registry.start(), data.path(), &[]);
    for sort in ["relevance", "downloads", "date"] {
        let page = site.get(&format!("/search?q=scoper&sort={sort}")).body;
        assert!(page.contains("a week") && !page.contains("downloads unknown"), "{page}");
    }
    assert_eq!(registry.seen("/downloads/"), 0);
    let begun = Instant::now();
    while registry.seen("/downloads/") < 4 {
        assert!(site.get("/@scoper").status == 200 && begun.elapsed() < PATIENCE);
    }
    assert!(begun.elapsed() >= Duration::from_secs(6), "the fourth request came after {:?}", begun.elapsed());
}

#[test]
fn a_rate_limited_search_does_not_pause_packages() {
    let registry = Registry::new();
    let data = directory();
    registry.set_busy("/search", 0);
    let site = Site::start(registry.start(), data.path(), &[]);
    for text in ["react", "redux"] {
        assert!(site.get(&format!("/search?q={text}")).body.contains("is limiting requests"));
    }
    assert_eq!((site.get("/pkg:react").status, registry.seen("/search")), (200, 1));
}

#[test]
fn one_refused_name_does_not_hide_the_downloads_of_others() {
    let registry = Registry::new();
    let data = directory();
    let site = Site::start(registry.start(), data.path(), &[]);
    assert!(!site.get("/@blocker").body.contains("1970"));
    site.shows("/pkg:allowed", "Seven days");
}

#[test]
fn a_private_name_reaches_only_the_registry_of_its_scope() {
    let public = Registry::new();
    let private = Registry::new();
    let data = directory();
    std::fs::write(data.path().join(".npmrc"), format!("@scoped:registry=http://{}/", private.start()))
        .expect("there is room");
    let address = format!("http://made:hidden@{}", public.start());
    let mut command = program();
    let site = Site::of(command.current_dir(data.path()).args([
        "--listen",
        "127.0.0.1:0",
        "--registry",
        &address,
        "--downloads",
        &address,
    ]));
    site.shows("/pkg:@scoped/p1", "The downloads are unknown.</p>");
    assert_eq!((public.seen("scoped"), private.seen("scoped")), (0, 1));
    assert!(!site.get("/about").body.contains("hidden"));
}

#[test]
fn a_package_page_renders_without_download_counts() {
    let registry = Registry::new();
    let data = directory();
    registry.set_slow("/downloads/", PATIENCE);
    let site = Site::start(registry.start(), data.path(), &[]);
    let begun = Instant::now();
    assert!(site.get("/pkg:react").body.contains("The downloads are unknown. The site is still fetching"));
    assert!(begun.elapsed() < Duration::from_secs(7), "it took {:?}", begun.elapsed());

    let registry = Registry::new();
    let data = directory();
    registry.set_busy("/downloads/", 3600);
    let site = Site::start(registry.start(), data.path(), &[]);
    assert!(site.get("/pkg:react").body.contains("the server for downloads is limiting requests"));
    assert_eq!(site.get("/pkg:redux").status, 200);
    assert_eq!(registry.seen("/downloads/"), 1);
}

#[test]
fn editing_another_list_does_not_replace_ones_own() {
    let registry = Registry::new();
    let data = directory();
    let site = Site::start(registry.start(), data.path(), &[]);
    let begin = |name: &str| {
        let begun = site.post("/watch", &[("package", name)], &[]);
        let cookie =
            begun.headers["set-cookie"].to_str().expect("it is text").split(';').next().unwrap_or_default().to_owned();
        (begun.headers["location"].to_str().expect("it is text").to_owned(), cookie)
    };
    let (own, cookie) = begin("react");
    let (other, _) = begin("redux");
    let list = other.trim_start_matches("/watch/");
    // Adding to another user's list does not replace one's own.
    let added = site.post("/watch", &[("package", " npm install ky "), ("list", list)], &[("cookie", &cookie)]);
    assert_eq!((added.status, added.headers.get("set-cookie")), (303, None));
    assert!(site.get(&other).body.contains("/pkg:ky") && !site.get(&own).body.contains("/pkg:ky"));
    assert!(site.get(&format!("{other}.atom")).body.contains("<title>ky "));
    assert_eq!(site.post("/watch", &[("package", "reactt")], &[]).status, 404);
    let as_owner = read(agent().get(format!("{}/pkg:react", site.address)).header("cookie", &cookie).call());
    assert!(as_owner.body.contains("On your list") && !site.get("/pkg:react").body.contains("On your list"));
    registry.set_broken(true);
    assert_eq!(site.post("/watch", &[("package", "reacttt")], &[]).status, 503);
}

#[test]
fn a_secret_link_is_one_list_on_all_devices() {
    let data = directory();
    let site = Site::start(Registry::new().start(), data.path(), &[]);
    let cookie_of =
        |answer: &Answer| Some(answer.headers.get("set-cookie")?.to_str().ok()?.split(';').next()?.to_owned());
    let first = site.post("/watch", &[("package", "react")], &[]);
    let link = first.headers["location"].to_str().expect("it is text");
    let second = cookie_of(&site.get(link)).expect("the second device joins");
    site.post("/watch", &[("package", "redux")], &[("cookie", &second)]);
    assert!(site.get(link).body.contains("/pkg:redux"));
    assert_eq!(cookie_of(&site.get(&format!("/watch/{}", "0".repeat(32)))), None);

    // A device with its own list keeps that one until its user chooses.
    let third = cookie_of(&site.post("/watch", &[("package", "ky")], &[])).expect("a list begins");
    let opened = read(agent().get(format!("{}{link}", site.address)).header("cookie", &third).call());
    assert!(opened.body.contains("Use this list instead") && cookie_of(&opened).is_none());
    assert_eq!(cookie_of(&site.post(link, &[], &[("cookie", &third)])), Some(second));
    assert_eq!(site.post(link, &[], &[("origin", "https://evil.example")]).status, 403);
}

#[test]
fn a_new_dependent_appears_on_a_visited_page() {
    let data = directory();
    let site = Site::start(Registry::new().start(), data.path(), &[]);
    site.shows("/pkg:immer", "Seven days");
    site.shows("/pkg:@reduxjs/toolkit", "immer");
    assert!(site.get("/pkg:immer").body.contains("/pkg:@reduxjs/toolkit"));
}

#[test]
fn cross_site_forms_change_nothing() {
    let registry = Registry::new();
    let data = directory();
    let site = Site::start(registry.start(), data.path(), &[]);
    let list = "0123456789abcdef0123456789abcdef";
    let fields = [("package", "react"), ("list", list)];
    assert_eq!(site.post("/watch", &fields, &[("origin", "https://evil.example")]).status, 403);
    assert!(site.get(&format!("/watch/{list}")).body.contains("Nothing is watched"));
    assert_eq!(site.post("/watch", &fields, &[("origin", &site.address)]).status, 303);
    assert_eq!(site.post("/unwatch", &fields, &[]).status, 303);
    assert!(site.get(&format!("/watch/{list}")).body.contains("Nothing is watched"));
    assert_eq!(site.post("/watch", &[("package", ATTACK)], &[]).status, 400);
}

#[test]
fn three_nodes_share_fetches_and_survive_one_crash() {
    let registry = Registry::new();
    let address = registry.start();
    let peers = format!("a={},b={},c={}", free_address(), free_address(), free_address());
    let data = directory();
    let mut sites: Vec<Site> = std::thread::scope(|scope| {
        let starting = ["a", "b", "c"].map(|id| {
            let peers = &peers;
            let data = data.path().join(id);
            scope.spawn(move || Site::start(address, &data, &["--id", id, "--peers", peers]))
        });
        starting.into_iter().map(|site| site.join().expect("it starts")).collect()
    });
    for site in &sites {
        site.shows("/pkg:react", "building user interfaces");
    }
    assert_eq!(registry.seen("/react"), 2, "one for the package, one for its downloads");
    for _ in 0..2 {
        sites.remove(0);
        // The killed node may have been the leader.
        if sites.len() == 2 {
            sites[0].shows("/pkg:redux", "Predictable state container");
        }
    }
    assert!(sites[0].get("/pkg:redux").body.contains("Predictable state container"));
}

#[test]
fn the_registry_defaults_to_the_npm_configuration() {
    let registry = Registry::new();
    let data = directory();
    let mut command = program();
    command.args(["--listen", "127.0.0.1:0"]).arg("--data").arg(data.path());
    command.env("npm_config_registry", format!("http://{}/", registry.start()));
    let site = Site::of(&mut command);
    let page = site.get("/pkg:react").body;
    assert!(page.contains("building user interfaces") && page.contains("start with --downloads URL"), "{page}");
}

#[test]
fn data_of_a_released_version_opens() {
    let registry = Registry::new();
    let place = directory();
    let archive = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/released/b5819b3/pkg-stats-data.tar.gz");
    let unpacked = Command::new("tar").args(["-xzf", archive, "-C"]).arg(place.path()).status();
    assert!(unpacked.expect("tar runs").success());
    let site = Site::start(registry.start(), &place.path().join("pkg-stats-data"), &[]);
    for package in ["boxes", "@shop/lid"] {
        site.shows("/watch/0123456789abcdef0123456789abcdef", package);
    }
}
