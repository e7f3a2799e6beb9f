//! Validates call arguments, rejecting values that JavaScript would silently change.

use conflux_core::CallError;
use serde_json::{Number, Value};

use crate::base::json::{DEPTH_MAX, WHOLE_MAX, advice};

/// The range of magnitudes in which a float may originally have been an integer literal. A [`Value`] stores integers
/// this large as floats, and JavaScript prints them without an exponent.
const WRITTEN_IN_DIGITS: std::ops::Range<f64> = 18_446_744_073_709_551_616.0..1e21;

/// Rejects arguments that would not reach the method unchanged.
pub(crate) fn check(name: &str, arguments: &[Value]) -> Result<(), CallError> {
    let mut faults = arguments.iter().enumerate().filter_map(|(nth, argument)| Some((nth, fault_in(argument, 0)?)));
    let Some((nth, ArgumentFault { what, path })) = faults.next() else { return Ok(()) };
    let path: String = path.into_iter().rev().collect();
    let at = if path.is_empty() { path } else { format!(" at {path}") };
    let message = match what {
        What::Long(number) => format!("argument {} has the number {number}{at}: {}", nth + 1, advice()),
        What::Deep => {
            format!("argument {} nests more than {DEPTH_MAX} levels deep, the most that a script takes", nth + 1)
        }
    };
    Err(CallError::Arguments { name: name.into(), message })
}

/// A problem inside an argument, and its path with the innermost step first.
struct ArgumentFault {
    what: What,
    path: Vec<String>,
}

enum What {
    /// An integer that JavaScript cannot distinguish from its neighbours.
    Long(String),
    /// The value nests deeper than other nodes can parse.
    Deep,
}

fn fault_in(value: &Value, depth: usize) -> Option<ArgumentFault> {
    let of = |what| Some(ArgumentFault { what, path: Vec::new() });
    let inside = |step: String, mut fault: ArgumentFault| {
        // The path to a value that is too deep would be too long to help.
        if !matches!(fault.what, What::Deep) {
            fault.path.push(step);
        }
        fault
    };
    match value {
        Value::Array(_) | Value::Object(_) if depth == DEPTH_MAX => of(What::Deep),
        Value::Array(items) => {
            let mut items = items.iter().enumerate();
            items.find_map(|(nth, item)| Some(inside(format!("[{nth}]"), fault_in(item, depth + 1)?)))
        }
        Value::Object(entries) => {
            let mut entries = entries.iter();
            entries.find_map(|(name, item)| Some(inside(format!("[{name:?}]"), fault_in(item, depth + 1)?)))
        }
        Value::Number(number) if is_long(number) => of(What::Long(number.to_string())),
        Value::Number(_) | Value::Null | Value::Bool(_) | Value::String(_) => None,
    }
}

/// Reduces the integers in a randomly generated value to JavaScript's safe range, so that it is accepted as an
/// argument.
pub(crate) fn shorten(value: &mut Value) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(shorten),
        Value::Object(entries) => entries.values_mut().for_each(shorten),
        Value::Number(number) if is_long(number) => {
            let digits = number.as_u64().or_else(|| number.as_i64().map(i64::unsigned_abs)).unwrap_or_default();
            *value = (digits & WHOLE_MAX).into();
        }
        _ => {}
    }
}

/// Returns whether `number` is an integer that JavaScript would change.
fn is_long(number: &Number) -> bool {
    let whole = number.as_u64().or_else(|| number.as_i64().map(i64::unsigned_abs));
    match (whole, number.as_f64()) {
        (Some(whole), _) => whole > WHOLE_MAX,
        (None, Some(float)) => WRITTEN_IN_DIGITS.contains(&float.abs()),
        (None, None) => false,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn check_text(argument: &str) -> Result<(), String> {
        let arguments: Value = serde_json::from_str(&format!("[0,{argument}]")).unwrap();
        check("add", arguments.as_array().unwrap()).map_err(|error| error.to_string())
    }

    #[test]
    fn numbers_that_would_change_are_refused() {
        for good in ["9007199254740991", "-9007199254740991", "\"9007199254740993\"", "1e300", "0.1", "1.5e17", "-0.0"]
        {
            assert_eq!(check_text(good), Ok(()), "{good}");
        }
        assert_eq!(
            check_text("9007199254740993").unwrap_err(),
            "add: argument 2 has the number 9007199254740993: JavaScript changes whole numbers beyond 9007199254740991, so write it \
             in quotes"
        );
        for bad in ["-9007199254740993", "1097452337651531801", "18446744073709551615", "89014103211118510720"] {
            assert!(check_text(bad).unwrap_err().contains("write it in quotes"), "{bad}");
        }
        let deep = check_text(r#"{"order":{"lines":[1,{"id":1097452337651531801}]}}"#).unwrap_err();
        assert!(deep.contains(r#"1097452337651531801 at ["order"]["lines"][1]["id"]: "#), "{deep}");
    }

    #[test]
    fn sampled_numbers_are_brought_into_the_safe_range() {
        let mut generated = json!([u64::MAX, { "n": i64::MIN }, [1e20], 7, "x"]);
        shorten(&mut generated);
        assert_eq!(generated, json!([WHOLE_MAX, { "n": 0 }, [0], 7, "x"]));
    }

    #[test]
    fn argument_depth_is_limited_on_input() {
        let nested = |levels| (0..levels).fold(json!(1), |inner, _| json!([inner]));
        assert!(check("add", &[nested(DEPTH_MAX)]).is_ok());
        let error = check("add", &[nested(DEPTH_MAX + 1)]).unwrap_err().to_string();
        assert_eq!(error, "add: argument 1 nests more than 500 levels deep, the most that a script takes");
    }
}
