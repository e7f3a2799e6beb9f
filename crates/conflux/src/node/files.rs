//! Carries requests for static files between the users' ports of a cluster. The ports define the requests' contents.

use std::sync::{Arc, Mutex, PoisonError};

use bytes::Bytes;
use futures_core::future::BoxFuture;
use tokio::sync::Semaphore;

use crate::base::process;
use crate::wire::Arrival;

/// The maximum number of requests that are answered at a time.
const SERVED_MAX: usize = 64;

/// Answers another node's request, or refuses it with `None`.
pub(crate) type FileSource = Arc<dyn Fn(Bytes) -> BoxFuture<'static, Option<Bytes>> + Send + Sync>;

/// Answers the other nodes' requests for static files.
pub(crate) struct FileRequests {
    source: Mutex<Option<FileSource>>,
    served: Arc<Semaphore>,
}

impl FileRequests {
    pub(super) fn new() -> FileRequests {
        FileRequests { source: Mutex::default(), served: Arc::new(Semaphore::new(SERVED_MAX)) }
    }

    pub(crate) fn offer(&self, source: FileSource) {
        *self.source.lock().unwrap_or_else(PoisonError::into_inner) = Some(source);
    }

    pub(super) fn answer(&self, arrival: Arrival) {
        let Some(reply) = arrival.reply else { return };
        let source = self.source.lock().unwrap_or_else(PoisonError::into_inner).clone();
        let Some((source, permit)) = source.zip(self.served.clone().try_acquire_owned().ok()) else {
            return reply.refuse("this node serves no files now");
        };
        process::spawn(async move {
            match source(arrival.body).await {
                Some(answer) => reply.send(answer),
                None => reply.refuse("this node has no such file"),
            }
            drop(permit);
        });
    }
}
