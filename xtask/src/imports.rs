//! Checks that files only import downward: no crate has an import cycle, and the folders of each large crate form a stack.
//!
//! Imports are read from the source: `use` declarations, and paths that start with `crate`, `self`, `super` or a child
//! module. A re-exported name counts as an import from the file that defines it. Tests are exempt.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use proc_macro2::{Delimiter, TokenStream, TokenTree};

use crate::examples::read;
use crate::steps::Failure;

/// The folders that contain crates.
const FOLDERS: [&str; 4] = ["apps", "bench", "crates", "xtask"];

/// The folders and top-level files of each large crate, from top to bottom. Each may import only from those after it.
const STACKS: [(&str, &str); 7] = [
    (
        "crates/conflux/src/node",
        "mod.rs instance.rs tasks.rs dispatch.rs shutdown.rs export.rs report.rs job_requests.rs core.rs cold_store.rs tables.rs duplicates.rs purge.rs keep signals.rs propose repair.rs clocks.rs scheduler effects presence discovery upgrade divergence \
         restore_point.rs membership leader_requests.rs open_views.rs inspection.rs files.rs mailbox read health handle.rs effect_call.rs counted_attempts.rs \
         effect_error.rs program.rs",
    ),
    ("crates/commands/src", "lib.rs app.rs commands incident local_cluster container input args process ui"),
    (
        "crates/conflux/src",
        "lib.rs pages api timeline node signals archive fit replica tables raft calls identity.rs message.rs skip_reason.rs stop.rs member.rs wire channel disk base",
    ),
    ("crates/core/src", "lib.rs after.rs rooms leader state log api value reflect base"),
    (
        "crates/http/src",
        "lib.rs startup.rs router.rs devtools.rs embed.rs bucket webhook users functions handlers www socket auth context server tls config \
         client protocol",
    ),
    (
        "crates/script/src",
        "lib.rs panic_tests.rs view_tests.rs container.rs users.rs room_access.rs migration.rs state.rs check runtime source draft world tree base",
    ),
    (
        "crates/sim/src",
        "lib.rs simulation.rs leaks shrink.rs run.rs actors cluster check record trace subject plan base",
    ),
];

/// The imported names, by importing and imported file.
type Imports = BTreeMap<(String, String), BTreeSet<String>>;

pub(crate) fn check(root: &Path) -> Result<(), Failure> {
    let mut files = 0;
    let mut found = Vec::new();
    for folder in FOLDERS {
        for source in sources(&root.join(folder))? {
            let modules = Modules::read(&source)?;
            files += modules.0.len();
            let imports = modules.imports();
            let name = source.strip_prefix(root).unwrap_or(&source).display().to_string();
            found.extend(circles(&imports).into_iter().map(|arrows| format!("an import cycle in {name}:\n{arrows}")));
            for (folder, stack) in STACKS {
                let Some(inside) = folder.strip_prefix(&name) else { continue };
                let arrows = upward(&within(&imports, inside), stack);
                found.extend(arrows.into_iter().map(|arrow| format!("an upward import in {folder}:\n{arrow}")));
            }
        }
    }
    if !found.is_empty() {
        return Err(format!(
            "{}\npass the dependency to the lower file as an argument, or move the shared code below both files",
            found.join("\n")
        ));
    }
    println!("     {files} files import downward only");
    Ok(())
}

/// Returns the `src` folder of a crate, or those of all crates in a folder.
fn sources(folder: &Path) -> Result<Vec<std::path::PathBuf>, Failure> {
    if folder.join("src").is_dir() {
        return Ok(vec![folder.join("src")]);
    }
    let failed = |error: std::io::Error| format!("{}: {error}", folder.display());
    let mut found = Vec::new();
    for entry in fs::read_dir(folder).map_err(failed)? {
        let source = entry.map_err(failed)?.path().join("src");
        if source.is_dir() {
            found.push(source);
        }
    }
    found.sort();
    Ok(found)
}

/// A path from the crate root.
type CratePath = Vec<String>;

/// The declarations and imports of one file.
#[derive(Default)]
struct Module {
    /// The path relative to `src`.
    file: String,
    children: BTreeSet<String>,
    defined: BTreeSet<String>,
    /// Names imported from elsewhere in the crate, with their paths.
    brought: BTreeMap<String, CratePath>,
    /// Modules imported with a glob.
    brought_whole: Vec<CratePath>,
    /// Re-exported names. They only count as imports if this file also uses them.
    passed_on: BTreeSet<String>,
    mentioned: BTreeSet<String>,
    used: BTreeSet<CratePath>,
}

struct Modules(BTreeMap<CratePath, Module>);

impl Modules {
    fn read(source: &Path) -> Result<Modules, Failure> {
        let mut modules = Modules(BTreeMap::new());
        for root in ["lib.rs", "main.rs"] {
            if source.join(root).is_file() {
                modules.add(source, root.to_owned(), Vec::new())?;
                break;
            }
        }
        Ok(modules)
    }

    fn add(&mut self, source: &Path, file: String, place: CratePath) -> Result<(), Failure> {
        let text = read(&source.join(&file))?;
        let tokens: TokenStream = text.parse().map_err(|error| format!("{file}: {error}"))?;
        let module = Module::of(file, tokens, &place);
        for child in &module.children {
            let mut place = place.clone();
            place.push(child.clone());
            let files = [format!("{}.rs", place.join("/")), format!("{}/mod.rs", place.join("/"))];
            let file = files.into_iter().find(|file| source.join(file).is_file());
            self.add(source, file.ok_or_else(|| format!("no file found for the module {}", place.join("::")))?, place)?;
        }
        self.0.insert(place, module);
        Ok(())
    }

    /// Resolves a path to the file that defines the item, and its name there.
    fn definition(&self, path: &[String], seen: &mut BTreeSet<CratePath>) -> Option<(&str, String)> {
        if !seen.insert(path.to_vec()) {
            return None;
        }
        let depth = (0..=path.len()).rev().find(|depth| self.0.contains_key(&path[..*depth]))?;
        let module = &self.0[&path[..depth]];
        let Some((name, rest)) = path[depth..].split_first() else { return Some((&module.file, "itself".into())) };
        if !module.defined.contains(name) {
            let whole = module.brought_whole.iter().map(|from| [&**from, &path[depth..]].concat());
            let brought = module.brought.get(name).map(|from| [&**from, rest].concat());
            for from in brought.into_iter().chain(whole) {
                if let Some(found) = self.definition(&from, seen) {
                    return Some(found);
                }
            }
            // The name comes from another crate.
            if !module.brought_whole.is_empty() || depth == 0 {
                return None;
            }
        }
        Some((&module.file, name.clone()))
    }

    /// Collects the imports between files.
    fn imports(&self) -> Imports {
        let mut imports = Imports::new();
        for module in self.0.values() {
            let brought = module
                .brought
                .iter()
                .filter(|(name, _)| !module.passed_on.contains(*name) || module.mentioned.contains(*name));
            for path in module.used.iter().chain(brought.map(|(_, path)| path)).chain(&module.brought_whole) {
                let Some((file, name)) = self.definition(path, &mut BTreeSet::new()) else { continue };
                if file != module.file {
                    imports.entry((module.file.clone(), file.to_owned())).or_default().insert(name);
                }
            }
        }
        imports
    }
}

impl Module {
    fn of(file: String, tokens: TokenStream, place: &[String]) -> Module {
        // Find the child modules first: a path may use one that is declared later.
        let mut first = Module::default();
        first.scan(tokens.clone(), place, true);
        let mut module = Module { file, children: first.children, ..Module::default() };
        module.scan(tokens, place, true);
        module
    }

    /// Scans tokens in the module at `place`. `top` is set at the top level of the file, where items are defined.
    fn scan(&mut self, tokens: TokenStream, place: &[String], top: bool) {
        let tokens: Vec<TokenTree> = tokens.into_iter().collect();
        let ident = |at: usize| match tokens.get(at) {
            Some(TokenTree::Ident(ident)) => Some(ident.to_string()),
            _ => None,
        };
        let is =
            |at: usize, mark: char| matches!(tokens.get(at), Some(TokenTree::Punct(punct)) if punct.as_char() == mark);
        let parted = |at: usize| is(at, ':') && is(at + 1, ':');
        let mut at = 0;
        while at < tokens.len() {
            match &tokens[at] {
                TokenTree::Punct(mark) if mark.as_char() == '#' => {
                    if let Some(TokenTree::Group(attribute)) = tokens.get(at + 1)
                        && is_left_out(attribute.stream())
                    {
                        at = end_of_item(&tokens, at + 2);
                        continue;
                    }
                }
                TokenTree::Group(group) => self.scan(group.stream(), place, false),
                TokenTree::Ident(word) => match word.to_string().as_str() {
                    "use" => {
                        let end = (at..tokens.len()).find(|at| is(*at, ';')).unwrap_or(tokens.len());
                        let is_public = at > 0
                            && (ident(at - 1).as_deref() == Some("pub")
                                || (at > 1 && ident(at - 2).as_deref() == Some("pub")));
                        self.bring(&tokens[at + 1..end], &[], place, is_public);
                        at = end;
                    }
                    "mod" if is(at + 2, ';') => {
                        let name = ident(at + 1).unwrap_or_default();
                        self.children.insert(name);
                        at += 2;
                    }
                    "mod" => {
                        let name = ident(at + 1).unwrap_or_default();
                        if let Some(TokenTree::Group(body)) = tokens.get(at + 2) {
                            self.scan(body.stream(), &[place, std::slice::from_ref(&name)].concat(), false);
                        }
                        self.defined.insert(name);
                        at += 2;
                    }
                    "struct" | "enum" | "trait" | "union" | "type" | "fn" | "const" | "static" | "macro_rules"
                        if top =>
                    {
                        let at = at + 1 + usize::from(is(at + 1, '!'));
                        self.defined.extend(ident(at));
                    }
                    first => {
                        let mut path = vec![first.to_owned()];
                        while parted(at + 1)
                            && let Some(next) = ident(at + 3)
                        {
                            path.push(next);
                            at += 3;
                        }
                        if path.len() > 1 {
                            self.used.extend(self.own(&path, place));
                        }
                        self.mentioned.insert(first.to_owned());
                    }
                },
                _ => {}
            }
            at += 1;
        }
    }

    /// Records the imports of a `use` tree with the prefix `before`.
    fn bring(&mut self, tokens: &[TokenTree], before: &[String], place: &[String], is_public: bool) {
        let mut path = before.to_vec();
        for (at, token) in tokens.iter().enumerate() {
            match token {
                TokenTree::Ident(word) if *word == "as" => {
                    let name = tokens.get(at + 1).map(ToString::to_string).unwrap_or_default();
                    return self.bring_one(&path, name, place, is_public);
                }
                TokenTree::Ident(word) => path.push(word.to_string()),
                TokenTree::Punct(mark) if mark.as_char() == '*' => {
                    self.brought_whole.extend(absolute(&path, place));
                    return;
                }
                TokenTree::Group(group) => {
                    let inner: Vec<TokenTree> = group.stream().into_iter().collect();
                    let is_comma = |token: &TokenTree| matches!(token, TokenTree::Punct(mark) if mark.as_char() == ',');
                    for one in inner.split(is_comma).filter(|one| !one.is_empty()) {
                        self.bring(one, &path, place, is_public);
                    }
                    return;
                }
                _ => {}
            }
        }
        if path.last().is_some_and(|last| last == "self") && path.len() > 1 {
            path.pop();
        }
        let name = path.last().cloned().unwrap_or_default();
        self.bring_one(&path, name, place, is_public);
    }

    /// Like `absolute`, but also resolves paths that start with a child module.
    fn own(&self, path: &[String], place: &[String]) -> Option<CratePath> {
        absolute(path, place).or_else(|| self.children.contains(path.first()?).then(|| [place, path].concat()))
    }

    fn bring_one(&mut self, path: &[String], name: String, place: &[String], is_public: bool) {
        if let Some(path) = self.own(path, place) {
            if is_public {
                self.passed_on.insert(name.clone());
            }
            self.brought.insert(name, path);
        }
    }
}

/// Resolves a path that starts with `crate`, `self` or `super` from the crate root. Returns `None` for other paths.
fn absolute(path: &[String], place: &[String]) -> Option<CratePath> {
    let mut from = place.to_vec();
    let mut path = path;
    match path.first()?.as_str() {
        "crate" => return Some(path[1..].to_vec()),
        "self" => path = &path[1..],
        "super" => {
            while path.first().is_some_and(|first| first == "super") {
                from.pop();
                path = &path[1..];
            }
        }
        _ => return None,
    }
    from.extend_from_slice(path);
    Some(from)
}

/// Returns whether an attribute marks a test-only item, or a module whose file is in another crate.
fn is_left_out(attribute: TokenStream) -> bool {
    let mut tokens = attribute.into_iter();
    let is = |token: &TokenTree, word: &str| matches!(token, TokenTree::Ident(ident) if *ident == word);
    match tokens.next() {
        Some(token) if is(&token, "path") => return true,
        Some(token) if is(&token, "cfg") => {}
        _ => return false,
    }
    let Some(TokenTree::Group(condition)) = tokens.next() else { return false };
    let words: Vec<TokenTree> = condition.stream().into_iter().collect();
    match words.as_slice() {
        [all, TokenTree::Group(every), ..] if is(all, "all") => {
            every.stream().into_iter().any(|token| is(&token, "test"))
        }
        [one, ..] => is(one, "test"),
        [] => false,
    }
}

/// Returns the position after the item that starts at `from`.
fn end_of_item(tokens: &[TokenTree], from: usize) -> usize {
    let ends = |token: &TokenTree| match token {
        TokenTree::Punct(mark) => matches!(mark.as_char(), ';' | ','),
        TokenTree::Group(group) => group.delimiter() == Delimiter::Brace,
        _ => false,
    };
    (from..tokens.len()).find(|at| ends(&tokens[*at])).map_or(tokens.len(), |at| at + 1)
}

fn arrow(((from, to), names): (&(String, String), &BTreeSet<String>)) -> String {
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    format!("  {from} imports from {to}: {}", names.join(", "))
}

/// Describes each cycle, with one import per line.
fn circles(imports: &Imports) -> Vec<String> {
    let reaches = reached(imports.keys().map(|(from, to)| (&**from, &**to)));
    let is_mutual = |from: &str, to: &str| reaches.get(to).is_some_and(|all| all.contains(from));
    let mut circles: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for import in imports.iter().filter(|((from, to), _)| is_mutual(from, to)) {
        let from = &*import.0.0;
        let first = reaches[from].iter().find(|other| is_mutual(from, other)).expect("a file is part of its own cycle");
        circles.entry(first).or_default().push(arrow(import));
    }
    circles.into_values().map(|arrows| arrows.join("\n")).collect()
}

/// Returns the imports between the files of a folder such as `/node`, with paths relative to it.
fn within(imports: &Imports, folder: &str) -> Imports {
    let relative = |file: &str| Some(format!("/{file}").strip_prefix(folder)?.strip_prefix('/')?.to_owned());
    imports.iter().filter_map(|((from, to), names)| Some(((relative(from)?, relative(to)?), names.clone()))).collect()
}

/// Describes the imports from a higher layer of the stack.
fn upward(imports: &Imports, stack: &str) -> Vec<String> {
    let place = |file: &str| stack.split(' ').position(|entry| entry == file.split('/').next().unwrap_or_default());
    let is_upward = |from: &str, to: &str| match (place(from), place(to)) {
        (Some(from), Some(to)) => to < from,
        // A new file or folder must be added to `STACK`.
        _ => true,
    };
    imports.iter().filter(|((from, to), _)| is_upward(from, to)).map(arrow).collect()
}

/// Computes the transitive closure of the imports.
fn reached<'a>(arrows: impl Iterator<Item = (&'a str, &'a str)>) -> BTreeMap<&'a str, BTreeSet<&'a str>> {
    let mut reaches: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    for (from, to) in arrows {
        reaches.entry(from).or_default().insert(to);
    }
    loop {
        let mut grew = false;
        for from in reaches.keys().copied().collect::<Vec<_>>() {
            let further: BTreeSet<&str> =
                reaches[from].iter().filter_map(|to| reaches.get(to)).flatten().copied().collect();
            let all = reaches.entry(from).or_default();
            let before = all.len();
            all.extend(further);
            grew |= all.len() > before;
        }
        if !grew {
            return reaches;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The imports among modules with these texts.
    fn imports(files: &[(&str, &str)]) -> Imports {
        let mut modules = Modules(BTreeMap::new());
        for (place, text) in files {
            let place: CratePath = place.split("::").filter(|name| !name.is_empty()).map(str::to_owned).collect();
            let module = Module::of(format!("{}.rs", place.join("/")), text.parse().expect("it is Rust"), &place);
            modules.0.insert(place, module);
        }
        modules.imports()
    }

    #[test]
    fn a_cycle_is_found_through_reexports_and_paths() {
        let face = "mod b; pub use self::b::B;";
        let (a, b) = ("pub struct A(crate::B);", "use crate::{a::A as Other, x}; pub struct B;");
        let found = circles(&imports(&[("", face), ("a", a), ("b", b)]));
        assert_eq!(found, ["  a.rs imports from b.rs: B\n  b.rs imports from a.rs: A"]);
        assert!(circles(&imports(&[("", face), ("a", a), ("b", "pub struct B;")])).is_empty());
    }

    #[test]
    fn tests_and_other_crates_do_not_count() {
        let b = "pub struct B; use std::fmt; #[cfg(test)] mod tests { use crate::a::A; } #[cfg(all(test, unix))] use crate::a::A;";
        let found = imports(&[("", "mod a; mod b;"), ("a", "use crate::b::B; struct A;"), ("b", b)]);
        assert_eq!(found.len(), 1, "{found:?}");
    }

    #[test]
    fn an_import_from_above_names_both_files() {
        let files =
            [("", "mod base; mod node;"), ("base", ""), ("base::watch", "use crate::node::core::Core;"), ("node", "")];
        let found = upward(&imports(&[&files[..], &[("node::core", "pub struct Core;")]].concat()), "node base");
        assert_eq!(found, ["  base/watch.rs imports from node/core.rs: Core"]);
    }
}
