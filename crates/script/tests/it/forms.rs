//! Tests of script formats: ES modules, compiler output, CommonJS, and files as different editors save them.

use std::fs;

use crate::common::{action, decide};
use conflux_core::Container;
use conflux_script::{Options, ScriptContainer};
use serde_json::json;

fn load(files: &[(&str, &str)]) -> Result<ScriptContainer, String> {
    ScriptContainer::from_sources(files[0].0, files.iter().copied(), Options::default())
        .map_err(|error| error.to_string())
}

/// The same module, compiled to CommonJS by different compilers. Its method takes a context and one argument.
const COMPILED: [(&str, &str); 8] = [
    (
        "tsc",
        r#""use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.methods = exports.initialState = void 0;
exports.reduce = reduce;
exports.initialState = 0;
exports.methods = { increase(context, by = 1) { return by; } };
function reduce(count, by) { return count + by; }
//# sourceMappingURL=counter.js.map"#,
    ),
    (
        "tsc, with a default export",
        r#""use strict";
Object.defineProperty(exports, "__esModule", { value: true });
const reduce = (count, by) => count + by;
exports.default = { initialState: 0, methods: { increase(_ctx, by = 1) { return by; } }, reduce };"#,
    ),
    (
        "esbuild",
        r#"var __defProp = Object.defineProperty;
var __getOwnPropDesc = Object.getOwnPropertyDescriptor;
var __getOwnPropNames = Object.getOwnPropertyNames;
var __hasOwnProp = Object.prototype.hasOwnProperty;
var __export = (target, all) => {
  for (var name in all)
    __defProp(target, name, { get: all[name], enumerable: true });
};
var __copyProps = (to, from, except, desc) => {
  if (from && typeof from === "object" || typeof from === "function") {
    for (let key of __getOwnPropNames(from))
      if (!__hasOwnProp.call(to, key) && key !== except)
        __defProp(to, key, { get: () => from[key], enumerable: !(desc = __getOwnPropDesc(from, key)) || desc.enumerable });
  }
  return to;
};
var __toCommonJS = (mod) => __copyProps(__defProp({}, "__esModule", { value: true }), mod);
var counter_exports = {};
__export(counter_exports, { initialState: () => initialState, methods: () => methods, reduce: () => reduce });
module.exports = __toCommonJS(counter_exports);
const initialState = 0;
const methods = { increase(_ctx, by = 1) { return by; } };
function reduce(count, by) { return count + by; }"#,
    ),
    // Rollup omits the `__esModule` marker if there is no default export.
    (
        "rollup",
        r"'use strict';

const initialState = 0;
const methods = { increase({ reject }, by = 1) { if (by < 0) reject('down'); return by } };
function reduce(count, by) { return count + by }

exports.initialState = initialState;
exports.methods = methods;
exports.reduce = reduce;",
    ),
    (
        "rollup, with a default export",
        r"'use strict';

const reduce = (count, by) => count + by;
var counter = { initialState: 0, methods: { increase: (context, by = 1) => by }, reduce };

module.exports = counter;",
    ),
    (
        "tsc, for old engines",
        r#""use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.methods = exports.initialState = void 0;
exports.reduce = reduce;
exports.initialState = 0;
exports.methods = {
    increase: function (_a, by) {
        var state = _a.state, time = _a.time;
        if (by === void 0) { by = 1; }
        return state + by;
    }
};
function reduce(count, by) { return count + by; }"#,
    ),
    (
        "tsc, with a short name",
        r#""use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.initialState = 0;
exports.methods = { increase(c, by) { if (by < 0) c.reject('down'); return by; } };
exports.reduce = (count, by) => count + by;"#,
    ),
    (
        "babel",
        r#""use strict";

Object.defineProperty(exports, "__esModule", {
  value: true
});
exports.methods = exports.initialState = exports.default = void 0;
exports.reduce = reduce;
const initialState = exports.initialState = 0;
const methods = exports.methods = { increase(_ctx, by = 1) { return by; } };
function reduce(count, by) {
  return count + by;
}
var _default = exports.default = reduce;"#,
    ),
];

#[test]
fn a_compiled_module_gets_its_context() {
    for (compiler, text) in COMPILED {
        for name in ["counter.js", "counter.cjs"] {
            let counter = load(&[(name, text)]).unwrap_or_else(|error| panic!("{compiler}: {error}"));
            let mut state = counter.initial();
            assert_eq!(action(decide(&counter, &mut state, "increase", &json!([5]))), "5", "{compiler}");
            assert_eq!(&*state.json().unwrap(), "5", "{compiler}");
        }
    }
}

/// Compiled from TypeScript, for example, such a script is marked as an ES module although it has the 2016 form.
#[test]
fn the_compiled_form_of_2016_gets_arguments_only() {
    for text in [
        "exports.methods = { add(word) { return String(word) } }\nexports.reduce = (words = [], word) => word ? [...words, word] : words",
        // This cannot be distinguished from a compiled ES module, and must keep running as it does.
        "exports.initialState = []\nexports.methods = { add(word) { return word } }\nexports.reduce = (words, word) => [...words, word]",
        "exports.initialState = []\nexports.methods = { add(order) { return order.state ?? order } }\nexports.reduce = (s, a) => [...s, a]",
        "exports.initialState = []\nexports.methods = { add(word) { return this.getProvisionalState().length ? null : word } }\n\
         exports.reduce = (words, word) => [...words, word]",
    ] {
        let text = format!("'use strict'\nObject.defineProperty(exports, '__esModule', {{ value: true }})\n{text}");
        let words = load(&[("words.js", &text)]).unwrap();
        assert_eq!(action(decide(&words, &mut words.initial(), "add", &json!(["foo"]))), "\"foo\"", "{text}");
    }
}

#[test]
fn commonjs_written_by_hand_gets_arguments_only() {
    for methods in [
        "add: function (word) { return word }",
        "add: word => word",
        "add: (word) => word",
        "add: ({ word, state }) => word",
        "add: ({ time }) => time",
        "add: word => (({ state }) => state)({ state: word })",
    ] {
        let text =
            format!("module.exports = {{ initialState: [], methods: {{ {methods} }}, reduce: (s, a) => [...s, a] }}");
        let words = load(&[("words.js", &text)]).unwrap();
        let argument = json!({ "word": "x", "time": "x", "state": 1 });
        let created = action(decide(&words, &mut words.initial(), "add", &json!([argument])));
        assert!(["\"x\"", r#"{"word":"x","time":"x","state":1}"#].contains(&created.as_str()), "{methods}: {created}");
    }
}

#[test]
fn imports_work_in_both_module_forms() {
    let main = "import { add } from './lib/math.js'\nimport limits from './limits.json'\n\
                export const initialState = 0\nexport const methods = { go: () => limits.step }\nexport const reduce = add";
    let module = [
        ("main.js", main),
        ("lib/math.js", "import { plus } from '../plus'\nexport const add = (a, b) => plus(a, b)"),
        ("plus.js", "export const plus = (a, b) => a + b"),
        ("limits.json", "{ \"step\": 3 }"),
        ("unused.js", "this is not JavaScript"),
    ];
    let main = "var add = require('./lib/add'), limits = require('./limits.json')\n\
                module.exports = { methods: { go: function () { return limits.step } }, \
                reduce: function (s, a) { switch (a.type) { default: return s == null ? 0 : add(s, a) } } }";
    let commonjs = [
        ("main.js", main),
        ("lib/add.js", "exports.unused = require('../main.js')\nmodule.exports = function (a, b) { return a + b }"),
        ("limits.json", "{ \"step\": 3 }"),
    ];
    for files in [&module[..], &commonjs] {
        let container = load(files).unwrap();
        let mut state = container.initial();
        decide(&container, &mut state, "go", &json!([]));
        assert_eq!(&*state.json().unwrap(), "3");
    }
}

#[test]
fn es_modules_import_commonjs() {
    let main = "import add, { step, class as kind } from './add.cjs'\nimport compiled, { twice } from './compiled'\nimport * as all from './add.cjs'\n\
                import './runs.js'\n\
                export const initialState = [step, kind, compiled(2), twice(2), Object.keys(all).length, globalThis.ran]\n\
                export const methods = { go: () => 1 }\nexport const reduce = (state, n) => [add(state[0], n)]";
    let files = [
        ("main.js", main),
        (
            "add.cjs",
            "const { step } = require('./step.json')\nmodule.exports = (a, b) => a + b\nmodule.exports.step = step\nmodule.exports.class = 'c'\nmodule.exports['not a name'] = 1",
        ),
        ("step.json", "{ \"step\": 3 }"),
        (
            "compiled.js",
            "'use strict'\nObject.defineProperty(exports, '__esModule', { value: true })\nexports.default = (n) => n + 1\nexports.twice = (n) => 2 * n",
        ),
        ("runs.js", "globalThis.ran = true"),
    ];
    let main = load(&files).unwrap();
    let mut state = main.initial();
    assert_eq!(&*state.json().unwrap(), r#"[3,"c",3,4,3,true]"#);
    decide(&main, &mut state, "go", &json!([]));
    assert_eq!(&*state.json().unwrap(), "[4]");

    let error = load(&[("main.js", "module.exports = require('./es.js')"), ("es.js", "export const methods = {}")])
        .err()
        .unwrap();
    assert!(error.starts_with("main.js:1: cannot import es.js by require: it is an ES module"), "{error}");
    let commented = "/* To change it,\nexport the sheet, and\nimport it here. */\nexports.reduce = (state = 0) => state\n\
                     exports.methods = { go: () => 1 }";
    load(&[("main.js", "module.exports = require('./table.js')"), ("table.js", commented)]).unwrap();
    let error =
        load(&[("main.js", "import x from './thrower.js'\nexport default x"), ("thrower.js", "\nexports.x = null.y")]);
    assert!(error.err().unwrap().starts_with("thrower.js:2: threw while it loaded: TypeError"));
}

#[test]
fn imported_json_matches_its_file() {
    let import = |json: &str| {
        let main = "import data from './data.json'\nexport const initialState = data\nexport const methods = { go: () => 1 }\n\
                    export const reduce = (state) => ({ ...state, n: 1 })";
        load(&[("main.js", main), ("data.json", json)])
    };
    let kept = import(r#"{"__proto__":{"a":1},"b":2}"#).unwrap();
    let mut state = kept.initial();
    assert_eq!(&*state.json().unwrap(), r#"{"__proto__":{"a":1},"b":2}"#);
    decide(&kept, &mut state, "go", &json!([]));
    assert_eq!(&*state.json().unwrap(), r#"{"__proto__":{"a":1},"b":2,"n":1}"#);

    // This only logs a warning, so that a script that already ran with such a file keeps running.
    assert!(import("{\"id\": 1097452337651531801}").is_ok());

    for (json, message) in [
        (
            "{\n  // Grenze\n  \"longest\": 80\n}",
            "main.js: cannot import data.json: it is not JSON: key must be a string at line 2 column 3; JSON has no comments",
        ),
        ("{\"a\": 1,}", "trailing comma at line 1 column 9"),
        ("", "it is not JSON: EOF while parsing a value"),
    ] {
        let error = import(json).err().unwrap();
        assert!(error.contains(message), "{error}");
        let required =
            load(&[("main.js", "module.exports = require('./data.json')"), ("data.json", json)]).err().unwrap();
        assert!(required.contains(message.trim_start_matches("main.js: ")), "{required}");
    }
}

#[test]
fn a_file_saved_by_another_editor_is_the_same_script() {
    let directory = std::env::temp_dir().join(format!("conflux-forms-{}", std::process::id()));
    fs::create_dir_all(&directory).unwrap();
    let text = "export const initialState = `a\nb`\nexport const methods = {\n  go: function () {\n    return `${methods.go}`\n  },\n}\n\
                export const reduce = (state, action) => action\n";
    let crlf = text.replace('\n', "\r\n");
    let utf16 = |text: &str, bytes: fn(u16) -> [u8; 2]| {
        format!("\u{feff}{text}").encode_utf16().flat_map(bytes).collect::<Vec<u8>>()
    };
    let mut seen = Vec::new();
    for (name, bytes) in [
        ("unix.js", text.as_bytes().to_vec()),
        ("windows.js", crlf.clone().into_bytes()),
        ("mac.mjs", text.replace('\n', "\r").into_bytes()),
        ("marked.js", format!("\u{feff}{crlf}").into_bytes()),
        ("utf16.js", utf16(&crlf, u16::to_le_bytes)),
        ("utf16be.js", utf16(text, u16::to_be_bytes)),
    ] {
        let path = directory.join(name);
        fs::write(&path, bytes).unwrap();
        let script = ScriptContainer::load(&path).unwrap();
        let mut state = script.initial();
        let initial = state.json().unwrap();
        seen.push((script.code(), initial, action(decide(&script, &mut state, "go", &json!([])))));
        assert_eq!(seen[0], seen[seen.len() - 1], "{name}");
    }
    fs::write(directory.join("latin1.js"), b"// caf\xe9\nexport const x = 1").unwrap();
    let error = ScriptContainer::load(directory.join("latin1.js")).err().unwrap().to_string();
    assert!(error.ends_with("latin1.js: not UTF-8 text at line 1, column 7; save it as UTF-8"), "{error}");
    fs::remove_dir_all(&directory).unwrap();
}

#[test]
fn each_function_reports_its_parameters_after_the_context() {
    let kinds = "
        import { checked } from './checked.js'
        const any = { '~standard': { validate: (value) => ({ value }) } }
        const account = {
          initialState: {},
          mutations: { transfer({ state }, from, to, more = { ...state }) {}, pay: checked([any], (call, cents) => {}) },
          internalMutations: { expire(call, { id }) {} },
          views: { balance: (viewer, currency) => 0 },
          signals: { cursor: (viewer, x) => x },
          audience: () => true,
        }
        const counter = { initialState: 0, methods: { add: (context, by) => by }, reduce: (count, by) => count + by }
        export const rooms = { account, counter }";
    let checked = include_str!("../../../../packages/conflux/browser/checked.js");
    let script = load(&[("app.js", kinds), ("checked.js", checked)]).unwrap();
    let expected = json!({
        "mutation account/transfer": ["from", "to", "more"],
        "mutation account/pay": ["cents"],
        "mutation account/expire": [null],
        "view account/balance": ["currency"],
        "signal account/cursor": ["x"],
        "method counter/add": ["by"],
    });
    assert_eq!(json!(script.parameters()), expected);

    let plain = "module.exports = { methods: { add: (by) => by }, reduce: (count = 0, by) => count + (by ?? 0) }";
    assert_eq!(json!(load(&[("app.js", plain)]).unwrap().parameters()), json!({ "method add": ["by"] }));
}

#[test]
fn a_checked_mutation_reports_its_json_schemas() {
    let kinds = "
        import { checked } from './checked.js'
        const validate = (value) => (value === undefined ? { issues: [] } : { value })
        const schemaOf = (jsonSchema) => ({ '~standard': { validate, ...jsonSchema } })
        const text = schemaOf({ jsonSchema: { input: () => ({ type: 'string' }) } })
        const date = schemaOf({ jsonSchema: { input() { throw new Error('no JSON has a date') } } })
        const mutations = { plain() {}, bare: checked([schemaOf({})], () => {}), book: checked([text, date], () => {}) }
        export const rooms = { hotel: { initialState: {}, mutations } }";
    let checked = include_str!("../../../../packages/conflux/browser/checked.js");
    let script = load(&[("app.js", kinds), ("checked.js", checked)]).unwrap();
    let book = json!([{ "schema": { "type": "string" }, "optional": false }, { "schema": {}, "optional": true }]);
    assert_eq!(json!(script.argument_schemas()), json!({ "hotel/book": book }));
}
