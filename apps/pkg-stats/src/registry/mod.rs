//! A client for the registry's public endpoints, following their documentation.

mod document;
mod downloads;
mod search;
mod server;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, HashSet};
use std::io::{ErrorKind, Read};
use std::sync::Arc;
use std::time::Duration;

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::de::DeserializeOwned;
use ureq::Agent;
use ureq::http::{Response, StatusCode, header};
use ureq::tls::{PemItem, RootCerts, TlsConfig, parse_pem};

use self::document::{Document, repair_surrogates};
pub(crate) use self::downloads::Calendar;
use self::server::Server;
pub(crate) use self::server::Trouble;
use crate::facts::{Found, Results, Summary};
use crate::names::is_name;
use crate::npm_config::NpmConfig;

const TIMEOUT: Duration = Duration::from_secs(15);

/// The response size limit. The document of a package with thousands of versions has tens of megabytes.
const BODY_BYTES_MAX: u64 = 128 << 20;

/// The pause when the registry asks for one without giving its length.
const PAUSE: Duration = Duration::from_secs(60);

/// The shortest pause. The search is reported to answer 429 with `Retry-After: 0`.
const PAUSE_MIN: Duration = Duration::from_secs(30);

/// The characters that are percent-encoded in a path or query.
const PLAIN: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~').remove(b'@');

/// The result of a request.
pub(crate) enum Fetched<T> {
    Found(T),
    /// The item does not exist.
    Nothing,
    /// The item still has the same ETag.
    Unchanged,
}

/// A client of one registry, and of the server that counts its downloads.
pub(crate) struct Registry {
    agent: Agent,
    packages: Server,
    /// The same server as `packages`. Search has its own rate limit.
    search: Server,
    scopes: BTreeMap<String, Server>,
    downloads: Option<Server>,
}

impl Registry {
    /// Creates a client.
    ///
    /// # Errors
    /// Fails if a configured certificate file cannot be read or a proxy address is invalid.
    pub(crate) fn new(config: NpmConfig) -> Result<Registry, String> {
        let builder = Agent::config_builder()
            .timeout_global(Some(TIMEOUT))
            .http_status_as_error(false)
            .user_agent(concat!("pkg-stats/", env!("CARGO_PKG_VERSION"), " (conflux)"));
        let mut certificates = Vec::new();
        for file in &config.authorities {
            let text = std::fs::read(file).map_err(|error| format!("cannot read {}: {error}", file.display()))?;
            certificates.extend(parse_pem(&text).filter_map(|item| match item {
                Ok(PemItem::Certificate(certificate)) => Some(certificate),
                _ => None,
            }));
        }
        let roots =
            if certificates.is_empty() { RootCerts::WebPki } else { RootCerts::Specific(Arc::new(certificates)) };
        #[expect(deprecated, reason = "the other provider of rustls needs cmake")]
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let tls = TlsConfig::builder().root_certs(roots).unversioned_rustls_crypto_provider(provider);
        Ok(Registry {
            agent: Agent::new_with_config(builder.tls_config(tls.build()).build()),
            packages: Server::new(&config.registry)?,
            search: Server::new(&config.registry)?,
            scopes: config
                .scopes
                .iter()
                .map(|(scope, it)| Ok((scope.clone(), Server::new(it)?)))
                .collect::<Result<_, String>>()?,
            downloads: config.downloads.as_ref().map(Server::new).transpose()?,
        })
    }

    /// Returns the registry's address, for display.
    pub(crate) fn address(&self) -> &str {
        &self.packages.address
    }

    /// Returns the registry of a name's scope, if it has its own. Such a name must not be sent to any other server.
    fn of_scope(&self, name: &str) -> Option<&Server> {
        self.scopes.get(name.split_once('/')?.0)
    }

    /// Sends a request on a blocking thread.
    async fn ask<T: DeserializeOwned + Send + 'static>(
        &self,
        server: &Server,
        path: &str,
        etag: Option<String>,
    ) -> Result<(Fetched<T>, Option<String>), Trouble> {
        let request = self.agent.get(format!("{}/{path}", server.address)).config().proxy(server.proxy.clone()).build();
        let mut request = request.header(header::ACCEPT, "application/json");
        if let Some(authorization) = &server.authorization {
            request = request.header(header::AUTHORIZATION, authorization);
        }
        if let Some(etag) = etag {
            request = request.header(header::IF_NONE_MATCH, etag);
        }
        let waiting = async {
            let done = tokio::task::spawn_blocking(move || read(request.call())).await;
            done.unwrap_or_else(|error| Err(format!("its response could not be read: {error}").into()))
        };
        server.ask(waiting).await
    }

    /// Fetches a package's document, unless it still has this ETag. `wanted` selects another version than the latest.
    pub(crate) async fn package(
        &self,
        name: &str,
        wanted: Option<&str>,
        etag: Option<String>,
    ) -> Result<Fetched<Found>, Trouble> {
        let path = utf8_percent_encode(name, PLAIN).to_string();
        let (fetched, etag) = self.ask::<Document>(self.of_scope(name).unwrap_or(&self.packages), &path, etag).await?;
        Ok(match fetched {
            Fetched::Found(document) if document.describes(name) => {
                match document.package(name.to_owned(), wanted, etag) {
                    Some(package) => Fetched::Found(Found::Package(Arc::new(package))),
                    None => Fetched::Nothing,
                }
            }
            Fetched::Found(_) => return Err("its response does not describe this package".to_owned().into()),
            Fetched::Nothing => Fetched::Nothing,
            Fetched::Unchanged => Fetched::Unchanged,
        })
    }

    /// Fetches the packages that match `text`, starting at offset `from`.
    pub(crate) async fn search(&self, text: &str, from: u32) -> Result<Results, Trouble> {
        let text = utf8_percent_encode(text, PLAIN);
        let path = format!("-/v1/search?text={text}&size={}&from={from}", search::SIZE);
        match self.ask::<search::Answer>(&self.search, &path, None).await?.0 {
            Fetched::Found(answer) => Ok(answer.into()),
            Fetched::Nothing | Fetched::Unchanged => Err("it does not support search".to_owned().into()),
        }
    }

    /// Fetches the packages of a maintainer.
    pub(crate) async fn user(&self, name: &str) -> Result<Results, Trouble> {
        let mut all = Results::default();
        let mut read = 0;
        let mut names = HashSet::new();
        loop {
            let more = self.search(&format!("maintainer:{name}"), read).await?;
            read += u32::try_from(more.packages.len()).unwrap_or(u32::MAX);
            let is_last = more.packages.is_empty() || read >= search::USER_MAX || u64::from(read) >= more.total;
            all.total = more.total;
            // The order may change between responses, so skip duplicates.
            all.packages.extend(more.packages.into_iter().filter(|package| names.insert(package.name.clone())));
            if is_last {
                break;
            }
        }
        // The search leaves out deprecated and new packages. Not every registry has this list.
        let path = format!("-/user/{}/package", utf8_percent_encode(name, PLAIN));
        let owned = match self.ask::<BTreeMap<String, String>>(&self.search, &path, None).await {
            Ok((Fetched::Found(owned), _)) => owned,
            Ok(_) | Err(Trouble { is_refusal: true, .. }) => BTreeMap::new(),
            Err(trouble) => return Err(trouble),
        };
        let others = owned.into_keys().filter(|name| is_name(name) && !names.contains(name));
        all.packages.extend(others.map(|name| Summary { name, ..Summary::default() }));
        let unread = all.total.saturating_sub(read.into());
        all.total = all.packages.len() as u64 + unread;
        all.packages.truncate(search::USER_MAX as usize);
        Ok(all)
    }

    fn downloads_server(&self) -> Result<&Server, Trouble> {
        self.downloads.as_ref().ok_or_else(|| "its address is not known: start with --downloads URL".to_owned().into())
    }

    /// Fetches the last counted day. It is the last day on which any package has a download.
    pub(crate) async fn counted_until(&self, today: u32) -> Result<Found, Trouble> {
        let totals =
            match self.ask::<downloads::Range>(self.downloads_server()?, "downloads/range/last-month", None).await {
                Ok((Fetched::Found(totals), _)) => totals,
                Ok(_) | Err(Trouble { is_refusal: true, .. }) => return Ok(Found::Nothing),
                Err(trouble) => return Err(trouble),
            };
        let counted = totals.counted(Calendar { today, counted_until: Some(0) })?;
        Ok(counted.map_or(Found::Nothing, |totals| Found::CountedUntil(totals.last_day)))
    }

    /// Fetches last year's downloads of some packages. The result has an entry for each name.
    pub(crate) async fn downloads(
        &self,
        names: &[String],
        calendar: Calendar,
    ) -> Result<Vec<(String, Found)>, Trouble> {
        if let [name] = names
            && self.of_scope(name).is_some()
        {
            return Ok(vec![(name.clone(), Found::Nothing)]);
        }
        let list: Vec<String> = names.iter().map(|name| utf8_percent_encode(name, PLAIN).to_string()).collect();
        let path = format!("downloads/range/last-year/{}", list.join(",").replace("%2F", "/"));
        let mut counted = match self.ask::<downloads::Answer>(self.downloads_server()?, &path, None).await?.0 {
            Fetched::Found(answer) => answer.by_name(names, calendar)?,
            Fetched::Nothing | Fetched::Unchanged => BTreeMap::new(),
        };
        let mut found =
            |name| counted.remove(name).map_or(Found::Nothing, |downloads| Found::Downloads(Arc::new(downloads)));
        Ok(names.iter().map(|name| (name.clone(), found(name))).collect())
    }
}

/// The maximum number of names in a download-count request. A scoped name needs its own request.
pub(crate) const DOWNLOADS_MAX: usize = 128;

/// Parses a response and returns it with its ETag.
fn read<T: DeserializeOwned>(
    answer: Result<Response<ureq::Body>, ureq::Error>,
) -> Result<(Fetched<T>, Option<String>), Trouble> {
    let answer = answer.map_err(|error| {
        let hint = match &error {
            ureq::Error::ConnectProxyFailed(_) => ": check the proxy and its password in .npmrc",
            ureq::Error::Io(error) if error.kind() == ErrorKind::InvalidData => ": .npmrc may need a cafile for it",
            _ => "",
        };
        format!("it does not answer ({error}){hint}")
    })?;
    let text = |name| answer.headers().get(name).and_then(|value| value.to_str().ok()).map(str::to_owned);
    let etag = text(header::ETAG);
    match answer.status() {
        StatusCode::OK => {}
        StatusCode::NOT_MODIFIED => return Ok((Fetched::Unchanged, etag)),
        StatusCode::NOT_FOUND => return Ok((Fetched::Nothing, etag)),
        status @ (StatusCode::TOO_MANY_REQUESTS | StatusCode::SERVICE_UNAVAILABLE) => {
            let retry_after =
                text(header::RETRY_AFTER).and_then(|retry_after| retry_after.parse().ok()).map(Duration::from_secs);
            let is_busy = status == StatusCode::TOO_MANY_REQUESTS || retry_after.is_some();
            let pause = if is_busy { retry_after.unwrap_or(PAUSE).max(PAUSE_MIN) } else { Duration::ZERO };
            return Err(Trouble { why: format!("it is busy ({status})"), pause, is_refusal: false });
        }
        status => {
            let is_denied = matches!(status, StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN);
            let hint = if is_denied { ": .npmrc may have no token for it, or an expired one" } else { "" };
            return Err(Trouble {
                is_refusal: status.is_client_error(),
                ..format!("it answered {status}{hint}").into()
            });
        }
    }
    let mut text = Vec::new();
    let body = answer.into_body().into_with_config().limit(BODY_BYTES_MAX).reader().read_to_end(&mut text);
    body.map_err(|error| format!("its response was cut off ({error})"))?;
    repair_surrogates(&mut text);
    let read = serde_json::from_slice(&text).map_err(|_| "its response cannot be parsed".to_owned())?;
    Ok((Fetched::Found(read), etag))
}
