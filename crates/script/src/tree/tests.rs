//! Compares trees with a naive reference implementation.

use conflux_core::Random;

use super::keys::array_index;
use super::{Name, Tree, json};

fn read(text: &str) -> Tree {
    json::read(text).unwrap()
}

fn shown(tree: &Tree) -> String {
    String::from_utf8(tree.to_json()).unwrap()
}

#[test]
fn a_value_takes_two_words() {
    assert_eq!(size_of::<Tree>(), 16);
}

#[test]
fn text_comes_out_as_it_went_in() {
    for text in [
        "null",
        "[true,false,0,-1,1.5,1e+21,1e-7,123456789012345680000]",
        r#"{"a":{},"b":[],"":"\u0000\b\t\n\f\r\u001f\"\\/é😀"}"#,
        r#"["fourteen bytes","fifteen bytes..","x"]"#,
        &format!("[{}0]", "0,".repeat(10_000)),
    ] {
        assert_eq!(shown(&read(text)), text);
        let mut written = Vec::new();
        read(text).write_json(&mut written).unwrap();
        assert_eq!(written, text.as_bytes());
    }
    assert_eq!(shown(&read("[-0, 1.0, 9007199254740993, 2e0]")), "[0,1,9007199254740992,2]");
    assert!(
        json::read(&"[".repeat(100_000)).err().unwrap().to_string().starts_with("it nests more than 500 levels deep")
    );
}

#[test]
fn the_last_of_two_with_one_name_counts() {
    assert_eq!(shown(&read(r#"{"a":1,"b":2,"a":3}"#)), r#"{"a":3,"b":2}"#);
    let many: String = (0..100).map(|nth| format!(r#""k{}":{nth},"#, nth % 60)).collect();
    let expected: Vec<_> =
        (0..60).map(|nth| format!(r#""k{nth}":{}"#, if nth < 40 { nth + 60 } else { nth })).collect();
    assert_eq!(shown(&read(&format!("{{{}}}", many.trim_end_matches(',')))), format!("{{{}}}", expected.join(",")));
}

#[test]
fn an_emptied_large_object_takes_a_new_key() {
    let names: Vec<_> = (0..17).map(|nth| format!("k{nth}")).collect();
    let mut tree = read("{}");
    names.iter().for_each(|name| tree.put(Name::new(name.as_bytes()), Tree::Null));
    names.iter().for_each(|name| tree.remove(Name::new(name.as_bytes())));
    tree.put(Name::new(b"next"), Tree::Bool(true));
    assert_eq!(shown(&tree), r#"{"next":true}"#);
}

/// A list of properties in JavaScript's order.
#[derive(Clone, Default)]
struct Plain(Vec<(String, u32)>);

impl Plain {
    fn put(&mut self, name: &str, value: u32) {
        match self.0.iter_mut().find(|(known, _)| known == name) {
            Some((_, old)) => *old = value,
            None => self.0.push((name.into(), value)),
        }
    }

    fn shown(&self) -> String {
        let mut all = self.0.clone();
        all.sort_by_key(|(name, _)| array_index(name.as_bytes()).map_or(u64::MAX, u64::from));
        let all: Vec<_> = all.iter().map(|(name, value)| format!("{name:?}:{value}")).collect();
        format!("{{{}}}", all.join(","))
    }
}

#[test]
fn objects_do_as_plain_ones_whatever_is_done_to_them() {
    for seed in 0..60 {
        let random = &mut Random::new(seed);
        let names = [8, 40, 3000][random.below(3) as usize];
        let (mut tree, mut plain) = (read("{}"), Plain::default());
        let mut kept = Vec::new();
        for step in 0..if names > 1000 { 6000 } else { 300 } {
            // Alternate long phases of growing and shrinking.
            let grows = (step / (names as u32 * 2)).is_multiple_of(2);
            let number = random.below(names);
            let name = match number % 4 {
                0 => number.to_string(),
                1 => format!("a longer name than the others have {number}"),
                _ => format!("n{number}"),
            };
            let key = Name::new(name.as_bytes());
            assert_eq!(tree.get(key).is_some(), plain.0.iter().any(|(known, _)| *known == name));
            if random.below(4) == 0 && grows || random.below(4) > 0 && !grows {
                tree.remove(key);
                plain.0.retain(|(known, _)| *known != name);
            } else {
                tree.put(key, Tree::number(step.into()));
                plain.put(&name, step);
            }
            assert_eq!(tree.len(), plain.0.len());
            if random.below(100) == 0 {
                kept.push((tree.clone(), plain.shown()));
            }
        }
        kept.push((tree, plain.shown()));
        for (tree, shown_then) in kept {
            assert_eq!(shown(&tree), shown_then, "seed {seed}");
            assert_eq!(shown(&read(&shown_then)), shown_then, "seed {seed}");
        }
    }
}

#[test]
fn lists_do_as_plain_ones_whatever_is_done_to_them() {
    for seed in 0..60 {
        let random = &mut Random::new(seed);
        let (mut tree, mut plain) = (Tree::list([]), Vec::new());
        for step in 0..400_u32 {
            let length = plain.len() as u64;
            match random.below(5) {
                0 if length > 0 => {
                    let nth = random.below(length) as usize;
                    tree.change_item(nth, |item| *item = Tree::number(step.into()));
                    plain[nth] = step;
                }
                1 => {
                    let at = random.below(length + 1) as usize;
                    let removed = random.below((length + 1 - at as u64).min(8)) as usize;
                    let items: Vec<_> = (0..random.below(60) as u32 / 10 * 10).collect();
                    tree.splice(at, removed, Tree::list(items.iter().map(|item| Tree::number((*item).into()))));
                    plain.splice(at..at + removed, items);
                }
                2 if random.below(10) == 0 => {
                    let (from, to) = (random.below(length + 1) as usize, random.below(length + 1) as usize);
                    let (from, to) = (from.min(to), from.max(to));
                    tree = tree.part(from, to);
                    plain = plain[from..to].to_vec();
                }
                _ => {
                    tree.push(Tree::number(step.into()));
                    plain.push(step);
                }
            }
            assert_eq!(tree.len(), plain.len());
            if step % 40 == 0 {
                assert_eq!(shown(&tree), format!("{plain:?}").replace(' ', ""), "seed {seed}");
            }
        }
    }
}

#[test]
fn depth_is_told_exactly() {
    for text in ["[[[1]]]", r#"{"a":{"b":[]}}"#, r#"[1,{"a":[2]}]"#] {
        assert!(!read(text).is_deeper_than(3, &mut |_| false));
        assert!(read(text).is_deeper_than(2, &mut |_| false));
    }
    assert!(!read("1").is_deeper_than(0, &mut |_| false));
}

/// A typical state takes at most three times the memory of its JSON.
#[test]
fn memory_is_in_proportion_to_the_text() {
    let flat: Vec<_> = (0..20_000).map(|nth| format!(r#""account-{nth}":{}"#, nth * 7)).collect();
    let flat = format!("{{{}}}", flat.join(","));
    let Tree::Map(map) = read(&flat) else { panic!("it is large") };
    assert!(map.bytes() < flat.len() * 3, "{} bytes for {} of text", map.bytes(), flat.len());
}
