//! Parses search responses.

use serde::Deserialize;
use serde_json::Value;

use super::document::{NAME_BYTES_MAX, cut};
use crate::dates::milliseconds_of;
use crate::facts::{Published, Results, Summary};

/// The number of packages per response, which is the registry's maximum.
pub(super) const SIZE: usize = 250;

/// The maximum number of packages fetched for one user.
pub(super) const USER_MAX: u32 = 2_000;

#[derive(Deserialize)]
pub(super) struct Answer {
    objects: Vec<Object>,
    #[serde(default)]
    total: u64,
}

#[derive(Deserialize)]
struct Object {
    package: Described,
    #[serde(default)]
    downloads: Value,
}

#[derive(Deserialize)]
struct Described {
    name: String,
    version: Option<String>,
    /// Verdaccio names the version only here.
    #[serde(default, rename = "dist-tags")]
    tags: Value,
    #[serde(default)]
    description: Value,
    #[serde(default)]
    date: Value,
}

impl From<Answer> for Results {
    fn from(answer: Answer) -> Results {
        let packages = answer.objects.into_iter().map(|Object { package, downloads }| Summary {
            name: cut(package.name, NAME_BYTES_MAX),
            version: cut(
                package.version.unwrap_or_else(|| package.tags["latest"].as_str().unwrap_or_default().into()),
                NAME_BYTES_MAX,
            ),
            description: cut(package.description.as_str().unwrap_or_default().to_owned(), 300),
            published: Published::new(package.date.as_str().and_then(milliseconds_of)),
            weekly: downloads["weekly"].as_u64(),
        });
        let packages: Vec<Summary> = packages.collect();
        Results { total: answer.total.max(packages.len() as u64), packages }
    }
}
