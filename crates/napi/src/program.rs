//! The versions (editions) of a container's code that one node can run, as `editions.js` lists them.

use std::sync::atomic::AtomicUsize;
use std::sync::{Arc, Mutex, PoisonError};

use conflux::tables::Declared;
use conflux::{Digest, Failure, RoomKind};
use serde::{Deserialize, Deserializer};

use crate::effects::ServerFunctions;
use crate::job_queue::JobQueue;

/// The container's part of a node's options.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct ProgramOptions {
    methods: Vec<String>,
    has_rooms: bool,
    /// Strings that each identify one set of JavaScript functions, and are hashed to give its code digest. Several code
    /// versions may use the same set.
    functions: Vec<String>,
    /// The code versions: the application's current one first, then the earlier ones.
    editions: Vec<EditionOptions>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct EditionOptions {
    version: u32,
    /// An index into `functions`.
    functions: usize,
    /// The JSON of the initial state.
    initial: String,
    is_legacy: bool,
    has_wake: bool,
    has_agenda: bool,
    has_mutations: bool,
    /// One for each of `kinds`, or one for a container without kinds.
    rules: Vec<Rules>,
    kinds: Vec<RoomKind>,
}

/// The exports of one container that concern users.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Rules {
    pub(crate) views: Vec<String>,
    pub(crate) signals: Vec<String>,
    pub(crate) audience: bool,
    #[serde(deserialize_with = "declared")]
    pub(crate) declared: Result<Declared, String>,
    /// The methods that users may not call.
    pub(crate) internal: Vec<String>,
}

fn declared<'de, D: Deserializer<'de>>(input: D) -> Result<Result<Declared, String>, D::Error> {
    String::deserialize(input).map(|json| Declared::parse(&json))
}

/// One version of the container's code. JavaScript identifies it by its position in `JsProgram::editions`.
pub(crate) struct JsEdition {
    pub(crate) version: u32,
    pub(crate) code: Digest,
    /// Whether this code follows the rules of the npm package's first release, which cannot read data that records
    /// upgrades.
    pub(crate) is_legacy: bool,
    pub(crate) has_wake: bool,
    /// Whether the code has any of `wake`, `effects`, `present` and `ended`.
    pub(crate) has_agenda: bool,
    pub(crate) has_mutations: bool,
    /// One for each of `kinds`, or one for a container without kinds.
    pub(crate) rules: Vec<Rules>,
    pub(crate) kinds: Vec<RoomKind>,
}

impl JsEdition {
    /// Returns the rules of a room's kind, or any if the room has none.
    pub(crate) fn rules_in(&self, room: Option<&conflux::RoomName>) -> &Rules {
        &self.rules[self.kinds.iter().position(|kind| room.is_some_and(|room| room.kind() == kind.name)).unwrap_or(0)]
    }

    /// Returns the JSON that identifies this code in the log and in snapshots: its version and its digest.
    pub(crate) fn name(&self) -> Vec<u8> {
        format!(r#"{{"version":{},"code":"{:032x}"}}"#, self.version, self.code.0).into_bytes()
    }
}

/// A handle to one node's JavaScript functions, in all code versions. JavaScript holds them until this is dropped.
pub(crate) struct JsProgram {
    pub(crate) queue: Arc<JobQueue>,
    pub(crate) server: Arc<ServerFunctions>,
    /// The node's number within its JavaScript thread.
    pub(crate) node: u32,
    pub(crate) methods: Vec<String>,
    /// Either all editions have rooms, or none has.
    pub(crate) has_rooms: bool,
    pub(crate) editions: Vec<JsEdition>,
    pub(crate) failed: Arc<Failed>,
    /// The number of actions that were reduced again on copies of the state.
    pub(crate) replayed: AtomicUsize,
}

impl JsProgram {
    pub(crate) fn new(
        queue: &Arc<JobQueue>,
        node: u32,
        options: ProgramOptions,
        failed: Arc<Failed>,
    ) -> Result<Arc<JsProgram>, String> {
        let ProgramOptions { methods, has_rooms, functions, editions } = options;
        if let Some(problem) = editions.iter().flat_map(|it| &it.rules).find_map(|it| it.declared.as_ref().err()) {
            return Err(problem.clone());
        }
        let edition = |options: EditionOptions| {
            let EditionOptions {
                version,
                functions: nth,
                initial,
                is_legacy,
                has_wake,
                has_agenda,
                has_mutations,
                rules,
                kinds,
            } = options;
            let code = Digest::of_bytes(format!("{}\n{initial}", functions.get(nth)?).as_bytes());
            (rules.len() == kinds.len().max(1)).then_some(JsEdition {
                version,
                code,
                is_legacy,
                has_wake,
                has_agenda,
                has_mutations,
                rules,
                kinds,
            })
        };
        let editions = editions.into_iter().map(edition).collect::<Option<Vec<_>>>().filter(|all| !all.is_empty());
        let editions = editions.ok_or("the list of editions is invalid")?;
        queue.post(|jobs| jobs.push_str(&format!("[\"attach\",{node}]")));
        Ok(Arc::new(JsProgram {
            queue: queue.clone(),
            server: Arc::default(),
            node,
            methods,
            has_rooms,
            editions,
            failed,
            replayed: 0.into(),
        }))
    }
}

impl Drop for JsProgram {
    fn drop(&mut self) {
        self.queue.post(|jobs| jobs.push_str(&format!("[\"detach\",{}]", self.node)));
    }
}

/// The first failure of the reducer on a committed action. JavaScript reports it later, because Rust does not wait for
/// the reducer to run.
#[derive(Default)]
pub(crate) struct Failed(Mutex<Option<Failure>>);

impl Failed {
    pub(crate) fn set(&self, failure: Failure) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).get_or_insert(failure);
    }

    pub(crate) fn get(&self) -> Option<Failure> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}
