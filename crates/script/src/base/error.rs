//! Errors from loading a script.

use std::path::PathBuf;

/// An error from loading a script as a container.
#[derive(Debug, thiserror::Error)]
pub enum ScriptError {
    /// The file is missing or unreadable.
    #[error("{}: {message}", path.display())]
    Unreadable {
        /// The path of the file.
        path: PathBuf,
        /// The system's error, or the problem with the file's contents.
        message: String,
    },
    /// The file, or one that it imports, is in an unsupported format such as TypeScript.
    #[error("{at}: {message}")]
    Unsupported {
        /// The file, with the line of the import if known.
        at: String,
        /// The problem and how to fix it.
        message: String,
    },
    /// The script has a syntax error.
    #[error("{at}: {message}")]
    Syntax {
        /// The location of the error, as `file:line`.
        at: String,
        /// The parser's message.
        message: String,
    },
    /// The script threw while loading.
    #[error("{at}: {message}")]
    Threw {
        /// `file:line`, or the file alone where the line is not known.
        at: String,
        /// A description of the thrown value.
        message: String,
    },
    /// The script exceeded a limit, such as time or memory, while loading.
    #[error("{at}: {message}")]
    Limit {
        /// `file:line`, or the file alone where the line is not known.
        at: String,
        /// A description of the limit that was exceeded.
        message: String,
    },
    /// The script loaded but does not define a container: it lacks `reduce` or `methods`, or its initial state is
    /// not JSON, for example.
    #[error("{file}: {message}")]
    Shape {
        /// The file.
        file: String,
        /// The problem, the value found, and how to fix it.
        message: String,
    },
}

impl ScriptError {
    /// Returns whether the script may load once the npm package has bundled it.
    #[doc(hidden)]
    #[must_use]
    pub fn is_solved_by_bundle(&self) -> bool {
        match self {
            ScriptError::Unsupported { .. } => true,
            ScriptError::Threw { message, .. } => message.contains(super::error_hints::BUNDLED),
            _ => false,
        }
    }
}
