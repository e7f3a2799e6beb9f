//! The files of a directory that strangers may read.

use std::collections::VecDeque;
use std::fs::File;
use std::io::Read;
use std::path::{Component, Path, PathBuf};

use conflux::text::decode_lossy;

use crate::config::tokens::Tokens;

/// This many bytes of a file are searched for signs of a secret.
const HEAD_BYTES: u64 = 16 << 10;

/// A listing visits at most this many entries.
const ENTRIES_MAX: usize = 20_000;

pub(super) struct Folder {
    pub(super) directory: PathBuf,
    pub(super) private: Vec<PathBuf>,
}

impl Folder {
    /// Returns the file with this relative name, if it exists and may be served.
    pub(super) fn find(&self, name: &str) -> Option<PathBuf> {
        // On Windows, these give a file more spellings, or name its hidden streams.
        if cfg!(windows) && name.contains(['\\', ':']) {
            return None;
        }
        let named = Path::new(name);
        let root = self.directory.canonicalize().ok()?;
        if !is_visible(named) {
            return None;
        }
        let file = root.join(named).canonicalize().ok()?;
        let is_data = |directory: &Path| ["disk", "lock"].iter().all(|name| directory.join(name).is_file());
        let is_history = |folder: &Path| folder.ends_with("history") && folder.parent().is_some_and(is_data);
        let is_private =
            |private: &PathBuf| private.canonicalize().is_ok_and(|it| file.starts_with(&it) && !is_above(&it, &root));
        // Kubernetes and pnpm link to files in hidden directories.
        let is_store =
            |part: &Component<'_>| part.as_os_str().to_str().is_some_and(|it| it.starts_with("..") || it == ".pnpm");
        let within: PathBuf = file.strip_prefix(&root).ok()?.components().filter(|part| !is_store(part)).collect();
        let is_public = is_visible(&within)
            && file.is_file()
            && !self.private.iter().any(is_private)
            && !file.parent().is_some_and(is_data)
            && !file.ancestors().any(is_history)
            && !self.is_secret(&file, named.starts_with(".well-known"))?;
        is_public.then_some(file)
    }

    /// Returns the relative names and sizes of the files that are not hidden. [`find`](Self::find) may still refuse them.
    pub(super) fn list(&self) -> Vec<(String, u64)> {
        let mut files = Vec::new();
        let mut folders = VecDeque::from([String::new()]);
        let mut left = ENTRIES_MAX;
        while let Some(folder) = folders.pop_front().filter(|_| left > 0) {
            for entry in self.directory.join(&folder).read_dir().into_iter().flatten().flatten().take(left) {
                left -= 1;
                let name = format!("{folder}{}", entry.file_name().display());
                match entry.path().metadata().ok().filter(|_| is_visible(name.as_ref())) {
                    Some(metadata) if metadata.is_dir() => folders.push_back(name + "/"),
                    Some(metadata) => files.push((name, metadata.len())),
                    None => {}
                }
            }
        }
        files
    }

    /// Returns whether the file looks like a private key, a token or a node's data, or `None` if it cannot be read.
    /// Contents are checked because a secret may be a copy, or belong to another node.
    fn is_secret(&self, file: &Path, is_well_known: bool) -> Option<bool> {
        let head = head_of(file)?;
        let text = decode_lossy(&head);
        let is_key = |line: &str| line.starts_with("-----BEGIN ") && line.contains("PRIVATE KEY");
        let is_data = [&b"CNFLX"[..], b"conflux\0", b"conflux\x01"].iter().any(|magic| head.starts_with(magic));
        // A certificate challenge is also a single word.
        let has_token_name = !is_well_known && file.extension().is_none_or(|it| it == "key" || it == "token");
        let word = text.trim();
        let is_token = Tokens::parse(&format!("read {word}")).is_ok() && (has_token_name || self.is_private_word(word));
        Some(is_data || is_token || text.lines().any(is_key) || Tokens::parse(&text).is_ok())
    }

    fn is_private_word(&self, word: &str) -> bool {
        let mut heads = self.private.iter().filter(|path| path.is_file()).filter_map(|path| head_of(path));
        heads.any(|head| decode_lossy(&head).split_whitespace().any(|private| private == word))
    }
}

/// Whether `directory` is a strict ancestor of `root`. The served directory may lie inside a node's data directory.
fn is_above(directory: &Path, root: &Path) -> bool {
    root != directory && root.starts_with(directory)
}

pub(super) fn is_visible(path: &Path) -> bool {
    path.components().all(|part| match part {
        Component::Normal(name) if name == ".well-known" => true,
        Component::Normal(name) => {
            !name.as_encoded_bytes().starts_with(b".")
                && !name.to_ascii_lowercase().as_encoded_bytes().starts_with(b"conflux.toml")
        }
        _ => false,
    })
}

fn head_of(file: &Path) -> Option<Vec<u8>> {
    let mut head = Vec::new();
    File::open(file).ok()?.take(HEAD_BYTES).read_to_end(&mut head).ok()?;
    Some(head)
}
