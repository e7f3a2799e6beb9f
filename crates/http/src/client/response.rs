//! Reads a node's response, and converts it into a value or an error.

use bytes::Bytes;
use serde::de::DeserializeOwned;
use ureq::Body;
use ureq::http::{Response, StatusCode};

use super::address::Address;
use super::error::{ClientError, Refusal};

/// The maximum response size in bytes, so that a server that is not a node cannot exhaust memory.
pub(super) const ANSWER_BYTES_MAX: u64 = 1 << 30;
/// The maximum size of an error response, in bytes.
pub(super) const ERROR_BYTES_MAX: u64 = 16 << 20;

/// A complete HTTP response.
pub(super) struct CompleteResponse {
    pub(super) status: StatusCode,
    pub(super) body: Bytes,
}

/// Why an attempt at one address got no response.
pub(super) enum Miss {
    /// The request was not sent.
    Unreachable(String),
    /// The request may have arrived.
    Lost(String),
}

/// Reads the whole response.
pub(super) fn answer_of(response: Result<Response<Body>, ureq::Error>) -> Result<CompleteResponse, Miss> {
    let response = response.map_err(miss)?;
    let (head, body) = response.into_parts();
    let bytes_max = if head.status == StatusCode::OK { ANSWER_BYTES_MAX } else { ERROR_BYTES_MAX };
    let body = body.into_with_config().limit(bytes_max).read_to_vec().map_err(|error| Miss::Lost(error.to_string()))?;
    Ok(CompleteResponse { status: head.status, body: body.into() })
}

pub(super) fn miss(error: ureq::Error) -> Miss {
    use std::io::ErrorKind as Kind;
    // Use the operating system's message, without the library's prefix.
    let text = match &error {
        ureq::Error::Io(error) => error.to_string(),
        ureq::Error::Timeout(_) => "it did not answer in time".into(),
        error => error.to_string(),
    };
    match error {
        ureq::Error::HostNotFound
        | ureq::Error::ConnectionFailed
        | ureq::Error::Timeout(ureq::Timeout::Resolve | ureq::Timeout::Connect) => Miss::Unreachable(text),
        ureq::Error::Io(error)
            if matches!(
                error.kind(),
                Kind::ConnectionRefused | Kind::HostUnreachable | Kind::NetworkUnreachable | Kind::AddrNotAvailable
            ) =>
        {
            Miss::Unreachable(text)
        }
        _ => Miss::Lost(text),
    }
}

pub(super) fn read_good<T: DeserializeOwned>(address: &Address, answer: &CompleteResponse) -> Result<T, ClientError> {
    if answer.status == StatusCode::OK {
        return parse(address, &answer.body);
    }
    Err(refusal(address, answer.status, &answer.body))
}

pub(super) fn read_file(address: &Address, answer: &CompleteResponse) -> Result<Bytes, ClientError> {
    match answer.status {
        StatusCode::OK => Ok(answer.body.clone()),
        status => Err(refusal(address, status, &answer.body)),
    }
}

pub(super) fn parse<T: DeserializeOwned>(address: &Address, body: &[u8]) -> Result<T, ClientError> {
    crate::protocol::json::read(body).map_err(|error| ClientError::BadAnswer {
        address: address.to_string(),
        problem: format!("unexpected response: {error}"),
    })
}

/// Converts an error response into a `ClientError`.
pub(super) fn refusal(address: &Address, status: StatusCode, body: &[u8]) -> ClientError {
    let address = address.to_string();
    let status = status.as_u16();
    match Refusal::parse(status, body) {
        Some(refusal) => ClientError::Refused { address, refusal: Box::new(refusal) },
        None => {
            let problem = format!("got status {status} with a body that is not a conflux error");
            ClientError::BadAnswer { address, problem }
        }
    }
}
