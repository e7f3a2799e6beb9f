//! Makes a read current, unless its request asks for the node's own copy.

use conflux::JsonNode;

use crate::context::query::flag;
use crate::protocol::response::Refused;

/// Waits until `node` has every call that has ended at any node. `linearizable` is the request's parameter of that
/// name, and only `false` skips the wait.
pub(crate) async fn catch_up(node: &dyn JsonNode, linearizable: Option<String>) -> Result<(), Refused> {
    if linearizable.is_none() || flag("linearizable", linearizable)? {
        node.linearizable_index().await?;
    }
    Ok(())
}
