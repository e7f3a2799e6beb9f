//! Applies the JSON patches that pages receive.

use serde_json::Value;

/// Applies the operations `add`, `remove` and `replace` of RFC 6902. Returns `None` if one does not fit the value.
pub(crate) fn apply(value: &mut Value, patch: &Value) -> Option<()> {
    for operation in patch.as_array()? {
        let op = operation["op"].as_str()?;
        let path = operation["path"].as_str()?;
        let new = || operation.get("value").cloned();
        if op == "replace" {
            *value.pointer_mut(path)? = new()?;
            continue;
        }
        let (parent, name) = path.rsplit_once('/')?;
        let name = name.replace("~1", "/").replace("~0", "~");
        let at = name.parse::<usize>().ok();
        match (op, value.pointer_mut(parent)?) {
            ("add", Value::Object(fields)) => drop(fields.insert(name, new()?)),
            ("remove", Value::Object(fields)) => drop(fields.remove(&name)?),
            ("add", Value::Array(items)) if at? <= items.len() => items.insert(at?, new()?),
            ("remove", Value::Array(items)) if at? < items.len() => drop(items.remove(at?)),
            _ => return None,
        }
    }
    Some(())
}
