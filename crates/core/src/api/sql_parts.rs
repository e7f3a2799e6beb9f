//! Expands the parts of a select's SQL into one statement for each combination of its optional filters and sorts.

use std::collections::BTreeSet;

use serde_json::Value;

/// A node compiles every statement when the code loads.
const STATEMENTS_MAX: usize = 64;

/// The node binds these parameters.
const RESERVED: [&str; 2] = ["caller", "room"];

/// The starts and the ends of the strings, quoted names and comments of SQL.
const ENCLOSURES: [(&str, &str); 6] = [("'", "'"), ("\"", "\""), ("`", "`"), ("[", "]"), ("--", "\n"), ("/*", "*/")];

/// A piece of a select's SQL. See [`Select::from_parts`](crate::Select::from_parts).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum SqlPart<'a> {
    /// A text that every statement has.
    Always(&'a str),
    /// A parameter, and a text that is left out if that parameter is `null` or missing.
    Optional(&'a str, &'a str),
    /// A parameter, and the text for each of its values. Any other value fails the select.
    Choice(&'a str, Vec<(&'a str, &'a str)>),
}

impl<'a> SqlPart<'a> {
    fn parameters(&self) -> Vec<&'a str> {
        match self {
            SqlPart::Always(text) | SqlPart::Optional(_, text) => parameters_in(text),
            SqlPart::Choice(_, texts) => texts.iter().flat_map(|(_, text)| parameters_in(text)).collect(),
        }
    }
}

/// Returns the names of the parameters in a piece of SQL.
fn parameters_in(sql: &str) -> Vec<&str> {
    let is_in_name = |letter: char| letter.is_ascii_alphanumeric() || !letter.is_ascii() || "_$".contains(letter);
    let mut names = Vec::new();
    let mut rest = sql;
    while let Some(first) = rest.chars().next() {
        if let Some((start, end)) = ENCLOSURES.into_iter().find(|(start, _)| rest.starts_with(start)) {
            rest = rest[start.len()..].split_once(end).map_or("", |(_, after)| after);
            continue;
        }
        rest = &rest[first.len_utf8()..];
        if first == ':' {
            names.extend(rest.split(|letter| !is_in_name(letter)).next().filter(|name| !name.is_empty()));
        }
    }
    names
}

/// Fails if the name of an optional part looks like a misspelling of its parameter. The part would always be left out.
fn check_name(name: &str, parts: &[SqlPart<'_>]) -> Result<(), SqlPartsError> {
    let mut own = BTreeSet::new();
    let mut others = BTreeSet::from(RESERVED);
    for part in parts {
        let is_own = matches!(part, SqlPart::Optional(parameter, _) if *parameter == name);
        let names = if is_own { &mut own } else { &mut others };
        names.extend(part.parameters());
    }
    match own.difference(&others).next() {
        Some(used) if !own.contains(name) => {
            Err(SqlPartsError::Misnamed { part: name.to_owned(), parameter: (*used).to_owned() })
        }
        _ => Ok(()),
    }
}

/// A mistake in the parts of a select.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum SqlPartsError {
    /// The list is empty.
    #[error("its SQL has no parts")]
    Empty,
    /// A part depends on `caller` or `room`. The select's function never returns those, so the part would always be left out.
    #[error("a part cannot depend on `{0}`, which the node binds: write that part as a plain string")]
    Reserved(String),
    /// A choice has no values.
    #[error("the part `{0}` has no text to choose: add one for each value of the parameter")]
    NoChoice(String),
    /// Two parts depend on the same parameter in different ways.
    #[error("the parts named `{0}` differ: make all of them optional texts, or give all of them the same choices")]
    Mismatch(String),
    /// An optional part does not use its own parameter, but one that no other part uses.
    #[error("the optional part `{part}` uses `:{parameter}` but never `:{part}`: name the part after its parameter")]
    Misnamed {
        /// The name of the part.
        part: String,
        /// The parameter that only this part uses.
        parameter: String,
    },
    /// The parts have too many combinations.
    #[error(
        "its parts give {0} statements, and at most {STATEMENTS_MAX} are allowed: divide the select, or write a filter that \
         needs no index as `(:name is null or ...)`"
    )]
    TooMany(usize),
}

/// A parameter has a value for which its part has no text.
#[derive(Debug, thiserror::Error)]
#[error("`params` returned {given} as `{parameter}`; the choices are {}", .choices.join(", "))]
pub struct UnknownChoice {
    parameter: String,
    given: Value,
    choices: Vec<String>,
}

/// A parameter on which parts depend.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Switch {
    parameter: String,
    /// The sorted values that choose a text. Without them, the position is 1 if the parameter has a value, and otherwise 0.
    choices: Option<Vec<String>>,
}

impl Switch {
    fn of(part: &SqlPart<'_>) -> Option<Switch> {
        match part {
            SqlPart::Always(_) => None,
            SqlPart::Optional(parameter, _) => Some(Switch { parameter: (*parameter).to_owned(), choices: None }),
            SqlPart::Choice(parameter, texts) => {
                let mut choices = Vec::from_iter(texts.iter().map(|(choice, _)| (*choice).to_owned()));
                choices.sort();
                choices.dedup();
                Some(Switch { parameter: (*parameter).to_owned(), choices: Some(choices) })
            }
        }
    }

    fn positions(&self) -> usize {
        self.choices.as_ref().map_or(2, Vec::len)
    }

    fn position_for(&self, given: &Value) -> Result<usize, UnknownChoice> {
        let Some(choices) = &self.choices else { return Ok(usize::from(!given.is_null())) };
        // The keys of an object in JavaScript are strings, even if the author has written `true` or `7`.
        let key = match given {
            Value::String(text) => Some(text.clone()),
            Value::Bool(_) | Value::Number(_) => Some(given.to_string()),
            _ => None,
        };
        let position = key.and_then(|key| choices.binary_search(&key).ok());
        position.ok_or_else(|| UnknownChoice {
            parameter: self.parameter.clone(),
            given: given.clone(),
            choices: choices.clone(),
        })
    }
}

/// The parameters that choose among the statements of a select with parts. Their positions are the digits of a statement's
/// number, and the first parameter is the lowest digit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Switches(Vec<Switch>);

impl Switches {
    pub(crate) fn of(parts: &[SqlPart<'_>]) -> Result<Switches, SqlPartsError> {
        if parts.is_empty() {
            return Err(SqlPartsError::Empty);
        }
        let mut switches = Switches(Vec::new());
        for switch in parts.iter().filter_map(Switch::of) {
            if RESERVED.contains(&switch.parameter.as_str()) {
                return Err(SqlPartsError::Reserved(switch.parameter));
            }
            if switch.positions() == 0 {
                return Err(SqlPartsError::NoChoice(switch.parameter));
            }
            if switches.0.contains(&switch) {
                continue;
            }
            if switches.0.iter().any(|known| known.parameter == switch.parameter) {
                return Err(SqlPartsError::Mismatch(switch.parameter));
            }
            switches.0.push(switch);
        }
        let count = switches.combinations();
        if count > STATEMENTS_MAX {
            return Err(SqlPartsError::TooMany(count));
        }
        for switch in &switches.0 {
            check_name(&switch.parameter, parts)?;
        }
        Ok(switches)
    }

    fn combinations(&self) -> usize {
        self.0.iter().map(Switch::positions).fold(1, usize::saturating_mul)
    }

    /// Returns the name and the SQL of each statement, in the order of their numbers.
    pub(crate) fn statements(&self, parts: &[SqlPart<'_>]) -> Vec<(String, String)> {
        (0..self.combinations()).map(|number| self.statement(parts, number)).collect()
    }

    fn statement(&self, parts: &[SqlPart<'_>], mut number: usize) -> (String, String) {
        // Each parameter that has a value, with its choice.
        let mut given: Vec<(&str, Option<&str>)> = Vec::new();
        for switch in &self.0 {
            let position = number % switch.positions();
            number /= switch.positions();
            match &switch.choices {
                Some(choices) => given.push((switch.parameter.as_str(), Some(choices[position].as_str()))),
                None if position == 1 => given.push((switch.parameter.as_str(), None)),
                None => {}
            }
        }
        let mut lines: Vec<&str> = Vec::new();
        for part in parts {
            lines.extend(match part {
                SqlPart::Always(text) => Some(*text),
                SqlPart::Optional(parameter, text) => given.contains(&(*parameter, None)).then_some(*text),
                SqlPart::Choice(parameter, texts) => {
                    texts.iter().find(|(choice, _)| given.contains(&(*parameter, Some(*choice)))).map(|(_, text)| *text)
                }
            });
        }
        let labels = given.iter().map(|(parameter, choice)| match choice {
            Some(choice) => format!("{parameter}={choice}"),
            None => (*parameter).to_owned(),
        });
        // Each part has its own line, so that a comment at its end does not hide the next part.
        (Vec::from_iter(labels).join(", "), lines.join("\n"))
    }

    /// Returns the number of the statement for the result of the select's function.
    ///
    /// # Errors
    /// Fails if a parameter has a value for which its part has no text.
    pub fn choose(&self, params: &Value) -> Result<usize, UnknownChoice> {
        let mut number = 0;
        for switch in self.0.iter().rev() {
            number = number * switch.positions() + switch.position_for(&params[switch.parameter.as_str()])?;
        }
        Ok(number)
    }
}

/// Reads a part as JavaScript declares it. Returns `None` if the value has another form.
pub(crate) fn parse_part(part: &Value) -> Option<SqlPart<'_>> {
    if let Value::String(text) = part {
        return Some(SqlPart::Always(text));
    }
    let (parameter, texts) = part.as_object().filter(|entries| entries.len() == 1)?.iter().next()?;
    if let Value::String(text) = texts {
        return Some(SqlPart::Optional(parameter, text));
    }
    let texts = texts.as_object()?.iter().map(|(choice, text)| Some((choice.as_str(), text.as_str()?)));
    Some(SqlPart::Choice(parameter, texts.collect::<Option<_>>()?))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn chosen(parts: &[SqlPart<'_>], params: &Value) -> Result<(String, String), String> {
        let switches = Switches::of(parts).unwrap();
        let number = switches.choose(params).map_err(|error| error.to_string())?;
        Ok(switches.statements(parts).swap_remove(number))
    }

    #[test]
    fn parts_of_one_parameter_change_together() {
        let parts = [
            SqlPart::Optional("tag", "join"),
            SqlPart::Choice("sort", vec![("up", "above"), ("down", "below")]),
            SqlPart::Always("where"),
            SqlPart::Optional("tag", "tagged"),
            SqlPart::Choice("sort", vec![("down", "desc"), ("up", "asc")]),
        ];
        assert_eq!(Switches::of(&parts).unwrap().combinations(), 4);
        let (name, sql) = chosen(&parts, &json!({"tag": false, "sort": "up"})).unwrap();
        assert_eq!((name.as_str(), sql.as_str()), ("tag, sort=up", "join\nabove\nwhere\ntagged\nasc"));
        let (name, sql) = chosen(&parts, &json!({"tag": null, "sort": "down"})).unwrap();
        assert_eq!((name.as_str(), sql.as_str()), ("sort=down", "below\nwhere\ndesc"));
    }

    #[test]
    fn a_misspelled_optional_part_is_refused() {
        let check = |text| Switches::of(&[SqlPart::Always("where a = :a -- :owner"), SqlPart::Optional("ownr", text)]);
        for text in ["and room = :owner", "and b = ':ownr' /* :ownr */ and room = :owner"] {
            let error = check(text).unwrap_err().to_string();
            assert!(error.contains("`ownr` uses `:owner`"), "{error}");
        }
        for text in ["and b", "and b = :a", "and b = :caller", "and b in (:ownr, :c)", "and é > '12:30'", ": '"] {
            assert!(check(text).is_ok(), "{text}");
        }
        assert!(Switches::of(&[SqlPart::Optional("tag", "join t(:tag)"), SqlPart::Optional("tag", "on :b")]).is_ok());
    }

    #[test]
    fn a_choice_accepts_only_its_values() {
        let parts = [SqlPart::Choice("by", vec![("true", "a"), ("7", "b"), ("null", "c")])];
        assert_eq!(chosen(&parts, &json!({"by": true})).unwrap().1, "a");
        assert_eq!(chosen(&parts, &json!({"by": 7})).unwrap().1, "b");
        for params in [json!({}), json!({"by": null}), json!({"by": "a"}), json!({"by": ["7"]})] {
            let error = chosen(&parts, &params).unwrap_err();
            assert!(error.ends_with("as `by`; the choices are 7, null, true"), "{error}");
        }
    }

    #[test]
    fn the_limit_counts_combinations_without_overflow() {
        let names = Vec::from_iter((0..100).map(|nth| format!("p{nth}")));
        let parts = Vec::from_iter(names.iter().map(|name| SqlPart::Optional(name, "text")));
        assert_eq!(Switches::of(&parts[..6]).unwrap().statements(&parts[..6]).len(), STATEMENTS_MAX);
        assert_eq!(Switches::of(&parts[..7]), Err(SqlPartsError::TooMany(128)));
        assert_eq!(Switches::of(&parts), Err(SqlPartsError::TooMany(usize::MAX)));
    }
}
