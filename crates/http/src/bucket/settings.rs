//! The address and the credentials of a bucket, from its location and the usual variables of AWS.

use rusty_s3::{Bucket, Credentials, UrlStyle};

/// An invalid location or variable. No variant holds a value that may contain a secret.
#[derive(Debug, thiserror::Error)]
pub(super) enum SettingsError {
    /// The location does not have the form `s3://BUCKET/PREFIX`.
    #[error(
        "a location is a directory or s3://BUCKET/PREFIX, with only letters, digits and . _ - / after s3://. \
         For a provider other than AWS, set AWS_ENDPOINT_URL"
    )]
    Location,
    /// The key or its secret is not set.
    #[error(
        "{location} needs the variables AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY; profiles and instance roles are \
         not read"
    )]
    NoCredentials { location: String },
    /// The region cannot be part of a host name.
    #[error("AWS_REGION is {region:?}: write a name such as eu-central-1")]
    Region { region: String },
    /// The endpoint is not a plain address.
    #[error("AWS_ENDPOINT_URL must be the provider's address, such as https://s3.example.com")]
    Endpoint,
}

/// The address and the credentials of a bucket.
pub(super) struct S3Settings {
    pub(super) bucket: Bucket,
    /// The start of all keys. It is empty, or ends with a slash.
    pub(super) prefix: String,
    pub(super) credentials: Credentials,
}

impl S3Settings {
    pub(super) fn new(location: &str, variable: &dyn Fn(&str) -> Option<String>) -> Result<S3Settings, SettingsError> {
        let path = location.strip_prefix("s3://").ok_or(SettingsError::Location)?.trim_end_matches('/');
        let is_plain = |part: &str| {
            !matches!(part, "" | "." | "..")
                && part.bytes().all(|it| it.is_ascii_alphanumeric() || b"._-".contains(&it))
        };
        if !path.split('/').all(is_plain) {
            return Err(SettingsError::Location);
        }
        let (name, prefix) =
            path.split_once('/').map_or((path, String::new()), |(name, rest)| (name, format!("{rest}/")));
        // A value from a file that Windows has written may end with a carriage return.
        let first = |names: &[&str]| {
            names.iter().find_map(|name| Some(variable(name)?.trim().to_owned()).filter(|value| !value.is_empty()))
        };
        let Some((key, secret)) = first(&["AWS_ACCESS_KEY_ID"]).zip(first(&["AWS_SECRET_ACCESS_KEY"])) else {
            return Err(SettingsError::NoCredentials { location: location.to_owned() });
        };
        let credentials = match first(&["AWS_SESSION_TOKEN"]) {
            Some(token) => Credentials::new_with_token(key, secret, token),
            None => Credentials::new(key, secret),
        };
        let region = first(&["AWS_REGION", "AWS_DEFAULT_REGION"]).unwrap_or_else(|| "us-east-1".into());
        if !is_plain(&region) {
            return Err(SettingsError::Region { region });
        }
        let (endpoint, style) = match first(&["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"]) {
            Some(endpoint) => (endpoint, UrlStyle::Path),
            // The certificate of AWS does not cover a name with dots.
            None if name.contains('.') => (format!("https://s3.{region}.amazonaws.com"), UrlStyle::Path),
            None => (format!("https://s3.{region}.amazonaws.com"), UrlStyle::VirtualHost),
        };
        let url = endpoint.parse().ok().filter(|_| !endpoint.contains(['@', '?', '#']));
        let bucket = url.and_then(|url| Bucket::new(url, style, name.to_owned(), region).ok());
        let bucket = bucket.ok_or(SettingsError::Endpoint)?;
        Ok(S3Settings { bucket, prefix, credentials })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn address(location: &str, variables: &[(&str, &str)]) -> Result<String, String> {
        let all = [variables, &[("AWS_ACCESS_KEY_ID", "id"), ("AWS_SECRET_ACCESS_KEY", "secret")]].concat();
        let variable = |name: &str| all.iter().find(|it| it.0 == name).map(|it| it.1.to_owned());
        let settings = S3Settings::new(location, &variable).map_err(|error| error.to_string())?;
        Ok(format!("{}{}", settings.bucket.base_url(), settings.prefix))
    }

    #[test]
    fn the_address_follows_the_region_and_the_endpoint() {
        assert_eq!(address("s3://shop", &[]).unwrap(), "https://shop.s3.us-east-1.amazonaws.com/");
        let dotted = address("s3://shop.example/a/b/", &[("AWS_DEFAULT_REGION", "eu-west-1\r")]);
        assert_eq!(dotted.unwrap(), "https://s3.eu-west-1.amazonaws.com/shop.example/a/b/");
        let own = address("s3://shop/a", &[("AWS_ENDPOINT_URL", "http://127.0.0.1:9000"), ("AWS_REGION", "")]);
        assert_eq!(own.unwrap(), "http://127.0.0.1:9000/shop/a/");
    }

    #[test]
    fn invalid_settings_are_refused_without_their_secrets() {
        for location in ["s3://", "s3:/a", "s3://a//b", "s3://a/../b", "s3://id:hunter2@a", "https://a", "s3://a/b c"] {
            assert!(address(location, &[]).is_err_and(|why| !why.contains("hunter2")), "{location}");
        }
        for endpoint in ["s3.example", "ftp://s3.example", "https://id:hunter2@s3.example"] {
            let refused = address("s3://a", &[("AWS_ENDPOINT_URL", endpoint)]);
            assert!(refused.is_err_and(|why| !why.contains("hunter2")), "{endpoint}");
        }
        assert!(address("s3://a", &[("AWS_SECRET_ACCESS_KEY", " ")]).unwrap_err().contains("AWS_SECRET_ACCESS_KEY"));
    }
}
