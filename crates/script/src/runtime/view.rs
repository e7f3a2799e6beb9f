//! Runs one of a script's views.

use std::any::Any;
use std::sync::Arc;

use conflux_core::json_patch::patch_between;
use conflux_core::runtime::{Liveness, SharedJson, ViewValue};
use conflux_core::{RoomName, VIEW_BYTES_MAX, Viewer};
use rquickjs::{Ctx, Function, Value};

use crate::base::rules::{DEPTH_MAX, text_bytes_max};
use crate::draft::ValueRefusal;
use crate::draft::types::Drafts;
use crate::runtime::exports::{function, thrown, world};
use crate::runtime::reach::{Reached, Reaching};
use crate::tree::Tree;
use crate::tree::reads::ReadSet;

/// A value of at most this size is kept as text, which is faster to produce than a tree.
const TEXT_BYTES_MAX: usize = 1024;

/// The result of a view that ran to its end.
pub(crate) struct Viewed {
    /// The value, or an encoded rejection or failure.
    pub(crate) value: Result<ViewValue, String>,
    pub(crate) was_user_read: bool,
    /// The reads of a view that stays open.
    pub(crate) reads: Option<ReadSet>,
    /// Its reads by `read`, for each room.
    pub(crate) other_reads: Vec<(RoomName, ReadSet)>,
}

/// A view's value. Its keys and strings are UTF-8.
struct SharedTree {
    tree: Tree,
    bytes: usize,
}

impl SharedTree {
    fn of(value: &dyn SharedJson) -> Option<&SharedTree> {
        (value as &dyn Any).downcast_ref()
    }
}

impl SharedJson for SharedTree {
    fn bytes(&self) -> usize {
        self.bytes
    }

    fn json(&self) -> String {
        String::from_utf8(self.tree.to_json()).expect("the tree was measured, which checks its keys")
    }

    fn patch_from(&self, earlier: &dyn SharedJson) -> Option<Vec<u8>> {
        patch_between(&SharedTree::of(earlier)?.tree, &self.tree)
    }
}

/// Calls the script's `nth` view. `arguments` is a JSON array, or `None` if there are none.
pub(super) fn run<'js>(
    ctx: &Ctx<'js>,
    drafts: &Arc<Drafts>,
    reaching: &Reaching,
    nth: usize,
    state: &Tree,
    viewer: &Viewer<'_>,
    arguments: Option<&str>,
) -> rquickjs::Result<Viewed> {
    let world = world(ctx)?;
    let caller = viewer.peek();
    let room: Option<&str> = viewer.room().map(|room| &**room);
    let is_live = matches!(viewer.liveness(), Liveness::Live(_));
    let lent = if is_live { drafts.lend_recording(ctx, state) } else { drafts.lend(ctx, state) }?;
    // A stand-in has no state that the function could rely on.
    let has_state = !viewer.room_or_stand_in().is_some_and(RoomName::is_stand_in);
    let arguments = (nth, has_state.then(|| lent.clone()), room, arguments, caller.id(), caller.claims_json());
    let returned: rquickjs::Result<Value<'js>> = world.get::<_, Function>("runView")?.call(arguments);
    let threw = |error: rquickjs::Error| -> rquickjs::Result<String> {
        let error = thrown(ctx, error)?;
        function(ctx, "viewThrew")?.call((nth, error))
    };
    let value = match returned {
        Ok(value) => match convert(drafts, &value, viewer.liveness()) {
            Ok(value) => Ok(value),
            Err(ValueRefusal::Thrown) => Err(threw(rquickjs::Error::Exception)?),
            Err(ValueRefusal::TooLarge) => Err(function(ctx, "viewIsEndless")?.call((nth, VIEW_BYTES_MAX))?),
            Err(_) => Err(function(ctx, "viewReturned")?.call::<_, String>((nth, value))?),
        },
        Err(error) => Err(threw(error)?),
    };
    let reads = is_live.then(|| drafts.reads(&lent, state)).transpose()?;
    let Reached { rooms, reads: other_reads } = reaching.end(ctx, drafts)?;
    viewer.record_rooms(rooms);
    Ok(Viewed { value, was_user_read: world.get("wasUserRead")?, reads, other_reads })
}

/// Converts a view's result. A large one stays a tree, so that the parts of the state in it are not visited again.
fn convert(drafts: &Drafts, value: &Value<'_>, liveness: Liveness<'_>) -> Result<ViewValue, ValueRefusal> {
    let as_text = || drafts.lossy_json(value, text_bytes_max(VIEW_BYTES_MAX)).map(ViewValue::Text);
    let earlier = match liveness {
        Liveness::Once => return as_text(),
        Liveness::Live(Some(ViewValue::Text(text))) if text.len() <= TEXT_BYTES_MAX => return as_text(),
        Liveness::Live(Some(ViewValue::Shared(earlier))) => SharedTree::of(&**earlier).map(|it| (&it.tree, it.bytes)),
        Liveness::Live(_) => None,
    };
    let measured = match drafts.shared_tree(value, VIEW_BYTES_MAX) {
        Ok(tree) => tree.json_length(earlier, VIEW_BYTES_MAX, DEPTH_MAX).map(|bytes| SharedTree { tree, bytes }),
        Err(ValueRefusal::Thrown) => return Err(ValueRefusal::Thrown),
        Err(_) => None,
    };
    match measured {
        Some(value) if value.bytes <= TEXT_BYTES_MAX => Ok(ViewValue::Text(value.json())),
        Some(value) => Ok(ViewValue::Shared(Arc::new(value))),
        // The conversion to text repairs lone surrogates, and reports every other problem.
        None => as_text(),
    }
}
