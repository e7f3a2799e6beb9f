//! Incidents of containers that learn of a reducer's failure only after the node has applied the entry.

use conflux_core::Container;

use crate::api::node::Node;
use crate::stop::next_steps;

impl<C: Container> Node<C> {
    /// Writes an incident beside the node's data, if its disk supports that. Returns `why` with the file's name and the
    /// operator's next steps. The caller must then close the node.
    #[doc(hidden)]
    pub async fn record_failed_entry(&self, why: &str) -> String {
        let core = self.core();
        let has_directory = core.node.keeper.journal().incidents().is_some();
        let file = if has_directory { core.leave_incident(why).await.ok() } else { None };
        format!("{why}{}", next_steps(file.as_deref(), true))
    }
}
