//! Numbered handles to states that live on the JavaScript thread.

use std::io::Write;
use std::sync::Arc;

use conflux::json_patch::PATCH_BYTES_MAX;
use conflux::{CallError, Digest, Payload, PayloadError};
use serde_json::Value;

use crate::job_queue::Queue;

/// A handle that keeps a state alive in JavaScript. States are immutable, so clones share the same one.
#[derive(Clone)]
pub(crate) struct JsState(Arc<StateHandle>);

struct StateHandle {
    queue: Arc<Queue>,
    number: u64,
}

impl Drop for StateHandle {
    fn drop(&mut self) {
        self.queue.release(self.number);
    }
}

impl JsState {
    /// Allocates a handle for the state that a job is about to produce.
    pub(crate) fn to_come(queue: &Arc<Queue>) -> JsState {
        JsState(Arc::new(StateHandle { queue: queue.clone(), number: queue.next_state() }))
    }

    pub(crate) fn number(&self) -> u64 {
        self.0.number
    }

    /// Returns the state's JSON text. With `is_shown`, a state of an earlier code version is converted to the current
    /// version's form, which readers see.
    fn text(&self, is_shown: bool) -> Result<String, PayloadError> {
        let StateHandle { queue, number } = &*self.0;
        let said = queue.ask(|jobs, ticket| jobs.push_str(&format!("[\"write\",{ticket},{number},{is_shown}]")));
        let said = said.map_err(|_| PayloadError::new("the JavaScript thread has ended"))?;
        // An empty answer means that the state does not exist because its reducer failed.
        if said.is_empty() { Err(PayloadError::new("the reducer failed here")) } else { Ok(said) }
    }
}

/// A state is encoded as its JSON text.
impl Payload for JsState {
    fn encode(&self, bytes: &mut Vec<u8>) -> Result<(), PayloadError> {
        bytes.extend_from_slice(self.text(false)?.as_bytes());
        Ok(())
    }

    fn write(&self, output: &mut dyn Write) -> Result<Digest, PayloadError> {
        let text = self.text(false)?;
        output.write_all(text.as_bytes()).map_err(PayloadError::new)?;
        Ok(Digest::of_bytes(text.as_bytes()))
    }

    fn decode(_: &[u8]) -> Result<Self, PayloadError> {
        Err(PayloadError::new("a state is read by its container: call Container::restore"))
    }

    fn to_json(&self) -> Result<Value, PayloadError> {
        serde_json::from_str(&self.text(true)?).map_err(PayloadError::new)
    }

    fn write_json(&self, text: &mut Vec<u8>) -> Result<(), PayloadError> {
        text.extend_from_slice(self.text(true)?.as_bytes());
        Ok(())
    }

    fn digest(&self) -> Result<Digest, PayloadError> {
        Ok(Digest::of_bytes(self.text(false)?.as_bytes()))
    }

    fn shares_parts() -> bool {
        true
    }

    fn patch_from(&self, earlier: &JsState) -> Option<Vec<u8>> {
        let (from, to) = (earlier.number(), self.number());
        let patch = self.0.queue.ask(|jobs, ticket| jobs.push_str(&format!("[\"patch\",{ticket},{from},{to}]")));
        patch.ok().filter(|patch| (1..=PATCH_BYTES_MAX).contains(&patch.len())).map(String::into_bytes)
    }

    fn from_call(name: &str, _: Vec<Value>) -> Result<Self, CallError> {
        Err(CallError::Arguments { name: name.into(), message: "a state is made by reducing, not by a call".into() })
    }
}
