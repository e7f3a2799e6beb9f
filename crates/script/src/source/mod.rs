//! Resolves and reads a script's files. Each is read once and cached, so that other heaps load identical sources.

mod also_scan;
mod earlier;
mod error;
pub(crate) mod getter_scan;
pub(crate) mod globals_lint;
pub(crate) mod mistake_lint;
pub(crate) mod parameters;
pub(crate) mod pow_lint;
pub(crate) mod semantics_version;
pub(crate) mod spread;

use std::collections::BTreeMap;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};

use conflux_core::{Digest, text};

use crate::base::contract_line::contract_in;
use crate::base::line_table::LineTable;
use crate::source::error::{ResolveError, ScriptEditionError, SourceFileError, UnsupportedSyntax};
use crate::source::semantics_version::{GUARD_RULES, IMMER_RULES, MUTATION_RULES, ROOM_RULES, RULES};

const FILE_BYTES_MAX: u64 = 16 << 20;

/// The suffixes that Node.js tries for an import without an extension.
const ENDINGS: [&str; 6] = ["", ".js", ".mjs", ".cjs", ".json", "/index.js"];

/// The files of one script. Names are relative to the entry file's directory, so they are the same on every node.
#[derive(Debug)]
pub(crate) struct Sources {
    /// The directory to read files from, or `None` if only those in `texts` exist.
    root: Option<PathBuf>,
    /// The entry file's directory as seen from the working directory, such as `src`, or an empty text. Only this node's reports
    /// have it, so it is no part of the digest.
    pub(crate) folder: String,
    entry: String,
    texts: Mutex<BTreeMap<String, Text>>,
    /// The files with their spread syntax rewritten into function calls, which QuickJS runs instead of the originals.
    pub(crate) rewritten: Arc<spread::Texts>,
    /// The newest script semantics under which the files may run. It is lower than [`GUARD_RULES`] if the cluster's
    /// history names an earlier version.
    rules_max: u32,
    /// Whether the files are from an edition that is marked as new.
    pub(crate) is_new_edition: bool,
    /// Whether the script has rooms, which is known once it has loaded.
    has_rooms: AtomicBool,
    /// The same for mutations.
    has_mutations: AtomicBool,
    /// The same for `beforeMutation`.
    has_guard: AtomicBool,
    lines: OnceLock<Option<LineTable>>,
    call_also: OnceLock<bool>,
}

/// A script's files, in the form in which a cluster stores and replicates them.
#[derive(serde::Serialize, serde::Deserialize)]
struct Edition<T: Ord> {
    entry: T,
    files: BTreeMap<T, T>,
    /// The version of the script semantics. Omitted if it is [`RULES`], so that the encoding matches that of earlier
    /// releases.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    rules: Option<u32>,
    /// Marks files that were uploaded without `rules`. They load as files from a disk do, and are stored with the rules that they need.
    #[serde(default, skip_serializing)]
    is_new: bool,
}

/// The text of a file. Line endings are normalized to LF, so that a function's source is the same on every node.
#[derive(Clone, Debug)]
struct Text {
    runs: Arc<str>,
    /// The text with its original line endings, if they differ. Earlier releases computed their digest from it.
    raw: Option<Arc<str>>,
}

impl Text {
    fn new(raw: &str) -> Text {
        let runs = raw.trim_start_matches('\u{feff}');
        if !runs.contains('\r') {
            return Text { runs: runs.into(), raw: None };
        }
        let raw = Some(runs.into());
        Text { runs: runs.replace("\r\n", "\n").replace('\r', "\n").into(), raw }
    }

    /// Returns the text that counts for the digest. It excludes trailing newlines, which editors add, and a source
    /// map comment, which compilers add.
    fn counted(&self) -> &str {
        let text = self.runs.trim_end_matches('\n');
        let (before, last) = text.rsplit_once('\n').unwrap_or(("", text));
        let url = last.strip_prefix("//# sourceMappingURL=");
        // After a space, backtick or asterisk, the line may contain code.
        match url.is_some_and(|url| !url.contains([' ', '`', '*'])) {
            true => before.trim_end_matches('\n'),
            false => text,
        }
    }
}

impl Sources {
    /// Uses the file at `path` as the entry file, and its directory as the root.
    pub(crate) fn on_disk(path: &Path) -> Result<Sources, SourceFileError> {
        let path = path.canonicalize()?;
        let entry = path.file_name().and_then(|name| name.to_str()).ok_or(SourceFileError::InvalidName)?.to_owned();
        if path.is_dir() {
            return Err(SourceFileError::IsDirectory);
        }
        let root = path.parent().map(Path::to_path_buf);
        Ok(Sources { root, ..Sources::in_memory(&entry, []) })
    }

    pub(crate) fn in_memory(entry: &str, texts: impl IntoIterator<Item = (String, Arc<str>)>) -> Sources {
        let texts = texts.into_iter().map(|(name, text)| (name, Text::new(&text))).collect();
        Sources {
            root: None,
            folder: String::new(),
            entry: entry.into(),
            texts: Mutex::new(texts),
            rewritten: Arc::default(),
            rules_max: GUARD_RULES,
            is_new_edition: false,
            has_rooms: AtomicBool::new(false),
            has_mutations: AtomicBool::new(false),
            has_guard: AtomicBool::new(false),
            lines: OnceLock::new(),
            call_also: OnceLock::new(),
        }
    }

    /// Copies the files read so far. The copy never reads from disk.
    pub(crate) fn copy(&self) -> Sources {
        Sources {
            root: None,
            folder: self.folder.clone(),
            entry: self.entry.clone(),
            texts: Mutex::new(self.texts().clone()),
            rewritten: self.rewritten.clone(),
            rules_max: self.rules_max,
            is_new_edition: self.is_new_edition,
            has_rooms: AtomicBool::new(false),
            has_mutations: AtomicBool::new(false),
            has_guard: AtomicBool::new(false),
            lines: OnceLock::new(),
            call_also: OnceLock::new(),
        }
    }

    /// Returns the version of the script semantics under which the loaded files run.
    pub(crate) fn rules(&self) -> u32 {
        if self.has_guard.load(Ordering::Relaxed) {
            GUARD_RULES
        } else if self.has_mutations.load(Ordering::Relaxed) {
            MUTATION_RULES
        } else if self.has_rooms.load(Ordering::Relaxed) {
            ROOM_RULES
        } else if self.have_immer_rules() {
            IMMER_RULES
        } else {
            RULES
        }
    }

    /// Returns whether the loaded files contain Immer, and the script semantics give it an immutable state.
    pub(crate) fn have_immer_rules(&self) -> bool {
        self.rules_max >= IMMER_RULES && self.texts().values().any(|text| text.runs.contains("immer-state"))
    }

    /// Returns whether the script semantics know the export `rooms`.
    pub(crate) fn may_have_rooms(&self) -> bool {
        self.rules_max >= ROOM_RULES
    }

    /// Returns whether the script semantics know the exports `mutations` and `internalMutations`.
    pub(crate) fn may_have_mutations(&self) -> bool {
        self.rules_max >= MUTATION_RULES
    }

    /// Returns whether the script semantics know the export `beforeMutation`.
    pub(crate) fn may_have_guard(&self) -> bool {
        self.rules_max >= GUARD_RULES
    }

    pub(crate) fn set_has_guard(&self, has_guard: bool) {
        self.has_guard.store(has_guard, Ordering::Relaxed);
    }

    pub(crate) fn set_has_mutations(&self, has_mutations: bool) {
        self.has_mutations.store(has_mutations, Ordering::Relaxed);
    }

    pub(crate) fn set_has_rooms(&self, has_rooms: bool) {
        self.has_rooms.store(has_rooms, Ordering::Relaxed);
    }

    /// Replaces each bundle location (`file:line`) in `text` with the original one. Returns `None` if the script is not
    /// a bundle.
    pub(crate) fn unbundled(&self, text: &str) -> Option<String> {
        let lines = self.lines.get_or_init(|| LineTable::of(&self.texts().get(&self.entry)?.runs));
        Some(lines.as_ref()?.translate(&self.entry, text))
    }

    /// Returns the JSON of the script's contract, if it is a bundle that has one.
    pub(crate) fn contract(&self) -> Option<String> {
        contract_in(&self.texts().get(&self.entry)?.runs)
    }

    /// Serializes the entry file's name and all files as JSON.
    pub(crate) fn to_edition(&self) -> Vec<u8> {
        let rules = Some(self.rules()).filter(|rules| *rules != RULES);
        let texts = self.texts();
        let files = texts.iter().map(|(name, text)| (&**name, &*text.runs)).collect();
        serde_json::to_vec(&Edition { entry: &*self.entry, files, rules, is_new: false }).expect("texts are JSON")
    }

    /// Reads what [`to_edition`](Self::to_edition) wrote.
    pub(crate) fn of_edition(edition: &[u8]) -> Result<Sources, ScriptEditionError> {
        let Edition { entry, files, rules, is_new } = conflux_core::plain_json::from_slice::<Edition<String>>(edition)?;
        if !files.contains_key(&entry) {
            return Err(ScriptEditionError::MissingEntry { entry });
        }
        if let Some(rules) = rules.filter(|rules| !(IMMER_RULES..=GUARD_RULES).contains(rules)) {
            return Err(ScriptEditionError::UnknownRules { rules });
        }
        let sources = Sources::in_memory(&entry, files.into_iter().map(|(name, text)| (name, text.into())));
        let default_rules = if is_new { sources.rules_max } else { RULES };
        Ok(Sources { rules_max: rules.unwrap_or(default_rules), is_new_edition: is_new, ..sources })
    }

    pub(crate) fn entry(&self) -> &str {
        &self.entry
    }

    /// Returns the names of the files read so far.
    pub(crate) fn names(&self) -> Vec<String> {
        self.texts().keys().cloned().collect()
    }

    /// Returns the script's identity: a digest of its semantics version, the entry file's text, and the names and texts
    /// of the other files in name order. The entry file's name and line endings do not count.
    pub(crate) fn digest(&self) -> Digest {
        self.digest_by(self.rules())
    }

    fn digest_by(&self, rules: u32) -> Digest {
        let texts = self.texts();
        let mut hashed = Hashed::default();
        hashed.add(&format!("conflux-script, rules {rules}"));
        hashed.add(texts.get(&self.entry).map_or("", Text::counted));
        for (name, text) in texts.iter().filter(|(name, _)| **name != self.entry) {
            hashed.add(name);
            hashed.add(text.counted());
        }
        hashed.digest()
    }

    /// Resolves an import in the file `base` to a file name.
    pub(crate) fn resolve(&self, base: &str, specifier: &str) -> Result<String, ResolveError> {
        if ["conflux/better-auth", "conflux/yjs"].contains(&specifier) {
            return Err(ResolveError::ForServers { base: base.into(), specifier: specifier.into() });
        }
        let is_bundled =
            ["conflux/checked", "conflux/zones", "conflux/better-auth/kind", "conflux/yjs/kind"].contains(&specifier);
        if specifier == "conflux" || (specifier.starts_with("conflux/") && !is_bundled) {
            return Err(ResolveError::NeedsNode { base: base.into() });
        }
        if !specifier.starts_with("./") && !specifier.starts_with("../") {
            let command = self.bundling(base);
            return Err(ResolveError::NotRelative { base: base.into(), specifier: specifier.into(), command });
        }
        let Some(name) = self.normalized(base, specifier) else {
            return Err(ResolveError::Outside { base: base.into(), specifier: specifier.into() });
        };
        if let Err(source) = supported(&name) {
            let command = self.bundling(base);
            return Err(ResolveError::Unsupported { base: base.into(), specifier: specifier.into(), source, command });
        }
        let found = ENDINGS.iter().map(|ending| format!("{name}{ending}")).find(|candidate| self.exists(candidate));
        found.ok_or_else(|| ResolveError::NotFound { base: base.into(), specifier: specifier.into(), name })
    }

    pub(crate) fn read(&self, name: &str) -> Result<Arc<str>, SourceFileError> {
        if let Some(text) = self.texts().get(name) {
            return Ok(text.runs.clone());
        }
        let path = self.path(name).ok_or_else(|| SourceFileError::NotInScript { name: name.into() })?;
        let mut bytes = Vec::new();
        // A special file reports no length and may be endless.
        let file = std::fs::File::open(&path)?;
        file.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes)?;
        if bytes.len() as u64 > FILE_BYTES_MAX {
            return Err(SourceFileError::TooLarge { bytes_max: FILE_BYTES_MAX });
        }
        let text = Text::new(&text::decode(&bytes)?);
        let runs = text.runs.clone();
        self.texts().insert(name.to_owned(), text);
        Ok(runs)
    }

    /// Returns whether the files loaded so far may create getters. See `getter_scan`.
    pub(crate) fn may_have_accessors(&self) -> bool {
        self.texts().values().any(|text| getter_scan::may_be_in(&text.runs))
    }

    /// Returns whether a file contains a build of Immer with mangled property names, as its production builds for
    /// CommonJS and browsers have.
    pub(crate) fn have_mangled_immer(&self) -> bool {
        self.texts().values().any(|text| text.runs.contains("immer-state") && !text.runs.contains("modified_"))
    }

    /// Returns whether the files appear to call `also`. The script must have loaded.
    pub(crate) fn call_also(&self) -> bool {
        *self.call_also.get_or_init(|| self.texts().values().any(|text| also_scan::is_called_in(&text.runs)))
    }

    /// Returns the `file:line` of the first `**` with a fractional operand, whose result may differ between machines.
    /// See `pow_lint`.
    pub(crate) fn power_of_a_fraction(&self) -> Option<String> {
        let texts = self.texts();
        let place = texts
            .iter()
            .find_map(|(name, text)| Some(format!("{name}:{}", pow_lint::line_of_a_fraction(&text.runs)?)))?;
        drop(texts);
        Some(self.unbundled(&place).unwrap_or(place))
    }

    /// Returns the `file:line` of the first use of each feature that the script lacks.
    pub(crate) fn missing_features(&self) -> Vec<(String, &'static globals_lint::Missing)> {
        let texts = self.texts().clone();
        let all = texts.iter().flat_map(|(file, text)| {
            globals_lint::uses(&text.runs).into_iter().map(move |(line, missing)| (format!("{file}:{line}"), missing))
        });
        all.map(|(place, missing)| (self.unbundled(&place).unwrap_or(place), missing)).collect()
    }

    /// Returns the likely mistakes in the application's own code, each with its file and line.
    pub(crate) fn likely_mistakes(&self, is_public: &dyn Fn(&str) -> bool) -> Vec<(String, mistake_lint::Mistake)> {
        let texts = self.texts().clone();
        let scripts = texts.iter().filter(|(file, _)| !file.ends_with(".json"));
        let files = Vec::from_iter(scripts.map(|(file, text)| (&**file, &*text.runs)));
        let own_place = |file: &str, line: usize| {
            let place = format!("{file}:{line}");
            let own = match self.unbundled(&place) {
                // The bundler has generated this line.
                Some(original) if original == place => return None,
                Some(original) => original,
                None => place,
            };
            (!own.contains("node_modules/")).then_some(own)
        };
        mistake_lint::find(&files, &own_place, is_public)
    }

    /// Returns the command that bundles `file` with its imports.
    pub(crate) fn bundling(&self, file: &str) -> String {
        let stem = file.rsplit_once('.').map_or(file, |(stem, _)| stem);
        format!("npx esbuild {file} --bundle --format=esm --outfile={stem}.bundle.js")
    }

    fn normalized(&self, base: &str, specifier: &str) -> Option<String> {
        let mut parts: Vec<&str> = base.split('/').collect();
        parts.pop();
        for part in specifier.split('/') {
            match part {
                "" | "." => {}
                ".." => drop(parts.pop()?),
                part if part.contains(['\\', ':', '\0']) => return None,
                part => parts.push(part),
            }
        }
        (!parts.is_empty()).then(|| parts.join("/"))
    }

    fn exists(&self, name: &str) -> bool {
        self.texts().contains_key(name) || self.path(name).is_some_and(|path| path.is_file())
    }

    /// Returns the path of a file. A symlink that leads outside the root counts as missing.
    fn path(&self, name: &str) -> Option<PathBuf> {
        let root = self.root.as_ref()?;
        let path = root.join(name).canonicalize().ok()?;
        path.starts_with(root).then_some(path)
    }

    fn texts(&self) -> std::sync::MutexGuard<'_, BTreeMap<String, Text>> {
        self.texts.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Digest input: a sequence of length-prefixed strings.
#[derive(Default)]
struct Hashed(Vec<u8>);

impl Hashed {
    fn add(&mut self, text: &str) {
        self.0.extend_from_slice(&(text.len() as u64).to_le_bytes());
        self.0.extend_from_slice(text.as_bytes());
    }

    fn digest(&self) -> Digest {
        Digest::of_bytes(&self.0)
    }
}

/// Rejects file types that must first be compiled to JavaScript.
pub(crate) fn supported(name: &str) -> Result<(), UnsupportedSyntax> {
    match name.rsplit_once('.') {
        Some((_, "ts" | "mts" | "cts")) => Err(UnsupportedSyntax::TypeScript),
        Some((_, "tsx" | "jsx")) => Err(UnsupportedSyntax::Jsx),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sources() -> Sources {
        let names = ["main.js", "lib/a.js", "lib/b/index.js", "data.json"];
        Sources::in_memory("main.js", names.map(|name| (name.to_owned(), Arc::from(name))))
    }

    #[test]
    fn imports_stay_in_the_directory() {
        let sources = sources();
        assert_eq!(sources.resolve("main.js", "./lib/a.js").as_deref(), Ok("lib/a.js"));
        assert_eq!(sources.resolve("main.js", "./lib/a").as_deref(), Ok("lib/a.js"));
        assert_eq!(sources.resolve("lib/a.js", "./b").as_deref(), Ok("lib/b/index.js"));
        assert_eq!(sources.resolve("lib/a.js", "../data.json").as_deref(), Ok("data.json"));
        for (base, specifier, part) in [
            ("main.js", "../main.js", "outside"),
            ("lib/a.js", "../../../etc/passwd", "outside"),
            ("main.js", "conflux", "run it with node"),
            ("main.js", "immer", "npx esbuild main.js --bundle"),
            ("main.js", "/etc/passwd", "by ./ or ../"),
            ("main.js", "./types.ts", "TypeScript"),
            ("main.js", "./nothing", "no file nothing"),
        ] {
            let error = sources.resolve(base, specifier).unwrap_err().to_string();
            assert!(error.contains(part), "{error}");
        }
    }

    pub(super) fn of(entry: &str, texts: &[(&str, &str)]) -> Sources {
        Sources::in_memory(entry, texts.iter().map(|(name, text)| ((*name).to_owned(), Arc::from(*text))))
    }

    #[test]
    fn the_digest_distinguishes_names_from_contents() {
        let of = |texts| of("a.js", texts).digest();
        assert_eq!(of(&[("a.js", "1"), ("b.js", "2")]), of(&[("b.js", "2"), ("a.js", "1")]));
        assert_ne!(of(&[("a.js", "1")]), of(&[("a.js", "2")]));
        assert_ne!(of(&[("a.js", "1"), ("b.js", "2")]), of(&[("a.js", "1"), ("c.js", "2")]));
        assert_ne!(of(&[("a.js", "1"), ("b.js", "2")]), of(&[("a.js", "2"), ("b.js", "1")]));
        assert_ne!(of(&[("a.js", "12"), ("b", "")]), of(&[("a.js", "1"), ("b", "2")]));
    }

    #[test]
    fn line_endings_and_boms_do_not_change_the_digest() {
        let written = of("a.js", &[("a.js", "1\n2\n"), ("b.js", "3\n")]).digest();
        for (entry, text, imported) in [
            ("shop.mjs", "1\n2\n", "3\n"),
            ("a.js", "1\r\n2\r\n", "3\r\n"),
            ("a.js", "1\r\n2\r\n", "3\n"),
            ("a.js", "1\r2\r", "3"),
            ("a.js", "\u{feff}1\n2", "\u{feff}3\n"),
            ("a.js", "1\n2\n//# sourceMappingURL=a.js.map", "3\n"),
        ] {
            assert_eq!(
                of(entry, &[(entry, text), ("b.js", imported)]).digest(),
                written,
                "{entry} {text:?} {imported:?}"
            );
        }
        for other in ["1\n\n2\n", "1 \n2\n", "1\n2\n//# sourceMappingURL=a */ 3"] {
            assert_ne!(of("a.js", &[("a.js", other), ("b.js", "3\n")]).digest(), written, "{other:?}");
        }
    }

    #[test]
    fn a_script_round_trips_through_an_edition() {
        let sources = of("a.js", &[("a.js", "1\r\n2\r\n"), ("b.js", "3\n")]);
        let again = Sources::of_edition(&sources.to_edition()).unwrap();
        assert_eq!((again.entry(), again.digest()), ("a.js", sources.digest()));
        for (bad, part) in
            [("{", "EOF"), (r#"{"entry":"a.js","files":{}}"#, "\"a.js\" is missing"), ("[]", "invalid length")]
        {
            let error = Sources::of_edition(bad.as_bytes()).unwrap_err().to_string();
            assert!(error.contains(part), "{error}");
        }
    }
}
