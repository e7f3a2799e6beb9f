//! The requests to S3 that a continuous backup needs.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, OnceLock, PoisonError};
use std::time::Duration;

use axum::http::Response;
use conflux::keep::{Bucket, BucketError};

use crate::bucket::connection::{CONCURRENCY, Operation, S3Connection, STALL_TIME};
use crate::bucket::settings::{S3Settings, SettingsError};
use crate::bucket::xml::Document;

/// The number of consecutive pages without a wanted entry after which a list counts as endless.
const EMPTY_PAGES_MAX: usize = 10_000;

/// The name of an object that exists only to be deleted.
const PROBE: &str = "probe";

type Query = BTreeMap<&'static str, String>;

/// A prefix in a bucket of AWS, or of a provider with the same protocol.
pub struct S3Bucket {
    location: String,
    connection: S3Connection,
    /// Whether the bucket has answered a deletion by saying that it only hides the object.
    has_versions: AtomicBool,
    last_deletion: LastRemoval,
    last_erasure: LastRemoval,
}

/// The first name of the last successful removal. A bucket that keeps listing it would otherwise be asked to remove it forever.
#[derive(Default)]
struct LastRemoval(Mutex<Option<String>>);

impl LastRemoval {
    /// Records a successful removal. Fails if it has repeated the last one.
    fn record(&self, names: &[String]) -> Result<(), BucketError> {
        let Some(name) = names.first() else { return Ok(()) };
        let last = self.0.lock().unwrap_or_else(PoisonError::into_inner).replace(name.clone());
        match last.as_ref() == Some(name) {
            true => Err(BucketError(format!(
                "it still lists {name} after its deletion; remove that object at the provider"
            ))),
            false => Ok(()),
        }
    }
}

impl fmt::Debug for S3Bucket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("S3Bucket").field(&self.location).finish()
    }
}

/// An entry in the list of a bucket with versioning.
struct Version {
    key: String,
    /// Google Cloud Storage has no such identifier.
    id: Option<String>,
    kind: VersionKind,
}

#[derive(PartialEq, Eq)]
enum VersionKind {
    /// The content that a download returns.
    Current,
    /// A content that was deleted or replaced.
    Hidden,
    /// The record of a deletion.
    Marker,
}

/// Runs `work` for all names, some at a time, and returns the results in their order.
fn concurrently<T: Send>(names: &[String], work: impl Fn(&str) -> T + Sync) -> Vec<T> {
    let work = &work;
    std::thread::scope(|scope| {
        let shares = names.chunks(names.len().div_ceil(CONCURRENCY).max(1));
        let threads = Vec::from_iter(
            shares.map(|share| scope.spawn(move || Vec::from_iter(share.iter().map(|name| work(name))))),
        );
        threads.into_iter().flat_map(|thread| thread.join().expect("a request does not panic")).collect()
    })
}

/// Like [`concurrently`], but the first failure spares the remaining names their attempts.
fn until_failure(names: &[String], work: impl Fn(&str) -> Result<(), BucketError> + Sync) -> Result<(), BucketError> {
    let failure = OnceLock::new();
    concurrently(names, |name| {
        if failure.get().is_none()
            && let Err(error) = work(name)
        {
            failure.get_or_init(|| error);
        }
    });
    failure.into_inner().map_or(Ok(()), Err)
}

fn not_a_list() -> BucketError {
    BucketError(
        "the answer is not a list of objects; check AWS_ENDPOINT_URL, which must not contain the bucket's name".into(),
    )
}

fn has_no_version_ids() -> BucketError {
    BucketError("it keeps the versions of deleted objects, and does not let S3's protocol erase them; delete them at the provider, or by a lifecycle rule".into())
}

impl S3Bucket {
    /// Describes the location `s3://BUCKET/PREFIX`. It reads the variables `AWS_ACCESS_KEY_ID`, `AWS_SECRET_ACCESS_KEY`,
    /// `AWS_SESSION_TOKEN`, `AWS_REGION` and `AWS_ENDPOINT_URL`, of which the first two are required. Makes no request.
    ///
    /// # Errors
    /// Fails if the location or a variable is invalid.
    pub fn from_env(location: &str) -> Result<S3Bucket, String> {
        S3Bucket::new(location, &|name| std::env::var(name).ok())
    }

    /// Like [`from_env`](Self::from_env), but `variable` returns the variables.
    ///
    /// # Errors
    /// Fails if the location or a variable is invalid.
    pub fn new(location: &str, variable: &dyn Fn(&str) -> Option<String>) -> Result<S3Bucket, String> {
        S3Bucket::with_stall_time(location, variable, STALL_TIME).map_err(|error| error.to_string())
    }

    pub(super) fn with_stall_time(
        location: &str,
        variable: &dyn Fn(&str) -> Option<String>,
        stall_time: Duration,
    ) -> Result<S3Bucket, SettingsError> {
        let settings = S3Settings::new(location, variable)?;
        Ok(S3Bucket {
            location: location.trim_end_matches('/').to_owned(),
            connection: S3Connection::new(settings, stall_time),
            has_versions: AtomicBool::new(false),
            last_deletion: LastRemoval::default(),
            last_erasure: LastRemoval::default(),
        })
    }

    fn key(&self, name: &str) -> String {
        format!("{}{name}", self.connection.settings.prefix)
    }

    fn name_of(&self, key: &str) -> Result<String, BucketError> {
        key.strip_prefix(&self.connection.settings.prefix).map(Into::into).ok_or_else(not_a_list)
    }

    /// Requests a page of a list, whose root element must be one of the `roots`.
    fn page(&self, query: &Query, roots: &[&str]) -> Result<Document, BucketError> {
        // If the endpoint is the bucket's own host, the server takes the bucket's name for a missing key.
        let response = self.connection.request(Operation::List { query })?.ok_or_else(not_a_list)?;
        Document::parse(response.body()).filter(|page| roots.contains(&&*page.root)).ok_or_else(not_a_list)
    }

    /// Lists the versions of the keys that start with `prefix` and follow `after`. It stops after the first page
    /// for which `is_enough` returns true.
    fn versions(
        &self,
        prefix: String,
        after: &str,
        is_enough: impl Fn(&[Version]) -> bool,
    ) -> Result<Vec<Version>, BucketError> {
        let mut query = Query::from([("versions", String::new()), ("encoding-type", "url".into()), ("prefix", prefix)]);
        if !after.is_empty() {
            query.insert("key-marker", after.into());
        }
        let mut versions = Vec::new();
        for _ in 0..EMPTY_PAGES_MAX {
            // Google Cloud Storage answers with the root of an ordinary list.
            let page = self.page(&query, &["ListVersionsResult", "ListBucketResult"])?;
            let page_start = versions.len();
            for (element, fields) in &page.records {
                let kind = match (&**element, fields.get("IsLatest").map(String::as_str)) {
                    ("DeleteMarker", _) => VersionKind::Marker,
                    ("Version", Some("false")) => VersionKind::Hidden,
                    ("Version", _) => VersionKind::Current,
                    ("Contents", _) => return Err(not_a_list()),
                    _ => continue,
                };
                let key = page.decoded_key(fields.get("Key").ok_or_else(not_a_list)?);
                let id = fields.get("VersionId").cloned();
                if *key > *after {
                    versions.push(Version { key, id, kind });
                }
            }
            if page.field("IsTruncated") != Some("true") || is_enough(&versions[page_start..]) {
                return Ok(versions);
            }
            query.insert("key-marker", page.decoded_key(page.field("NextKeyMarker").ok_or_else(not_a_list)?));
            match page.field("NextVersionIdMarker") {
                Some(id) => query.insert("version-id-marker", id.into()),
                None => query.remove("version-id-marker"),
            };
        }
        Err(not_a_list())
    }

    fn delete_one(&self, name: &str) -> Result<(), BucketError> {
        let response = self.connection.request(Operation::Delete { key: &self.key(name), version: None })?;
        if response.is_some_and(|it| it.headers().get("x-amz-delete-marker").is_some_and(|value| value == "true")) {
            self.has_versions.store(true, Ordering::Relaxed);
        }
        Ok(())
    }

    /// Returns whether a deletion only hides an object. Unless that is known, it deletes an empty object to find out.
    fn hides_deleted_objects(&self) -> Result<bool, BucketError> {
        if !self.has_versions.load(Ordering::Relaxed) {
            self.put(PROBE, &[])?;
            self.delete_one(PROBE)?;
        }
        Ok(self.has_versions.load(Ordering::Relaxed))
    }
}

impl Bucket for S3Bucket {
    fn location(&self) -> String {
        self.location.clone()
    }

    fn put(&self, name: &str, bytes: &[u8]) -> Result<(), BucketError> {
        self.connection.request(Operation::Upload { key: &self.key(name), bytes }).map(drop)
    }

    fn get(&self, name: &str) -> Result<Option<Vec<u8>>, BucketError> {
        Ok(self.connection.request(Operation::Download { key: &self.key(name) })?.map(Response::into_body))
    }

    fn get_all(&self, names: &[String]) -> Vec<Result<Option<Vec<u8>>, BucketError>> {
        concurrently(names, |name| self.get(name))
    }

    fn list(&self, folder: &str, after: &str) -> Result<Vec<String>, BucketError> {
        let prefix = self.key(&format!("{folder}/"));
        let mut query = Query::from([("list-type", "2".into()), ("encoding-type", "url".into()), ("prefix", prefix)]);
        if !after.is_empty() {
            query.insert("start-after", self.key(after));
        }
        // A page may be empty although more follow, for example among the markers of deleted versions.
        for _ in 0..EMPTY_PAGES_MAX {
            let page = self.page(&query, &["ListBucketResult"])?;
            let mut names = Vec::new();
            for (_, fields) in page.records.iter().filter(|(element, _)| element == "Contents") {
                names.push(self.name_of(&page.decoded_key(fields.get("Key").ok_or_else(not_a_list)?))?);
            }
            // With versioning, SeaweedFS repeats the name after which the list should start.
            names.retain(|name| name != after);
            let token = page.field("NextContinuationToken");
            if !names.is_empty() || (token.is_none() && page.field("IsTruncated") != Some("true")) {
                return Ok(names);
            }
            query.remove("start-after");
            query.insert("continuation-token", token.ok_or_else(not_a_list)?.into());
        }
        Err(not_a_list())
    }

    /// Not every provider can delete several objects in one request.
    fn delete(&self, names: &[String]) -> Result<(), BucketError> {
        until_failure(names, |name| self.delete_one(name))?;
        self.last_deletion.record(names)
    }

    fn list_hidden(&self, folder: &str, after: &str, until: Option<&str>) -> Result<Vec<String>, BucketError> {
        let after = if after.is_empty() { String::new() } else { self.key(after) };
        let until = until.map(|name| self.key(name));
        let is_beyond = |version: &Version| until.as_ref().is_some_and(|until| version.key > *until);
        let is_enough = |page: &[Version]| page.iter().any(|it| it.kind == VersionKind::Hidden || is_beyond(it));
        let mut versions = match self.versions(self.key(&format!("{folder}/")), &after, is_enough) {
            Ok(versions) => versions,
            Err(BucketError(why)) if self.hides_deleted_objects()? => {
                return Err(BucketError(format!(
                    "it keeps the versions of deleted objects, and does not list them, for which the credentials need a right: {why}"
                )));
            }
            // Some providers have no such list, and credentials for a bucket without versioning need no right to it.
            Err(_) => return Ok(Vec::new()),
        };
        versions.retain(|version| version.kind == VersionKind::Hidden && !is_beyond(version));
        // A page may be in the order of the deletions.
        versions.sort_by(|one, other| one.key.cmp(&other.key));
        versions.dedup_by(|one, other| one.key == other.key);
        versions.iter().map(|version| self.name_of(&version.key)).collect()
    }

    fn erase_hidden(&self, names: &[String]) -> Result<(), BucketError> {
        until_failure(names, |name| {
            let key = self.key(name);
            let versions = self.versions(key.clone(), "", |_| false)?;
            // The markers go last, because removing one would bring back the version that it hides.
            for kind in [VersionKind::Hidden, VersionKind::Marker] {
                for version in versions.iter().filter(|version| version.key == key && version.kind == kind) {
                    let id = version.id.as_deref().ok_or_else(has_no_version_ids)?;
                    self.connection.request(Operation::Delete { key: &key, version: Some(id) })?;
                }
            }
            Ok(())
        })?;
        self.last_erasure.record(names)
    }
}
