//! Errors from finding and reading a script's files.

use std::io;

use conflux_core::text::NotText;

/// The reason that one file cannot be read. The caller adds the file's name to the message.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SourceFileError {
    /// The operating system did not find the file.
    #[error("there is no such file")]
    NotFound,
    /// The operating system reported another error.
    #[error("it cannot be read: {0}")]
    Io(#[source] io::Error),
    /// The path of the entry file does not end in a usable name.
    #[error("its file name is missing or not valid UTF-8")]
    InvalidName,
    /// The path of the entry file is that of a directory.
    #[error("it is a directory; name the JavaScript file in it")]
    IsDirectory,
    /// The file is neither in memory nor below the script's directory.
    #[error("there is no file {name}")]
    NotInScript { name: String },
    /// The file exceeds the size limit.
    #[error("it has more than {bytes_max} bytes, which is the limit for a file")]
    TooLarge { bytes_max: u64 },
    /// The file is binary, or has an unsupported encoding.
    #[error(transparent)]
    NotText(#[from] NotText),
}

impl From<io::Error> for SourceFileError {
    fn from(error: io::Error) -> SourceFileError {
        match error.kind() {
            io::ErrorKind::NotFound => SourceFileError::NotFound,
            _ => SourceFileError::Io(error),
        }
    }
}

/// The reason that the files of an edition cannot be used.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ScriptEditionError {
    /// The bytes are not the JSON of an edition.
    #[error(
        "it is not a valid edition: {0}. If a node inside Node wrote it, use `readBackup` or `restore` of the npm package"
    )]
    Malformed(#[from] serde_json::Error),
    /// The edition lacks its own entry file.
    #[error("it is not a valid edition: the file {entry:?} is missing")]
    MissingEntry { entry: String },
    /// The edition names a version of the script semantics that this release does not know.
    #[error("the script needs rules {rules}, which this release of conflux lacks: start a newer one")]
    UnknownRules { rules: u32 },
}

/// The reason that the import of `specifier` in the file `base` cannot be resolved. `command` bundles that file.
///
/// The error passes through QuickJS as an exception, so only its text reaches `load_error`.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum ResolveError {
    /// The module is for servers, and has a counterpart for containers.
    #[error("{base} imports {specifier}, which is for servers: import {specifier}/kind here")]
    ForServers { base: String, specifier: String },
    /// The module is a part of the npm package that needs Node.js.
    #[error(
        "{base} imports the package conflux: it opens nodes itself, so run it with node. To run its \
         container here, put its initialState and its functions into a file of their own, and export them"
    )]
    NeedsNode { base: String },
    /// The specifier names a package or an absolute path.
    #[error(
        "cannot import {specifier:?} from {base}: only files beside the script can be imported, by ./ or ../; \
         run conflux from its npm package, or bundle packages into one file with: {command}"
    )]
    NotRelative { base: String, specifier: String, command: String },
    /// The path leaves the script's directory.
    #[error("cannot import {specifier:?} from {base}: it lies outside the directory of the script")]
    Outside { base: String, specifier: String },
    /// The file must first be compiled to JavaScript.
    #[error("cannot import {specifier:?} from {base}: {source}: {command}")]
    Unsupported { base: String, specifier: String, source: UnsupportedSyntax, command: String },
    /// No file has this name, with any of the usual extensions.
    #[error("cannot import {specifier:?} from {base}: there is no file {name}")]
    NotFound { base: String, specifier: String, name: String },
}

/// A syntax that must first be compiled to JavaScript. The caller appends the command that does it to the message.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum UnsupportedSyntax {
    /// A `.ts`, `.mts` or `.cts` file.
    #[error("it is TypeScript; run conflux from its npm package, or compile it to JavaScript with")]
    TypeScript,
    /// A `.jsx` or `.tsx` file.
    #[error("it has JSX syntax; compile it to JavaScript with")]
    Jsx,
}
