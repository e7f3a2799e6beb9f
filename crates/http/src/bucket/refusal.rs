//! Interprets the error answers of S3 and of the providers that imitate it.

use axum::http::{Response, StatusCode};
use rusty_s3::Bucket;

use crate::bucket::xml::Document;

/// An error answer from S3.
pub(super) struct S3Refusal {
    status: StatusCode,
    /// The code in the body, such as `NoSuchKey`, or nothing.
    code: String,
    /// The message in the body, in lower case. It is never shown, because it may quote credentials.
    message: String,
    region: Option<String>,
}

impl S3Refusal {
    pub(super) fn of(response: &Response<Vec<u8>>) -> S3Refusal {
        let document = Document::parse(response.body()).unwrap_or_default();
        let is_plain = |code: &&str| code.len() <= 64 && code.bytes().all(|byte| byte.is_ascii_alphanumeric());
        let region = response.headers().get("x-amz-bucket-region").and_then(|region| region.to_str().ok());
        S3Refusal {
            status: response.status(),
            code: document.field("Code").filter(is_plain).unwrap_or_default().into(),
            message: document.field("Message").unwrap_or_default().to_lowercase(),
            region: region.map(Into::into),
        }
    }

    pub(super) fn is_about_a_missing_object(&self) -> bool {
        matches!(&*self.code, "NoSuchKey" | "NoSuchVersion")
    }

    /// Returns whether the cause may be a wrong clock.
    pub(super) fn may_be_about_the_time(&self) -> bool {
        matches!(self.status, StatusCode::BAD_REQUEST | StatusCode::FORBIDDEN)
    }

    /// Returns whether a repetition of the request may succeed.
    pub(super) fn is_transient(&self) -> bool {
        // An error can occur after the status 200 has been sent.
        matches!(self.status.as_u16(), 200 | 408 | 429 | 500 | 502..=504)
            || matches!(&*self.code, "RequestTimeout" | "OperationAborted" | "BadDigest" | "IncompleteBody")
    }

    /// Ceph and MinIO have codes for a full bucket. Backblaze B2 denies access, and names its cap in the message.
    fn is_about_space(&self) -> bool {
        self.status == StatusCode::INSUFFICIENT_STORAGE
            || self.code.ends_with("QuotaExceeded")
            || self.message.contains("storage cap exceeded")
    }

    fn advice(&self, bucket: &Bucket) -> Option<String> {
        if let Some(region) = self.region.as_ref().filter(|region| *region != bucket.region()) {
            return Some(format!("set AWS_REGION to {region:?}"));
        }
        let is_locked = ["object lock", "retention", "worm"].iter().any(|words| self.message.contains(words));
        let advice = match &*self.code {
            _ if self.is_about_space() => "the bucket is full: raise its quota, or shorten --keep-for",
            _ if self.message.contains("cap exceeded") => {
                "raise the provider's daily caps on downloads and transactions"
            }
            _ if is_locked || self.code.contains("Lock") => {
                "Object Lock or a retention rule protects the object until its period ends"
            }
            "NoSuchBucket" => return Some(format!("create the bucket {:?}", bucket.name())),
            "InvalidAccessKeyId" | "SignatureDoesNotMatch" | "Unauthorized" => {
                "check AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and AWS_ENDPOINT_URL"
            }
            "ExpiredToken" => "use credentials that do not expire",
            "AccessDenied" => {
                "the credentials must be allowed to list, get, put and delete objects, and any versions of them. Object Lock also denies deletions"
            }
            "AuthorizationQueryParametersError" | "PermanentRedirect" | "InvalidRegionName" => "check AWS_REGION",
            "InvalidObjectState" => "the object is archived: restore it at the provider, and remove the lifecycle rule",
            _ => return None,
        };
        Some(advice.into())
    }

    pub(super) fn describe(&self, bucket: &Bucket) -> String {
        let code = if self.code.is_empty() { String::new() } else { format!(", {}", self.code) };
        let advice = self.advice(bucket).map(|advice| format!("; {advice}")).unwrap_or_default();
        format!("{}{code}{advice}", self.status)
    }
}
