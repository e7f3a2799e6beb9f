//! Tests of searches, with examples and against a plain scan.

use std::collections::BTreeMap;

use conflux_core::{Random, Select};
use serde_json::{Value, json};

use crate::tables::sqlite::search::query::words_of;
use crate::tables::sqlite::search::tokens::tokens;
use crate::tables::sqlite::search::{fill_index, fuzz_search};
use crate::tables::sqlite::testing::{Fixture, notes};

const SEARCH: &str = "notes_text(words(:text, :room))";

fn fixture(sql: &str) -> Fixture {
    Fixture::new([notes()], Select::new(sql)).unwrap()
}

fn with_ranked_notes(sql: &str) -> Fixture {
    let fixture = fixture(sql);
    fixture.set_note("own", 1, "Minutes", "We talked about the budget, the new office, and briefly about the login");
    fixture.set_note("own", 2, "Login", "It fails");
    fixture.set_note("own", 3, "Bug", "login login login");
    fixture
}

#[test]
fn a_search_marks_its_word_in_each_language() {
    let fixture = fixture(&format!("select highlight(notes_text, 0, '[', ']') from {SEARCH}"));
    for (text, marked) in [
        ("CAFÉ in", "🤔 [Cafe\u{301}]—log-[in]"),
        ("log", "the [logic]👍"),
        ("ışık", "[Işık]"),
        ("KIRMIZI istanbul", "[kırmızı] [İstanbul]"),
        ("ΟΔΟΣ ", "η [οδός]"),
        ("lodz strasse", "[Łódź], [Straße]"),
        ("сегодня", "Билет 500₽ [сегодня] вечером"),
        ("елка замок", "[Ёлка] и [за\u{301}мок]"),
        ("घर", "बड़ा लाल [घर] यहाँ"),
        ("احمد كتب", "[أَحْمَد] [كـتـب]"),
        ("שלום", "[שָׁלוֹם]"),
        ("میخواهم", "[می\u{200c}خواهم]"),
        ("علی كتاب 1402", "[علي] [کتاب] [۱۴۰۲]"),
        ("bar o'zbek", "foo\u{200b}[bar] [o]\u{2bb}[zbek]"),
        ("搜索", "中文[搜索]引擎"),
        ("文", "中[文]搜索，英[文]"),
        ("iphone 手机", "新[iPhone][手机]"),
        ("東京タワー", "私は[東京タワー]へ行く"),
        ("ガス", "[ｶﾞｽ]を止める"),
        ("학교", "[학교]에서 공부"),
        ("ข้าว", "ฉันกิน[ข้าว]แล้ว"),
        ("น้ำ", "ดื่ม[น้ำ]เย็น"),
        ("abc 1", "[ＡＢＣ] [1\u{fe0f}\u{20e3}]"),
        (r#"a" OR b*"#, "[a] [or] [b]"),
    ] {
        fixture.set_note("own", 1, &marked.replace(['[', ']'], ""), "");
        assert_eq!(fixture.column(&json!({"text": text})), [marked], "{text}");
    }
}

#[test]
fn a_search_does_not_find_another_word() {
    let fixture = fixture(&format!("select id from {SEARCH}"));
    for (text, title) in [
        ("दिल", "दाल"),
        ("काम", "कौम कीमा"),
        ("ข้าว", "ข่าว"),
        ("мой", "мои"),
        ("мои", "мой"),
        ("かき", "がき"),
        ("하", "한"),
        ("中文搜", "中文 文搜"),
        ("acmetm", "Acme™"),
        ("lo", "logic"),
        ("log ", "logic"),
        ("", "anything"),
        ("!?", "!?"),
    ] {
        fixture.set_note("own", 1, title, "");
        assert_eq!(fixture.column(&json!({"text": text})), [0; 0], "{text} in {title}");
    }
}

#[test]
fn the_forms_of_fts5_keep_working() {
    let query = "words(:text, :room)";
    for (rest, expected) in [
        (format!("{SEARCH} order by rank"), vec![3, 2, 1]),
        (format!("notes_text where notes_text match {query} order by rank limit 2"), vec![3, 2]),
        (format!("notes_text where notes_text = {query} order by bm25(notes_text) desc"), vec![1, 2, 3]),
        (format!("{SEARCH} order by bm25(notes_text, 10.0, 1)"), vec![2, 3, 1]),
        (format!("notes_text({query}, 'bm25(10, 1)') order by rank"), vec![2, 3, 1]),
        (format!("{SEARCH} where rank match 'BM25(10.0)' order by rank"), vec![2, 3, 1]),
        (format!("{SEARCH} where rank = (select min(rank) from {SEARCH})"), vec![3]),
        (format!("{SEARCH} where notes_text match words('bug', :room)"), vec![3]),
        (format!("{SEARCH} order by rowid desc"), vec![3, 2, 1]),
        (
            format!("notes join {SEARCH} found using (room, id) where notes.title <> 'Bug' order by found.rank"),
            vec![2, 1],
        ),
        ("(select 'bug' as word) join notes_text(words(word, :room))".into(), vec![3]),
        (format!("{SEARCH} order by bm25(nullif(notes_text, id), length(nullif(id, title)))"), vec![3, 2, 1]),
        ("notes_text(words(:text, null))".into(), vec![]),
        (format!("{SEARCH} where _room = 'r' || hex(:room) order by id"), vec![1, 2, 3]),
    ] {
        let fixture = with_ranked_notes(&format!("select id from {rest}"));
        assert_eq!(fixture.column(&json!({"text": "login"})), expected, "{rest}");
    }
}

#[test]
fn searches_can_be_joined_by_the_operators_of_fts5() {
    for (expression, expected) in [
        ("<bug> OR <fails>", vec![2, 3]),
        ("<login> AND <budget>", vec![1]),
        ("<login> NOT <bug> NOT <office>", vec![2]),
        ("<bug> OR <login> AND <fails>", vec![2, 3]),
        ("(<bug> OR <login>) AND <fails>", vec![2]),
        ("<login> NOT (<bug> OR <fails>)", vec![1]),
        ("<login> NOT <>", vec![1, 2, 3]),
    ] {
        let argument = expression.replace('<', "' || words('").replace('>', "', :room) || '");
        let fixture = with_ranked_notes(&format!("select id from notes_text('{argument}') order by id"));
        fixture.set_note("other", 4, "Bug", "login fails");
        assert_eq!(fixture.column(&json!({})), expected, "{expression}");
    }
}

#[test]
fn highlight_returns_an_unsearched_column_unchanged() {
    let columns = [2, 3, 4].map(|column| format!("highlight(notes_text, {column}, '[', ']')")).join(" || ' ' || ");
    let fixture = with_ranked_notes(&format!("select {columns} from {SEARCH}"));
    assert_eq!(fixture.column(&json!({"text": "bug"})), ["r6F776E own 3"]);
}

#[test]
fn a_snippet_shows_the_best_passage() {
    let snippets = |column: i32, text: &str| {
        let sql = format!("select snippet(notes_text, {column}, '[', ']', '…', 5) from {SEARCH} order by id");
        with_ranked_notes(&sql).column(&json!({"text": text}))
    };
    assert_eq!(snippets(1, "talked"), ["We [talked] about the budget…"]);
    assert_eq!(snippets(1, "office"), ["…the new [office], and briefly…"]);
    assert_eq!(snippets(1, "about login"), ["…and briefly [about] the [login]"]);
    assert_eq!(snippets(0, "office"), ["Minutes"]);
    assert_eq!(snippets(-1, "login"), ["…and briefly about the [login]", "[Login]", "[login] [login] [login]"]);
}

#[test]
fn html_markers_escape_the_text_of_a_row() {
    let marked = |expression: &str| {
        let fixture = fixture(&format!("select {expression} from {SEARCH}"));
        fixture.set_note("own", 1, "<img a='1' b=\"2\"> R&D", "");
        fixture.column(&json!({"text": "img"}))
    };
    let escaped = "&lt;<b>img</b> a=&#39;1&#39; b=&quot;2&quot;&gt; R&amp;D";
    assert_eq!(marked("highlight(notes_text, 0, '<b>', '</b>')"), [escaped]);
    assert_eq!(marked("snippet(notes_text, -1, '<b>', '</b>', '…', 64)"), [escaped]);
    assert_eq!(marked("snippet(notes_text, 0, '', '', '&hellip;', 1)"), ["&lt;img&hellip;"]);
    assert_eq!(marked("highlight(notes_text, 0, '<<', '>>')"), ["<<<img>> a='1' b=\"2\"> R&D"]);
}

#[test]
fn a_misused_search_says_what_to_write() {
    let error = Fixture::new([notes()], Select::new("select id from notes_text(:text)")).err().unwrap();
    assert!(error.contains("must get its text from words()"), "{error}");
    for (sql, advice) in [
        ("select id from notes_text(words(:text, :room) || ' OR a')".to_owned(), "results of words()"),
        (
            r#"select id from notes_text(words(:text, :room) || 'OR{"text":"bug","rooms":["own"]}')"#.into(),
            "results of words()",
        ),
        ("select id from notes_text(words_in(:text, :room))".into(), "JSON list of rooms"),
        (format!("select id from {SEARCH} where rank match 'best'"), "as in 'bm25(10, 1)'"),
        (format!("select highlight(notes_text, 5, '', '') from {SEARCH}"), "searched columns are 0 to 1"),
        (format!("select highlight(title, 0, '', '') from {SEARCH}"), "takes the name of a search table"),
        ("select bm25(cast('match 0' as blob))".into(), "takes the name of a search table"),
        (format!("select bm25() from {SEARCH}"), "takes the name of a search table"),
    ] {
        let error = with_ranked_notes(&sql).run(&json!({"text": "login"})).unwrap_err();
        assert!(error.contains(advice), "{sql}: {error}");
    }
}

#[test]
fn a_ticket_is_void_in_the_next_statement() {
    let sql = format!("select bm25(notes_text) from {SEARCH} union all select bm25(cast('match 0' as blob))");
    let fixture = with_ranked_notes(&sql);
    assert_eq!(fixture.column(&json!({"text": "bug"})).len(), 2);
    assert!(fixture.run(&json!({"text": "nothing"})).is_err());
}

#[test]
fn a_search_in_many_rooms_equals_the_searches_in_each() {
    let sql = "select room || ' ' || id || ' ' || rank from notes_text(words_in(:text, :rooms)) order by room, id";
    let fixture = Fixture::new([notes()], Select::new(sql).of_all_rooms()).unwrap();
    let rooms = Vec::from_iter((10..70).map(|nth| format!("r{nth}")));
    let mut random = Random::new(1);
    let mut found = 0;
    for step in 0..400 {
        let room = &rooms[random.below(60) as usize];
        if random.below(5) == 0 {
            fixture.set("notes", room, random.below(3), None);
        } else {
            fixture.set_note(room, random.below(3), &draw_text(&mut random, 2), &draw_text(&mut random, 4));
        }
        if step == 200 {
            fill_index(&fixture.database.connection, &notes()).unwrap();
        }
        // The rooms outside the scope have the same words.
        let in_scope = &rooms[..20];
        let text = draw_text(&mut random, 2);
        let search = |rooms: &[String]| fixture.column(&json!({"text": text, "rooms": rooms}));
        let together = search(in_scope);
        assert_eq!(together, Vec::from_iter(in_scope.chunks(5).flat_map(search)), "{text}");
        found += together.len();
    }
    assert!(found > 100);
}

/// Draws a text from few parts, so that words repeat, and scripts and marks meet in every order.
pub(super) fn draw_text(random: &mut Random, parts_max: u64) -> String {
    const PARTS: [&str; 20] = [
        " ", " ", " ", "-", "a", "log", "Login", "É", "\u{301}", "\u{200d}", "中", "文", "文", "か", "ﾞ", "น", "ำ",
        "한", "दि", "🤔",
    ];
    (0..random.below(parts_max + 1)).map(|_| PARTS[random.below(PARTS.len() as u64) as usize]).collect()
}

/// Returns the score of a row by scanning its texts, unless it lacks a word.
fn scanned_score(texts: &[String; 2], query: &str) -> Option<f64> {
    let mut score = None;
    for word in words_of(query) {
        let mut is_found = false;
        for tokens in texts.iter().map(|text| tokens(text)) {
            let count = (0..tokens.len()).filter(|start| word.length_at(&tokens[*start..]).is_some()).count() as f64;
            is_found |= count > 0.0;
            *score.get_or_insert(0.0) -= count / (count + 0.5 + tokens.len() as f64 / 20.0);
        }
        if !is_found {
            return None;
        }
    }
    score
}

/// Changes the notes of three rooms, and compares searches with a scan of the rooms that they may see.
fn compare_with_scan(seed: u64, sees_all_rooms: bool) -> Result<(), String> {
    let sql = r#"select room, id, rank from notes_text(words_in(:text, '["own", "next"]')) order by room, id"#;
    let select = if sees_all_rooms { Select::new(sql).of_all_rooms() } else { Select::new(sql) };
    let fixture = Fixture::new([notes()], select).unwrap();
    let is_visible = |room: &str| room == "own" || (room == "next" && sees_all_rooms);
    let mut random = Random::new(seed);
    let mut model = BTreeMap::new();
    let mut found_count = 0;
    for _ in 0..200 {
        let room = ["own", "next", "other"][random.below(3) as usize];
        let id = random.below(4);
        if random.below(4) == 0 {
            fixture.set("notes", room, id, None);
            model.remove(&(room, id));
        } else {
            // The length of a text with more than 127 tokens takes two bytes in the index.
            let body_parts = if random.below(10) == 0 { 600 } else { 20 };
            let texts = [draw_text(&mut random, 5), draw_text(&mut random, body_parts)];
            fixture.set_note(room, id, &texts[0], &texts[1]);
            model.insert((room, id), texts);
        }

        let query = draw_text(&mut random, 3);
        let expected = model.iter().filter(|((room, _), _)| is_visible(room)).filter_map(|((room, id), texts)| {
            Some(json!({"room": room, "id": id, "rank": scanned_score(texts, &query)?}))
        });
        let expected = Vec::from_iter(expected);
        found_count += expected.len();
        let expected = Value::from(expected).to_string();
        let found = fixture.run(&json!({"text": query}))?;
        if found != expected {
            return Err(format!("seed {seed}: {query:?} found {found} instead of {expected}"));
        }
    }
    assert!(found_count > 20, "seed {seed} has tested too little");
    Ok(())
}

#[test]
fn searches_equal_a_scan_of_their_own_rooms() {
    for seed in 0..4 {
        compare_with_scan(seed, seed % 2 == 0).unwrap();
    }
}

#[cfg(feature = "bugs")]
#[test]
fn the_scan_finds_each_planted_bug() {
    use conflux_core::bugs::{Bug, plant};

    for bug in [Bug::SearchIgnoresScope, Bug::ScoreCountsAllRows, Bug::IndexKeepsLastPair] {
        plant(Some(bug));
        assert!((0..10).any(|seed| compare_with_scan(seed, false).is_err()), "{bug:?}");
    }
}

#[test]
fn any_text_is_highlighted_without_losing_a_character() {
    let mut random = Random::new(1);
    for _ in 0..2000 {
        let any = char::from_u32(random.below(0x2_0000) as u32).unwrap_or('a');
        fuzz_search(&format!("{}{any}{}", draw_text(&mut random, 3), draw_text(&mut random, 3)));
    }
}
