//! The factory for containers in JavaScript.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};

use conflux::Node;
use conflux_core::{Container, Digest};
use conflux_script::{Mistake, Options, ScriptContainer};

use crate::container::bundle::{Bundle, Bundler};
use crate::container::factory::{Factory, Instances, LikelyMistake, call_noun, check_version, view_names};
use crate::ui::exit::Refusal;

/// A script that does nothing. It stands in until the real one is read from a backup or an incident file.
const OF_THE_DATA: &str = "export const initialState = null, methods = { none: () => null }, reduce = (state) => state";

const OF_THE_DATA_NAME: &str = "the script in the data";

/// A factory for a script. The file is read once, and each node runs it in its own heap.
pub(crate) struct ScriptFactory {
    first: ScriptContainer,
    name: String,
    /// The source files.
    files: Vec<PathBuf>,
    /// The [`Bundle::lookups`], if the script is a bundle.
    lookups: Vec<PathBuf>,
    /// Whether to detect code that copies large parts of the state.
    watches_copies: bool,
    instances: Arc<Instances<ScriptContainer>>,
}

impl ScriptFactory {
    /// Loads a script. With `check`, every batch of calls is run again in a fresh JavaScript heap to detect
    /// nondeterminism.
    pub(crate) fn load(path: &Path, check: bool) -> Result<Self, Refusal> {
        Self::load_with(path, Options { check, ..Options::default() })
    }

    /// Loads a script, and makes its containers report code that copies large parts of the state.
    pub(crate) fn advising(path: &Path) -> Result<Self, Refusal> {
        Ok(ScriptFactory { watches_copies: true, ..Self::load(path, false)?.of_new_code()? })
    }

    pub(crate) fn load_with(path: &Path, options: Options) -> Result<Self, Refusal> {
        Self::read(path, options, &mut Bundler::OneShot)
    }

    fn read(path: &Path, options: Options, bundler: &mut Bundler) -> Result<Self, Refusal> {
        // A pipe can be read only once and has no directory for imports. Without a writer, reading it blocks.
        if std::fs::metadata(path).is_ok_and(|found| !found.is_file() && !found.is_dir()) {
            let message = "it is a pipe or a device; a container must be a regular file, and its imports are resolved \
                relative to it";
            return Err(Refusal::new(format!("{}: {message}", path.display())));
        }
        // `plain` is the script as it runs without a bundler, if it can.
        let of_bundle = |Bundle { name, text, former, joined, has_contract, files, lookups },
                         plain: Option<&ScriptContainer>| {
            let mut script = ScriptContainer::of_bundle(path, &name, &text, options.clone()).map_err(Refusal::new)?;
            // A restart deploys a script only if it counts as new, and the cluster must get the first contract.
            if !has_contract {
                script =
                    former.into_iter().chain(joined).fold(script, |script, text| script.formerly_bundled_as(&text));
                script = plain.into_iter().fold(script, ScriptContainer::formerly);
            }
            Ok((script, files, lookups))
        };
        // Bundle only as a fallback, so that a script that runs unmodified keeps its digest. Only a bundle has a contract.
        let has_contract_file = matches!(bundler, Bundler::OneShot) && path.with_extension("contract.json").is_file();
        let (first, files, lookups) = match ScriptContainer::load_quietly(path, options.clone()) {
            Ok(plain) => {
                let bundle = if has_contract_file || plain.needs_bundle() { bundler.bundle(path) } else { None };
                match bundle.and_then(|bundle| of_bundle(bundle.ok()?, Some(&plain)).ok()) {
                    Some(bundled) => bundled,
                    None => {
                        let directory = path.parent().unwrap_or(Path::new(""));
                        let files = plain.files().iter().map(|file| directory.join(file)).collect();
                        (plain, files, Vec::new())
                    }
                }
            }
            Err(error) if error.is_solved_by_bundle() => {
                of_bundle(bundler.bundle(path).unwrap_or_else(|| Err(Refusal::new(error)))?, None)?
            }
            Err(error) => return Err(Refusal::new(error)),
        };
        first.warn();
        conflux::tables::check(&first).map_err(|why| Refusal::new(format!("{}: {why}", path.display())))?;
        Ok(ScriptFactory {
            first,
            name: path.display().to_string(),
            files,
            lookups,
            watches_copies: false,
            instances: Arc::new(Instances::new()),
        })
    }

    /// Loads a script or, without a path, creates a placeholder for the script stored in a backup or an incident file.
    pub(crate) fn named(path: Option<&Path>) -> Result<Self, Refusal> {
        let Some(path) = path else {
            let first = ScriptContainer::from_source("the script in the data", OF_THE_DATA).map_err(Refusal::new)?;
            let factory = ScriptFactory {
                first,
                name: OF_THE_DATA_NAME.into(),
                files: Vec::new(),
                lookups: Vec::new(),
                watches_copies: false,
                instances: Arc::new(Instances::new()),
            };
            return factory.with_editions();
        };
        Self::load(path, false)
    }

    /// Refuses a script that has a mistake in its exports. A script that may have written existing data must not be refused.
    pub(crate) fn of_new_code(self) -> Result<Self, Refusal> {
        self.first.check_new_code().map_err(Refusal::new)?;
        Ok(self)
    }

    /// Makes nodes store the script's files with their replicated data, so that the cluster can be upgraded while it
    /// serves.
    pub(crate) fn with_editions(self) -> Result<Self, Refusal> {
        Ok(ScriptFactory { first: self.first.with_editions().map_err(Refusal::new)?, ..self })
    }

    /// Like `with_editions`, but only warns if the script is too large to store. It then runs without live upgrades.
    pub(crate) fn for_nodes(self) -> Result<Self, Refusal> {
        if let Err(mistake) = self.first.check_new_code() {
            tracing::warn!("{mistake}");
        }
        match self.first.another().map_err(Refusal::new)?.with_editions() {
            Ok(first) => Ok(ScriptFactory { first, ..self }),
            Err(error) => {
                tracing::warn!(
                    "{}: {error}. Live upgrades are disabled: to change the script, stop all nodes",
                    self.name
                );
                Ok(self)
            }
        }
    }

    /// Returns the paths whose change may lead to another script.
    pub(crate) fn watched_paths(&self) -> Vec<PathBuf> {
        [&self.files[..], &self.lookups[..]].concat()
    }

    /// Returns the script's files as the JSON that nodes store, if `with_editions` has enabled that.
    pub(crate) fn edition(&self) -> Option<Arc<[u8]>> {
        self.first.edition()
    }

    /// Returns the digest that identifies the code.
    pub(crate) fn code(&self) -> Digest {
        self.first.code()
    }
}

/// Loads the versions of one script for `dev`.
pub(crate) struct DevLoader {
    path: PathBuf,
    options: Options,
    is_watched: bool,
    bundler: Bundler,
    /// All versions share this, because a node outlives the factory that has opened it.
    instances: Arc<Instances<ScriptContainer>>,
}

impl DevLoader {
    pub(crate) fn new(path: PathBuf, options: Options, is_watched: bool) -> DevLoader {
        let instances = Arc::new(Instances::new());
        DevLoader { path, options, is_watched, bundler: Bundler::Resident(None), instances }
    }

    /// Returns the path of the entry file.
    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// Returns the contract that the files have now, if the script needs the bundler and its project has TypeScript.
    pub(crate) fn derive_contract(&mut self) -> Option<String> {
        self.bundler.derive_contract()
    }

    /// Loads the script as its files are now.
    pub(crate) fn load(&mut self) -> Result<ScriptFactory, Refusal> {
        let factory = ScriptFactory::read(&self.path, self.options.clone(), &mut self.bundler)?.of_new_code()?;
        let factory = ScriptFactory { instances: self.instances.clone(), ..factory };
        for warning in conflux::tables::check(&factory.first).unwrap_or_default() {
            tracing::warn!("{}: {warning}", self.path.display());
        }
        // An upgrade needs the stored script. So does `--changed` with kinds of room, for the earlier version of each kind.
        let is_stored = self.is_watched || !conflux_core::addressing::kinds(&factory.first).is_empty();
        if is_stored { factory.for_nodes() } else { Ok(factory) }
    }
}

impl Factory for ScriptFactory {
    type Container = Arc<ScriptContainer>;

    fn make(&self) -> Result<Arc<ScriptContainer>, Refusal> {
        let container = self.first.another().map_err(Refusal::new)?;
        if self.watches_copies {
            container.watch_copies();
        }
        Ok(self.instances.add(container))
    }

    fn follow(&self, node: Weak<Node<Arc<ScriptContainer>>>) {
        self.instances.follow(node);
    }

    /// Fails if the script's `version` is below that of the saved state. Otherwise the newer state would be labeled
    /// with the lower version, and a later script would migrate it twice.
    fn check_version(&self, saved_by: u32) -> Result<(), Refusal> {
        check_version(&self.name, self.first.version(), saved_by)
    }

    fn name(&self) -> String {
        self.name.clone()
    }

    fn views(&self) -> Vec<String> {
        view_names(&self.first)
    }

    fn has_rooms(&self) -> bool {
        self.first.rooms().is_some()
    }

    fn call_noun(&self) -> &'static str {
        call_noun(&self.first)
    }

    fn files(&self) -> Vec<PathBuf> {
        self.files.clone()
    }

    fn is_of_the_data(&self) -> bool {
        self.name == OF_THE_DATA_NAME
    }

    fn findings(&self) -> Vec<String> {
        self.instances.news(|container| container.reports().iter().map(ToString::to_string).collect())
    }

    fn likely_mistakes(&self) -> Vec<LikelyMistake> {
        let described = |(place, mistake): (String, Mistake)| LikelyMistake {
            text: format!("{place}: {mistake}"),
            is_certain: mistake.is_certain(),
        };
        self.first.likely_mistakes().into_iter().map(described).collect()
    }

    fn advice(&self) -> Vec<String> {
        self.instances.news(ScriptContainer::advice)
    }
}
