//! Pkg Stats: a site that finds npm packages and shows their statistics, built on a conflux cluster.
//!
//! ```text
//! cargo run --release        # http://127.0.0.1:3000
//! ```

mod cache;
mod cluster;
mod counter;
mod curve;
mod dates;
mod downloads;
mod facts;
mod fetcher;
mod key;
mod lists;
mod moment;
#[cfg(test)]
mod month;
mod names;
mod npm_config;
mod npmrc;
mod numbers;
mod options;
mod pages;
mod readme;
mod registry;
mod site;
mod views;
mod week;

use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use clap::Parser;
use conflux::{Node, Role};
use conflux_http::{Access, serve};
use tokio::net::TcpListener;
use tokio::time::timeout;

use crate::npm_config::NpmConfig;
use crate::npmrc::Npmrc;
use crate::options::Options;
use crate::pages::App;
use crate::registry::Registry;
use crate::site::Site;

/// The timeout for each step of the shutdown.
const PATIENCE: Duration = Duration::from_secs(2);

fn main() -> ExitCode {
    let options = Options::parse();
    let runtime = tokio::runtime::Runtime::new().expect("the runtime can start its threads");
    let ended = runtime.block_on(run(options));
    // An unresponsive registry must not block the exit.
    runtime.shutdown_background();
    match ended {
        Ok(()) => ExitCode::SUCCESS,
        Err(why) => {
            eprintln!("pkg-stats: {why}");
            ExitCode::FAILURE
        }
    }
}

/// Serves until a shutdown signal arrives or the node stops.
async fn run(options: Options) -> Result<(), String> {
    let config = NpmConfig::of(&Npmrc::load(), options.registry.as_deref(), options.downloads.as_deref())?;
    if !config.ignored.is_empty() {
        eprintln!("pkg-stats: ignoring unsupported npm settings: {}", config.ignored.join(", "));
    }
    let registry = Registry::new(config)?;
    conflux_http::resources::raise_file_limit();
    let listener = TcpListener::bind(&options.listen).await;
    let listener = listener
        .map_err(|error| format!("cannot listen on {}: {error}; pass another HOST:PORT to --listen", options.listen))?;
    let address = listener.local_addr().map_err(|error| error.to_string())?;
    let node = cluster::open(&options).await?;
    let app = Arc::new(App::new(node.clone(), registry));
    println!("http://{address} shows the packages of {}", app.fetcher.registry().address());
    let counted = {
        let app = app.clone();
        let node = node.clone();
        tokio::spawn(async move { app.counter.run(&node).await })
    };
    let fetching = tokio::spawn(app.clone().keep_current());
    let noting = tokio::spawn(tell_notices(node.clone()));

    // The site is public. Lists are protected by their unguessable names.
    let serving = conflux_http::Options { access: Access::Application, ..Default::default() };
    let served = tokio::select! {
        biased;
        why = node.stopped() => Err(why),
        served = serve(listener, pages::router(app.clone()), &serving, shutdown_signal()) => {
            served.map_err(|error| error.to_string())
        }
    };
    noting.abort();
    fetching.abort();
    app.counter.end();
    let _ = timeout(PATIENCE, counted).await;
    if node.status().role == Role::Leader && node.status().voters.len() > 1 {
        let _ = timeout(PATIENCE, node.transfer_leadership(None)).await;
    }
    node.close().await;
    served
}

/// Logs what the node is waiting for, such as other nodes, and when it recovers.
async fn tell_notices(node: Node<Site>) {
    let mut statuses = node.watch_status();
    let mut last = None;
    while let Some(status) = statuses.next().await {
        if status.notice != last {
            eprintln!("pkg-stats: {}", status.notice.as_deref().unwrap_or("the cluster is available again"));
            last = status.notice;
        }
    }
}

/// Waits for Ctrl-C or SIGTERM.
async fn shutdown_signal() {
    #[cfg(unix)]
    {
        let mut terminate = tokio::signal::unix::signal(tokio::signal::unix::SignalKind::terminate())
            .expect("the SIGTERM handler can be installed");
        tokio::select! {
            _ = tokio::signal::ctrl_c() => {}
            _ = terminate.recv() => {}
        }
    }
    #[cfg(not(unix))]
    let _ = tokio::signal::ctrl_c().await;
}
