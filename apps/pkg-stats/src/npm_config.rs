//! Determines the registries that this machine's npm uses.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;

use base64::prelude::{BASE64_STANDARD, Engine};
use percent_encoding::percent_decode_str;

use crate::npmrc::Npmrc;

/// Settings that change how npm connects, and that this program does not support.
const IGNORED: [&str; 8] = ["ca", "ca[]", "cert", "key", "certfile", "keyfile", "local-address", "strict-ssl"];

/// How to connect to one server.
#[derive(Debug, PartialEq)]
pub(crate) struct Endpoint {
    /// Without a user, a password or a final slash.
    pub(crate) address: String,
    /// The value of the header `Authorization`.
    pub(crate) authorization: Option<String>,
    pub(crate) proxy: Option<String>,
}

/// The registries of npm's configuration.
#[derive(Debug, PartialEq)]
pub(crate) struct NpmConfig {
    pub(crate) registry: Endpoint,
    /// The registries of scopes, such as `@corp`.
    pub(crate) scopes: BTreeMap<String, Endpoint>,
    pub(crate) downloads: Option<Endpoint>,
    /// Files with trusted certificates. If empty, the default web roots are used.
    pub(crate) authorities: Vec<PathBuf>,
    /// The names of settings that have no effect here.
    pub(crate) ignored: Vec<String>,
}

impl NpmConfig {
    /// Builds the configuration from npm's settings. `registry` and `downloads` are overrides from the command line.
    ///
    /// # Errors
    /// Fails if no registry is configured or an address is invalid.
    pub(crate) fn of(settings: &Npmrc, registry: Option<&str>, downloads: Option<&str>) -> Result<NpmConfig, String> {
        let address = registry.or_else(|| settings.get("registry")).map(str::to_owned).or_else(of_npm);
        let address = address.ok_or("no registry is configured: install npm, or start with --registry URL")?;
        let registry = endpoint(settings, "the registry", &address, true)?;
        let scopes =
            settings.names().filter_map(|name| Some((name.strip_suffix(":registry")?, name, settings.get(name)?)));
        let scopes =
            scopes.map(|(scope, name, address)| Ok((scope.to_owned(), endpoint(settings, name, address, true)?)));
        let downloads = downloads.map(str::to_owned).or_else(|| downloads_of(&registry.address));
        let is_ignored = |name: &&str| {
            let setting = name.rsplit(':').next().unwrap_or(name);
            IGNORED.contains(&setting) && settings.get(name).is_some_and(|value| value != "true")
        };
        Ok(NpmConfig {
            scopes: scopes.collect::<Result<_, String>>()?,
            downloads: downloads.map(|it| endpoint(settings, "the downloads server", &it, false)).transpose()?,
            authorities: authorities(settings.get("cafile").map(str::to_owned)),
            ignored: settings.names().filter(is_ignored).map(str::to_owned).collect(),
            registry,
        })
    }
}

/// Parses a server's address. Only a registry gets credentials from the settings.
fn endpoint(settings: &Npmrc, what: &str, address: &str, is_registry: bool) -> Result<Endpoint, String> {
    let (scheme, rest) = address.trim_end_matches('/').split_once("://").unwrap_or(("", address));
    let (login, place) = match rest.split('/').next().and_then(|authority| authority.rfind('@')) {
        Some(at) => (Some(&rest[..at]), &rest[at + 1..]),
        None => (None, rest),
    };
    if !matches!(scheme, "http" | "https") {
        return Err(format!("{what} is {place:?}; expected a URL that begins with https:// or http://"));
    }
    let of_login = login.map(|login| basic(&percent_decode_str(login).collect::<Vec<_>>()));
    let authorization = credentials(settings, place).filter(|_| is_registry).or(of_login);
    Ok(Endpoint { address: format!("{scheme}://{place}"), authorization, proxy: proxy(settings, scheme, place) })
}

fn basic(login: &[u8]) -> String {
    format!("Basic {}", BASE64_STANDARD.encode(login))
}

/// Returns the credentials for the longest path that contains `place`.
fn credentials(settings: &Npmrc, place: &str) -> Option<String> {
    let paths = std::iter::successors(Some(place), |path| Some(path.rsplit_once('/')?.0));
    paths.flat_map(|path| [format!("//{path}/"), format!("//{path}")]).find_map(|path| {
        let get = |name| settings.get(&format!("{path}:{name}"));
        let of_password = || {
            let password = BASE64_STANDARD.decode(get("_password")?).ok()?;
            Some(basic(&[get("username")?.as_bytes(), b":", &password].concat()))
        };
        let token = get("_authToken").map(|token| format!("Bearer {token}"));
        token.or_else(|| Some(format!("Basic {}", get("_auth")?))).or_else(of_password)
    })
}

fn proxy(settings: &Npmrc, scheme: &str, place: &str) -> Option<String> {
    let either_case = |name: &str| variable(name).or_else(|| variable(&name.to_uppercase()));
    let host = place.split(['/', ':']).next()?;
    let direct = settings.get("noproxy").map(str::to_owned).or_else(|| either_case("no_proxy")).unwrap_or_default();
    let mut domains = direct.split(',').map(|domain| domain.trim().trim_start_matches('.'));
    if domains.any(|domain| domain == "*" || host == domain || host.ends_with(&format!(".{domain}"))) {
        return None;
    }
    let of_settings =
        ["https-proxy", "proxy"].into_iter().find_map(|name| settings.get(name).filter(|it| *it != "false"));
    let of_variables = || either_case("https_proxy").or_else(|| either_case("http_proxy").filter(|_| scheme == "http"));
    of_settings.map(str::to_owned).or_else(of_variables)
}

/// `cafile` replaces the default authorities. `NODE_EXTRA_CA_CERTS` adds to those of the system.
fn authorities(cafile: Option<String>) -> Vec<PathBuf> {
    match (cafile, variable("NODE_EXTRA_CA_CERTS")) {
        (Some(file), _) => vec![file.into()],
        (None, Some(more)) => {
            let system = variable("SSL_CERT_FILE").unwrap_or_else(|| "/etc/ssl/certs/ca-certificates.crt".into());
            [more, system].map(PathBuf::from).into_iter().filter(|file| file.exists()).collect()
        }
        (None, None) => Vec::new(),
    }
}

fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

/// Asks npm for its registry, which covers its other configuration files and its default.
fn of_npm() -> Option<String> {
    let output = Command::new("npm").args(["config", "get", "registry"]).output().ok()?;
    let printed = String::from_utf8_lossy(&output.stdout).trim().to_owned();
    (output.status.success() && printed.contains("://")).then_some(printed)
}

/// Derives the downloads server by replacing `registry` with `api` in the registry's host name.
fn downloads_of(registry: &str) -> Option<String> {
    let (scheme, rest) = registry.split_once("://")?;
    let host = rest.split('/').next()?;
    let named = Path::new(host).to_str()?.replacen("registry", "api", 1);
    (named != host).then(|| format!("{scheme}://{named}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config(text: &str, registry: &str) -> NpmConfig {
        let mut settings = Npmrc::default();
        settings.read(text);
        NpmConfig::of(&settings, Some(registry), None).expect("it is valid")
    }

    #[test]
    fn credentials_are_found_as_npm_finds_them() {
        for (text, expected) in [
            ("//registry.example/:_authToken=a", Some("Bearer a")),
            ("//registry.example/:_authToken=a\n//registry.example/x:_authToken=b", Some("Bearer b")),
            ("//registry.example/x/y/:_auth=bWFkZTp1cA==", Some("Basic bWFkZTp1cA==")),
            ("//registry.example/:username=made\n//registry.example/:_password=dXA=", Some("Basic bWFkZTp1cA==")),
            ("//registry.example/xx/:_authToken=a\n//registry.example:81/:_authToken=a", None),
        ] {
            let NpmConfig { registry, downloads, .. } = config(text, "https://registry.example/x/y/");
            assert_eq!(registry.authorization.as_deref(), expected, "{text}");
            assert_eq!(downloads.map(|it| it.authorization), Some(None));
        }
        let Endpoint { address, authorization, .. } = config("", "https://made:%75p@registry.example/").registry;
        assert_eq!((&*address, authorization.as_deref()), ("https://registry.example", Some("Basic bWFkZTp1cA==")));
    }

    #[test]
    fn scopes_proxies_and_ignored_settings_are_read() {
        let text = "@corp:registry=https://npm.corp.example/\nproxy=http://p:1\nnoproxy=.corp.example\nstrict-ssl=false\n//h/:keyfile=k";
        let NpmConfig { registry, scopes, ignored, .. } = config(text, "https://registry.example");
        assert_eq!((registry.proxy.as_deref(), &scopes["@corp"].proxy), (Some("http://p:1"), &None));
        assert_eq!(ignored, ["//h/:keyfile", "strict-ssl"]);
    }

    #[test]
    fn the_downloads_url_derives_from_the_registry_url() {
        assert_eq!(downloads_of("https://registry.example/npm/").as_deref(), Some("https://api.example"));
        assert_eq!(downloads_of("https://npm.example/"), None);
    }
}
