//! Loading a script into a heap.

use std::fmt::Write as _;
use std::iter::repeat_n;
use std::sync::Arc;

use conflux_core::RoomKind;
use conflux_core::lookups::UniqueRule;
use conflux_core::runtime::Reader;
use rquickjs::context::EvalOptions;
use rquickjs::loader::{ImportAttributes, Loader, Resolver};
use rquickjs::module::Declared;
use rquickjs::promise::PromiseState;
use rquickjs::{CatchResultExt, CaughtError, Ctx, Exception, Function, Module, Object, Value};

use crate::base::barrier::{self, Callback};
use crate::base::error::ScriptError;
use crate::base::error_hints::explain;
use crate::base::json::quoted;
use crate::base::options::Options;
use crate::base::source_location;
use crate::draft::ValueRefusal;
use crate::draft::types::Drafts;
use crate::runtime::exports::{self, Script, ScriptKind, function, name, over};
use crate::runtime::host::{self, HeapParts, HeapPurpose};
use crate::source::Sources;
use crate::tree::Tree;
use crate::world;
use crate::world::watchdog::{Hit, ResourceLimit};

/// Evaluates the entry file and reads its exports.
pub(crate) fn load_script(
    ctx: &Ctx<'_>,
    options: &Options,
    sources: &Arc<Sources>,
    parts: HeapParts<'_>,
    shown: &dyn Fn(&str) -> String,
    purpose: HeapPurpose,
) -> Result<Script, ScriptError> {
    let HeapParts { watch, drafts, reaching, .. } = parts;
    let threw = |error: CaughtError<'_>| load_error(&error, sources, watch.hit(), options, shown);
    make_world(ctx, sources, parts, purpose, options.action_length_max).catch(ctx).map_err(threw)?;
    let entry = sources.entry();
    let text = sources
        .read(entry)
        .map_err(|error| ScriptError::Unreadable { path: shown(entry).into(), message: error.to_string() })?;
    let (exports, is_commonjs) = match form(ctx, entry, &text) {
        Form::Module => (evaluate_module(ctx, sources, &text).catch(ctx).map_err(threw)?, false),
        Form::CommonJs => {
            let exports = function(ctx, "run").and_then(|run| run.call((entry,)));
            (Some(exports.catch(ctx).map_err(threw)?), true)
        }
    };
    let Some(exports) = exports else {
        let message = "it awaits at its top level; a container is loaded synchronously".into();
        return Err(ScriptError::Shape { file: shown(entry), message });
    };
    drafts.immer.configure(sources.have_immer_rules(), sources.have_mangled_immer());
    let adopted = adopt(ctx, drafts, sources, exports, is_commonjs).catch(ctx).map_err(threw)?;
    let mut script =
        adopted.map_err(|problem| ScriptError::Shape { file: shown(entry), message: explain(&problem.to_string()) })?;
    sources.set_has_rooms(script.has_rooms);
    sources.set_has_mutations(script.has_mutations);
    sources.set_has_guard(script.kinds.iter().any(|kind| kind.has_guard));
    if script.has_mutations {
        drafts.hide_schedule();
    }
    let places = script.kinds.iter_mut().flat_map(|kind| {
        let ScriptKind {
            places,
            view_places,
            hook_places,
            reducer_place,
            invariant_place,
            migrator_place,
            sampler_place,
            guard_place,
            ..
        } = kind;
        let others = [reducer_place, invariant_place, migrator_place, sampler_place, guard_place];
        places.iter_mut().chain(view_places).chain(hook_places).chain(others)
    });
    for place in places.chain([&mut script.sorter_place]).flatten() {
        if let Some(original) = sources.unbundled(place) {
            *place = original;
        }
    }
    reaching.set_script(&script);
    Ok(script)
}

/// The part of a script's exports that is invalid. The texts come from JavaScript, or from the parser of tables.
#[derive(Debug, thiserror::Error)]
enum ExportsError {
    /// The container as a whole.
    #[error("{0}")]
    Container(String),
    /// One of its kinds of rooms.
    #[error("the kind {name:?}: {problem}")]
    Kind { name: String, problem: String },
    /// A table of a container without rooms has `unique`.
    #[error(
        "the table {table:?} has \"unique\", which needs rooms: export `rooms`, or check the value in the mutation"
    )]
    UniqueWithoutRooms { table: String },
}

/// Validates a script's exports. Returns the script, or the problem.
fn adopt<'js>(
    ctx: &Ctx<'js>,
    drafts: &Arc<Drafts>,
    sources: &Sources,
    exports: Value<'js>,
    is_commonjs: bool,
) -> rquickjs::Result<Result<Script, ExportsError>> {
    let arguments = (
        exports,
        is_commonjs,
        sources.may_have_accessors(),
        sources.may_have_rooms(),
        sources.may_have_mutations(),
        sources.may_have_guard(),
    );
    let adopted: Object<'js> = function(ctx, "adopt")?.call(arguments)?;
    if let Some(problem) = adopted.get("problem")? {
        return Ok(Err(ExportsError::Container(problem)));
    }
    let mut kinds = Vec::new();
    let mut named_kinds = Vec::new();
    let mut tables = Vec::new();
    for described in adopted.get::<_, Vec<Object<'js>>>("kinds")? {
        let name: Option<String> = described.get("name")?;
        let kind = match (adopt_kind(ctx, drafts, &described, name.as_ref().map(|_| kinds.len()))?, &name) {
            (Ok(kind), _) => kind,
            (Err(problem), Some(name)) => return Ok(Err(ExportsError::Kind { name: name.clone(), problem })),
            (Err(problem), None) => return Ok(Err(ExportsError::Container(problem))),
        };
        tables.extend(kind.declared.tables.iter().map(|table| table.clone().of_kind(name.as_deref())));
        named_kinds
            .extend(name.map(|name| RoomKind::new(name, kind.version, kind.methods.clone(), kind.views.clone())));
        kinds.push(kind);
    }
    let version = adopted.get::<_, Option<u32>>("version")?.or(kinds.iter().map(|kind| kind.version).max());
    let has_rooms: bool = adopted.get("hasRooms")?;
    let unique_rules = UniqueRule::all_of(&tables);
    if !has_rooms && let Some(rule) = unique_rules.first() {
        return Ok(Err(ExportsError::UniqueWithoutRooms { table: rule.table.name.clone() }));
    }
    Ok(Ok(Script {
        has_rooms,
        has_mutations: kinds.iter().any(|kind| kind.is_mutation.contains(&true)),
        kinds,
        named_kinds,
        tables,
        unique_rules,
        version: version.unwrap_or(1),
        has_sorter: adopted.get::<_, Option<bool>>("hasSorter")? == Some(true),
        sorter_place: adopted.get("sorterPlace")?,
        has_invariant_of_all: adopted.get("hasInvariantOfAll")?,
        mistakes: exports::world(ctx)?.get("mistakes")?,
    }))
}

fn adopt_kind<'js>(
    ctx: &Ctx<'js>,
    drafts: &Arc<Drafts>,
    adopted: &Object<'js>,
    nth: Option<usize>,
) -> rquickjs::Result<Result<ScriptKind, String>> {
    let names: Vec<String> = adopted.get("viewNames")?;
    let views: usize = adopted.get("viewCount")?;
    let declared = match conflux_core::tables::Declared::parse(&adopted.get::<_, String>("declared")?) {
        Ok(declared) => declared,
        Err(problem) => return Ok(Err(problem)),
    };
    let readers = repeat_n(Reader::View, views)
        .chain(repeat_n(Reader::Signal, adopted.get("signalCount")?))
        .chain(repeat_n(Reader::Select, declared.selects.len()))
        .chain([Reader::Audience]);
    let kind = ScriptKind {
        nth,
        initial: Tree::Null,
        methods: adopted.get("names")?,
        places: adopted.get("places")?,
        lengths: adopted.get("lengths")?,
        is_mutation: adopted.get("isMutation")?,
        has_reducer: adopted.get("hasReducer")?,
        reducer_place: adopted.get("reducerPlace")?,
        version: adopted.get("version")?,
        ignored_version: adopted.get("ignoredVersion")?,
        invariant_place: adopted.get("invariantPlace")?,
        has_invariant: adopted.get("invariant")?,
        has_migrator: adopted.get("migrator")?,
        migrator_place: adopted.get("migratorPlace")?,
        has_hooks: adopted.get("hasHooks")?,
        hook_places: adopted.get("hookPlaces")?,
        sampler_place: adopted.get("samplerPlace")?,
        has_sampler: adopted.get("sampler")?,
        has_guard: adopted.get("hasGuard")?,
        guard_place: adopted.get("guardPlace")?,
        public_count: adopted.get("publicCount")?,
        views: names[..views].iter().chain(declared.selects.iter().map(|(name, _)| name)).cloned().collect(),
        declared,
        readers: readers.zip(names).collect(),
        view_lengths: adopted.get("viewLengths")?,
        view_places: adopted.get("viewPlaces")?,
        has_disguise: adopted.get("disguiser")?,
        revealing: adopted.get("revealing")?,
    };
    let initial: Value<'js> = adopted.get("initial")?;
    match drafts.tree(&initial) {
        Ok(tree) => {
            if !drafts.seal(&initial, &tree) {
                function(ctx, "seal")?.call::<_, ()>((initial,))?;
            }
            Ok(Ok(ScriptKind { initial: tree, ..kind }))
        }
        Err(ValueRefusal::Thrown) => Err(rquickjs::Error::Exception),
        Err(_) => function(ctx, "notInitial")?.call((initial,)).map(Err),
    }
}

fn make_world<'js>(
    ctx: &Ctx<'js>,
    sources: &Arc<Sources>,
    parts: HeapParts<'_>,
    purpose: HeapPurpose,
    length_max: usize,
) -> rquickjs::Result<()> {
    let mut named = EvalOptions::default();
    named.filename = Some(source_location::WORLD.into());
    let make: Function<'js> = ctx.eval_with_options(world::TEXT, named)?;
    let world: Object<'js> = make.call((host::object(ctx, sources, parts, purpose, length_max)?,))?;
    // This cannot fail: no user data exists yet, so none is borrowed.
    ctx.store_userdata(world).map_err(|_| rquickjs::Error::Unknown)?;
    Ok(())
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Form {
    Module,
    CommonJs,
}

/// Detects the module format as Node.js does: a file that may be an ES module and does not parse as CommonJS is an
/// ES module.
fn form(ctx: &Ctx<'_>, name: &str, text: &str) -> Form {
    if name.ends_with(".mjs") {
        return Form::Module;
    }
    if name.ends_with(".cjs") || !(text.contains("export") || text.contains("import")) {
        return Form::CommonJs;
    }
    match host::compile(ctx, name, text) {
        Ok(_) => Form::CommonJs,
        Err(_) => {
            drop(ctx.catch());
            Form::Module
        }
    }
}

/// Returns the module's exports, or `None` if it is waiting on a top-level `await`.
fn evaluate_module<'js>(ctx: &Ctx<'js>, sources: &Sources, text: &str) -> rquickjs::Result<Option<Value<'js>>> {
    let name = sources.entry();
    let declare = |text: &str| Module::declare(ctx.clone(), name, text);
    let (module, done) = sources.rewritten.hand_over(ctx, name, text, declare)?.eval()?;
    match done.state() {
        PromiseState::Pending => Ok(None),
        // Returns the rejection as an error.
        PromiseState::Rejected => done.finish::<Value<'js>>().map(Some),
        PromiseState::Resolved => Ok(Some(module.namespace()?.into_value())),
    }
}

/// Returns the error message for a script that exceeded a resource limit while loading, but caught the exception.
pub(crate) fn caught_limit_message(limit: ResourceLimit, options: &Options) -> String {
    format!("while it loaded, it {}", over(limit, options, options.load_time))
}

fn load_error(
    error: &CaughtError<'_>,
    sources: &Sources,
    hit: Option<Hit>,
    options: &Options,
    shown: &dyn Fn(&str) -> String,
) -> ScriptError {
    let at = match error {
        CaughtError::Exception(exception) => exception.stack().as_deref().and_then(source_location::of_stack),
        _ => None,
    };
    let at = shown(&at.unwrap_or_else(|| sources.entry().to_owned()));
    match hit.map(|hit| hit.limit) {
        Some(ResourceLimit::Time) => {
            conflux_core::overrun::note();
            let message = format!("it did not finish loading within {:?}: an endless loop?", options.load_time);
            return ScriptError::Limit { at, message };
        }
        Some(ResourceLimit::Memory) => {
            let message = format!("it needed more than {} MiB of memory to load", options.memory_bytes >> 20);
            return ScriptError::Limit { at, message };
        }
        // An uncaught stack overflow is described by the error itself.
        Some(ResourceLimit::Stack) | None => {}
    }
    let exception = match error {
        CaughtError::Exception(exception) => exception,
        CaughtError::Value(value) => {
            let message =
                format!("threw {} while it loaded, which is not an Error; throw an Error", shown_value(value));
            return ScriptError::Threw { at, message };
        }
        CaughtError::Error(error) => return ScriptError::Threw { at, message: error.to_string() },
    };
    let message = exception.message().unwrap_or_default();
    match message.as_str() {
        "interrupted" if hit.is_some() => {
            ScriptError::Limit { at, message: caught_limit_message(ResourceLimit::Stack, options) }
        }
        _ if message.starts_with("cannot import ") => ScriptError::Unsupported { at, message },
        _ if name(exception) == "SyntaxError" => {
            ScriptError::Syntax { at, message: format!("it does not parse: {message}") }
        }
        _ => ScriptError::Threw {
            at,
            message: explain(&format!("threw while it loaded: {}: {message}", name(exception))),
        },
    }
}

/// Describes a thrown value that is not an `Error`.
fn shown_value(value: &Value<'_>) -> String {
    if value.is_null() || value.is_undefined() {
        return value.type_name().to_owned();
    }
    let article = if value.type_name().starts_with(['a', 'e', 'i', 'o', 'u']) { "an" } else { "a" };
    match value.as_string().and_then(|text| text.to_string().ok()) {
        Some(text) if text.len() <= 200 => quoted(&text),
        _ => match value.as_number() {
            Some(number) => number.to_string(),
            None => format!("{article} {}", value.type_name()),
        },
    }
}

/// Resolves and loads module imports.
pub(crate) struct ModuleLoader(pub(crate) Arc<Sources>);

impl Resolver for ModuleLoader {
    fn resolve<'js>(
        &mut self,
        ctx: &Ctx<'js>,
        base: &str,
        name: &str,
        _: Option<ImportAttributes<'js>>,
    ) -> rquickjs::Result<String> {
        barrier::throwing(Callback::Resolve, || {
            self.0.resolve(base, name).map_err(|error| Exception::throw_message(ctx, &error.to_string()))
        })
    }
}

impl Loader for ModuleLoader {
    fn load<'js>(
        &mut self,
        ctx: &Ctx<'js>,
        name: &str,
        _: Option<ImportAttributes<'js>>,
    ) -> rquickjs::Result<Module<'js, Declared>> {
        barrier::throwing(Callback::Load, || self.declare(ctx, name))
    }
}

impl ModuleLoader {
    fn declare<'js>(&self, ctx: &Ctx<'js>, name: &str) -> rquickjs::Result<Module<'js, Declared>> {
        let text = host::read(ctx, &self.0, name)?;
        if name.ends_with(".json") {
            let created = Object::new(ctx.clone())?;
            created.set("value", host::json(ctx, &self.0, name)?)?;
            return module_of(ctx, name, &created);
        }
        if uses_commonjs(&text) && form(ctx, name, &text) == Form::CommonJs {
            return module_of(ctx, name, &function(ctx, "exported")?.call((name,))?);
        }
        self.0.rewritten.hand_over(ctx, name, &text, |text| Module::declare(ctx.clone(), name, text))
    }
}

/// Guesses whether a file without `import` and `export` is a CommonJS module rather than a plain script.
fn uses_commonjs(text: &str) -> bool {
    ["exports", "require"].iter().any(|word| text.contains(word))
}

/// Declares an ES module for existing values. It exports `made.value` as the default, and the properties of
/// `made.named` that are listed in `made.names`.
fn module_of<'js>(ctx: &Ctx<'js>, name: &str, created: &Object<'js>) -> rquickjs::Result<Module<'js, Declared>> {
    let mut text = "const { value, named } = import.meta; export default value;".to_owned();
    for (nth, name) in created.get::<_, Option<Vec<String>>>("names")?.unwrap_or_default().iter().enumerate() {
        // The bindings are numbered because a name may be a reserved word.
        write!(text, "const _{nth} = named.{name}; export {{ _{nth} as {name} }};")
            .expect("writing to memory cannot fail");
    }
    let module = Module::declare(ctx.clone(), name, text)?;
    let meta = module.meta()?;
    for part in ["value", "named"] {
        meta.set(part, created.get::<_, Value>(part)?)?;
    }
    Ok(module)
}
