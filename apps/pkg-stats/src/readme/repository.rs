//! Finds the address of a file in a package's repository.

use ammonia::Url;

/// The form in which a file is wanted.
#[derive(Clone, Copy)]
pub(super) enum Form {
    /// A page that shows the file.
    Page,
    /// The file's bytes.
    Raw,
}

pub(super) struct Repository {
    /// The address of the repository's first page.
    root: String,
    branch: String,
    /// The package's path. It is empty or ends with a slash.
    directory: String,
}

impl Repository {
    /// `page` may lead into the repository, as in `https://HOST/USER/NAME/tree/BRANCH/DIRECTORY`.
    pub(super) fn new(page: &str, directory: Option<&str>) -> Repository {
        let (root, inside) = page.split_once("/tree/").unwrap_or((page, "HEAD"));
        let (branch, path) = inside.split_once('/').unwrap_or((inside, ""));
        let path = directory.unwrap_or(path).trim_matches('/');
        let directory = if path.is_empty() { String::new() } else { format!("{path}/") };
        Repository { root: root.trim_end_matches("/-").to_owned(), branch: branch.to_owned(), directory }
    }

    /// Returns the address of a relative path. On a host with an unknown layout, a link leads to the first page.
    pub(super) fn resolve(&self, path: &str, form: Form) -> Option<String> {
        let Repository { root, branch, directory } = self;
        let url = Url::parse(root).ok()?;
        let is_on = |product: &str| url.host_str().is_some_and(|host| host.split('.').any(|label| label == product));
        let route = match form {
            Form::Page if is_on("github") => "blob",
            Form::Page if is_on("gitlab") => "-/blob",
            Form::Page if is_on("bitbucket") => "src",
            Form::Page => return Some(root.clone()),
            Form::Raw if is_on("github") || is_on("bitbucket") => "raw",
            Form::Raw if is_on("gitlab") => "-/raw",
            Form::Raw => return None,
        };
        let directory = if path.starts_with('/') { "" } else { directory };
        let address = Url::parse(&format!("{root}/{route}/{branch}/{directory}{}", path.trim_start_matches('/')));
        address.ok().map(String::from)
    }
}
