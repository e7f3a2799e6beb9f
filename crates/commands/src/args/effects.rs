//! The options for work outside the container: webhooks and server functions.

use std::env::{self, VarError};
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use conflux::{EFFECT_TIMEOUT_MAX, NodeBuilder, ROOM_EFFECT, secret};
use conflux_core::Container;
use conflux_http::webhook::{Webhook, WebhookSecret};

use crate::args::values::duration;
use crate::process::server::ServerProgram;
use crate::ui::exit::Refusal;
use crate::ui::output::tell;

/// The environment variable that holds the secret, unless `--effect-secret-file` is given.
const SECRET_VARIABLE: &str = "CONFLUX_EFFECT_SECRET";

const SECRET_BYTES_MAX: u64 = 4096;

/// The default of `--server-memory`, and its lowest value. Node itself needs most of that.
const SERVER_MEMORY_MB: u32 = 1024;
const SERVER_MEMORY_MB_MIN: u32 = 128;

/// The effect options of `dev` and `node`. An option that is not given keeps the library's default.
#[derive(Clone, Debug, Default, PartialEq, Eq, Args)]
pub(crate) struct EffectArguments {
    /// Send the container's effects of the kind NAME to this URL, as signed POST requests; may be repeated. Give every
    /// voter the same list
    #[arg(long, value_name = "NAME=URL")]
    pub(crate) effect: Vec<String>,
    /// A file with the secret that signs the requests of --effect: whsec_ followed by base64. During a rotation, it has
    /// one on each line [default: the variable CONFLUX_EFFECT_SECRET; without it, `dev` generates a secret]
    #[arg(long, value_name = "FILE")]
    pub(crate) effect_secret_file: Option<PathBuf>,
    /// How long an attempt of the kind NAME may take before it is dropped and retried, as in mail=2m; may be repeated
    /// [default: 30s]
    #[arg(long, value_name = "NAME=TIME")]
    pub(crate) effect_timeout: Vec<String>,
    /// Run the server functions of this file in Node, beside each node: `effects` at the leader, and `fetch` for the paths
    /// under /api/ of --users
    #[arg(long, value_name = "FILE")]
    pub(crate) server: Option<PathBuf>,
    /// Restart the process of --server when it holds more than this many megabytes [default: 1024]
    #[arg(long, value_name = "MB")]
    pub(crate) server_memory: Option<u32>,
}

/// The response to `--effect` without a secret.
#[derive(Clone, Copy)]
pub(crate) enum MissingSecret {
    Refuse,
    /// Generates a secret and prints it.
    Generate,
}

/// The validated effect options. The default sends nothing.
#[derive(Clone, Default)]
pub(crate) struct EffectOptions {
    webhooks: Vec<(String, Webhook)>,
    timeouts: Vec<(String, Duration)>,
    pub(crate) server: Option<ServerProgram>,
}

impl EffectArguments {
    /// Takes each missing option from `file`. A list on the command line replaces the file's list.
    pub(crate) fn or(self, file: EffectArguments) -> EffectArguments {
        EffectArguments {
            effect: if self.effect.is_empty() { file.effect } else { self.effect },
            effect_secret_file: self.effect_secret_file.or(file.effect_secret_file),
            effect_timeout: if self.effect_timeout.is_empty() { file.effect_timeout } else { self.effect_timeout },
            server: self.server.or(file.server),
            server_memory: self.server_memory.or(file.server_memory),
        }
    }

    /// Validates the options and reads the secret. Does not contact a receiver.
    pub(crate) fn load(&self, missing: MissingSecret) -> Result<EffectOptions, Refusal> {
        let targets = self.effect.iter().map(|text| split_target(text)).collect::<Result<Vec<_>, _>>()?;
        let timeouts = self.timeouts(&targets)?;
        let mut server = self.server()?;
        if let Some(server) = &mut server {
            server.webhooks = targets.iter().map(|(kind, _)| (*kind).to_owned()).collect();
            server.timed =
                timeouts.iter().map(|(kind, _)| kind.clone()).filter(|kind| !server.webhooks.contains(kind)).collect();
        }
        let mut options = EffectOptions { webhooks: Vec::new(), timeouts, server };
        if self.effect.is_empty() {
            return match self.effect_secret_file {
                Some(_) => Err(Refusal::new("--effect-secret-file requires a webhook: pass --effect NAME=URL")),
                None => Ok(options),
            };
        }
        let (source, text, is_generated) = match (self.secret()?, missing) {
            (Some((source, text)), _) => (source, text, false),
            (None, MissingSecret::Generate) => ("the secret".to_owned(), WebhookSecret::generate().expose(), true),
            (None, MissingSecret::Refuse) => {
                return Err(Refusal::new(format!(
                    "--effect requires a secret that signs its requests: pass --effect-secret-file FILE, or set \
                     {SECRET_VARIABLE}. `echo whsec_$(openssl rand -base64 32)` generates one"
                )));
            }
        };
        for (kind, url) in targets {
            if options.has_webhook(kind) {
                return Err(Refusal::new(format!("--effect names {kind:?} twice: give each kind one URL")));
            }
            let secret = WebhookSecret::parse(&text).map_err(|error| Refusal::new(format!("{source}: {error}")))?;
            let webhook =
                Webhook::new(url, secret).map_err(|error| Refusal::new(format!("--effect {kind}: {error}")))?;
            options.webhooks.push((kind.to_owned(), webhook));
        }
        if is_generated {
            tell!("effects are signed with the secret {text} (set {SECRET_VARIABLE} to keep one across restarts)");
        }
        Ok(options)
    }

    fn server(&self) -> Result<Option<ServerProgram>, Refusal> {
        match (&self.server, self.server_memory) {
            (None, None) => Ok(None),
            (None, Some(_)) => Err(Refusal::new("--server-memory requires server functions: pass --server FILE")),
            (_, Some(mb @ ..SERVER_MEMORY_MB_MIN)) => Err(Refusal::new(format!(
                "--server-memory is {mb}, but Node needs more: pass at least {SERVER_MEMORY_MB_MIN}"
            ))),
            (Some(file), mb) => ServerProgram::load(file, mb.unwrap_or(SERVER_MEMORY_MB)).map(Some),
        }
    }

    /// Parses each `NAME=TIME`. `targets` has the kinds with their URLs.
    fn timeouts(&self, targets: &[(&str, &str)]) -> Result<Vec<(String, Duration)>, Refusal> {
        let mut timeouts: Vec<(String, Duration)> = Vec::new();
        for text in &self.effect_timeout {
            let wrong = |why: &str| Refusal::new(format!("--effect-timeout {text:?}: {why}"));
            let (kind, time) = text.split_once('=').ok_or_else(|| wrong("it must be NAME=TIME, as in mail=2m"))?;
            let kind = kind.trim();
            let time = duration(time).map_err(|why| wrong(&why.to_string()))?;
            if time.is_zero() || time > EFFECT_TIMEOUT_MAX {
                return Err(wrong("the time must be above zero and at most 24h"));
            }
            if self.server.is_none() && targets.iter().all(|(known, _)| *known != kind) {
                return Err(wrong(&format!("the kind {kind:?} has no webhook; name a kind of --effect NAME=URL")));
            }
            if timeouts.iter().any(|(known, _)| known == kind) {
                return Err(wrong(&format!("the kind {kind:?} is named twice; give each kind one timeout")));
            }
            timeouts.push((kind.to_owned(), time));
        }
        Ok(timeouts)
    }

    /// Returns the name of the secret's source, for errors, and the secret.
    fn secret(&self) -> Result<Option<(String, String)>, Refusal> {
        if let Some(file) = &self.effect_secret_file {
            let text = secret::read_text(file, SECRET_BYTES_MAX)
                .map_err(|error| Refusal::of_file(file, &error).of_option("--effect-secret-file"))?;
            return Ok(Some((format!("--effect-secret-file {}", file.display()), text)));
        }
        match env::var(SECRET_VARIABLE) {
            Ok(text) if !text.trim().is_empty() => Ok(Some((SECRET_VARIABLE.to_owned(), text.trim().to_owned()))),
            Ok(_) | Err(VarError::NotPresent) => Ok(None),
            Err(VarError::NotUnicode(_)) => Err(Refusal::new(format!("{SECRET_VARIABLE} is not valid UTF-8"))),
        }
    }
}

/// Splits `NAME=URL`. Errors omit the text, because a URL may contain a credential.
fn split_target(text: &str) -> Result<(&str, &str), Refusal> {
    match text.split_once('=').map(|(kind, url)| (kind.trim(), url.trim())) {
        Some((ROOM_EFFECT, _)) => Err(Refusal::new(format!(
            "--effect cannot name {ROOM_EFFECT:?}, the built-in effect that calls another room: rename the kind"
        ))),
        Some((kind, url)) if !kind.is_empty() && !kind.contains("://") => Ok((kind, url)),
        _ => Err(Refusal::new("--effect must be NAME=URL, as in --effect mail=https://mail.example/hook")),
    }
}

impl EffectOptions {
    pub(crate) fn has_webhook(&self, kind: &str) -> bool {
        self.webhooks.iter().any(|(known, _)| known == kind)
    }

    /// Describes the webhooks, if there are any. Omits the URLs, which may contain credentials.
    pub(crate) fn description(&self) -> Option<String> {
        let kinds: Vec<&str> = self.webhooks.iter().map(|(kind, _)| kind.as_str()).collect();
        (!kinds.is_empty()).then(|| format!("sends webhooks while it leads: {}", kinds.join(", ")))
    }

    /// Returns the files of the server functions, which no port may serve.
    pub(crate) fn server_files(&self) -> Vec<PathBuf> {
        self.server.iter().flat_map(|server| server.files.clone()).collect()
    }

    /// Applies these options to the builder of the node `id`.
    pub(crate) fn give<C: Container>(&self, mut builder: NodeBuilder<C>, id: &str) -> NodeBuilder<C> {
        if let Some(functions) = self.server.as_ref().map(|server| server.functions_of(id)) {
            builder = builder.other_effects(move |call| {
                let functions = functions.clone();
                async move { functions.run_effect(call).await }
            });
        }
        for (kind, webhook) in &self.webhooks {
            let webhook = webhook.clone();
            builder = builder.effect(kind, move |call| webhook.send(call));
        }
        for (kind, time) in &self.timeouts {
            builder = builder.effect_timeout(kind, *time);
        }
        builder
    }
}
