//! Writes the npm packages for a registry, under the scope that `CONFLUX_NPM_SCOPE` names.

use std::env;
use std::path::{Path, PathBuf};

use super::platforms::{PLATFORMS, Platform};
use crate::examples::read;
use crate::packing::{VERSION, copy, create_directory, pack_at, write};
use crate::steps::{Failure, execute, typed};

/// The package that `npm create` runs.
const CREATOR: &str = "packages/create-conflux";

/// The names of a release's packages, and the directory for their files.
pub(super) struct Registry {
    /// Empty, or a scope with its slash, such as `@acme/`.
    prefix: String,
    /// The address of the source, which npm's provenance requires. Only a workflow of GitHub knows it.
    repository: Option<String>,
    directory: PathBuf,
}

impl Registry {
    pub(super) fn new(scope: &str, directory: PathBuf) -> Result<Registry, Failure> {
        let is_name = |name: &str| {
            !name.is_empty() && name.bytes().all(|it| matches!(it, b'a'..=b'z' | b'0'..=b'9' | b'-' | b'_' | b'.'))
        };
        if !scope.is_empty() && !scope.strip_prefix('@').is_some_and(is_name) {
            return Err(format!("CONFLUX_NPM_SCOPE is {scope:?}: write it in lower case, as in \"@acme\""));
        }
        let prefix = if scope.is_empty() { String::new() } else { format!("{scope}/") };
        let source = env::var("GITHUB_SERVER_URL").ok().zip(env::var("GITHUB_REPOSITORY").ok());
        let repository = source.map(|(server, name)| format!("git+{server}/{name}.git"));
        Ok(Registry { prefix, repository, directory })
    }

    /// Packs the main package, whose files are in `main`. It names each platform's package as an optional dependency.
    pub(super) fn pack_main(&self, main: &Path) -> Result<(), Failure> {
        let prefix = &self.prefix;
        let parts = PLATFORMS.map(|it| format!("optionalDependencies[{prefix}conflux-{}]={VERSION}", it.name));
        self.pack(main, "conflux", &parts)
    }

    /// Packs the package of a platform, whose binaries are in `directory`.
    pub(super) fn pack_platform(&self, platform: Platform, directory: &Path) -> Result<(), Failure> {
        write(&directory.join("package.json"), &manifest(platform))?;
        self.pack(directory, &format!("conflux-{}", platform.name), &[])
    }

    /// Packs the package for `npm create`, by way of the empty directory `work`.
    pub(super) fn pack_creator(&self, root: &Path, work: &Path) -> Result<(), Failure> {
        for name in ["package.json", "index.js"] {
            copy(&root.join(CREATOR).join(name), &work.join(name))?;
        }
        for name in ["LICENSE-APACHE", "LICENSE-MIT"] {
            copy(&root.join(name), &work.join(name))?;
        }
        let readme = read(&root.join(CREATOR).join("README.md"))?;
        write(&work.join("README.md"), &readme.replace("create conflux", &format!("create {}conflux", self.prefix)))?;
        let main =
            if self.prefix.is_empty() { VERSION.into() } else { format!("npm:{}conflux@{VERSION}", self.prefix) };
        self.pack(work, "create-conflux", &[format!("version={VERSION}"), format!("dependencies.conflux={main}")])
    }

    /// Packs `directory` under `name` in the scope, with further `fields` in its manifest. The directory stays as it was.
    fn pack(&self, directory: &Path, name: &str, fields: &[String]) -> Result<(), Failure> {
        let file = directory.join("package.json");
        let original = read(&file)?;
        let mut change = typed(directory, "npm pkg set publishConfig.access=public");
        change.arg(format!("name={}{name}", self.prefix)).args(fields);
        if let Some(url) = &self.repository {
            change.arg("repository.type=git").arg(format!("repository.url={url}"));
        }
        execute(&mut change)?;
        create_directory(&self.directory)?;
        pack_at(directory, &self.directory)?;
        write(&file, &original)
    }
}

/// Returns the `package.json` of a platform's package. npm skips it on other platforms.
fn manifest(platform: Platform) -> String {
    let name = platform.name;
    let [os, cpu, libc] = platform.parts();
    let libc =
        if libc.is_empty() { String::new() } else { format!(r#", "libc": ["{}"]"#, libc.replace("gnu", "glibc")) };
    format!(
        r#"{{
  "name": "conflux-{name}",
  "version": "{VERSION}",
  "description": "conflux for {name}",
  "license": "MIT OR Apache-2.0",
  "preferUnplugged": true,
  "os": ["{os}"], "cpu": ["{cpu}"]{libc}
}}
"#
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_scope_must_be_one_that_npm_accepts() {
        let prefix = |scope| Registry::new(scope, PathBuf::new()).map(|registry| registry.prefix);
        assert_eq!([prefix(""), prefix("@acme")], [Ok(String::new()), Ok("@acme/".into())]);
        for scope in ["acme", "@", "@Acme", "@acme/", "@a b"] {
            assert!(prefix(scope).is_err(), "{scope}");
        }
    }

    #[test]
    fn a_manifest_names_one_platform() {
        let of = |name| manifest(Platform::named(name).unwrap());
        assert!(of("linux-x64-gnu").ends_with("\"os\": [\"linux\"], \"cpu\": [\"x64\"], \"libc\": [\"glibc\"]\n}\n"));
        assert!(of("darwin-arm64").ends_with("\"os\": [\"darwin\"], \"cpu\": [\"arm64\"]\n}\n"));
    }
}
