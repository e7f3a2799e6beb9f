use proptest::proptest;
use tokio::time::advance;

use super::*;
use crate::base::clock::WallClock;

fn store() -> Failures {
    Failures::new("a".into(), AgreedClock::new(WallClock::system()), 7)
}

fn failure(function: &str, caller: &str, line: u32) -> NewFailure {
    NewFailure {
        id: None,
        function_type: FunctionType::Mutation,
        function: function.into(),
        room: None,
        caller: Some(caller.into()),
        message: "it broke".into(),
        stack: Some(format!("{function} (app.js:{line})")),
    }
}

fn has(store: &Failures, id: FailureId) -> bool {
    !store.list(&FailureQuery { id: Some(id), ..FailureQuery::default() }).failures.is_empty()
}

fn unlogged(store: &Failures) -> u64 {
    store.lock().functions.values().map(|it| it.unlogged).sum()
}

#[tokio::test(start_paused = true)]
async fn a_flood_hides_no_other_error_or_caller() {
    let store = store();
    for _ in 0..100 {
        store.report(failure("buy", "eve", 1));
    }
    let list = store.list(&FailureQuery::default());
    assert_eq!((list.failures.len(), list.omitted[0].count), (10, 90));

    let mut others = vec![store.report(failure("buy", "anna", 1))];
    for nth in 0..100 {
        store.report(failure("buy", &format!("u{nth}"), 1));
    }
    others.push(store.report(failure("buy", "eve", 2)));
    others.push(store.report(failure("sell", "eve", 1)));
    for _ in 0..300 {
        advance(Duration::from_millis(100)).await;
        store.report(failure("buy", "eve", 1));
    }
    assert!(others.iter().all(|id| has(&store, *id)));
    assert_eq!(store.lock().kept().count(), 101);
}

#[tokio::test(start_paused = true)]
async fn many_floods_displace_no_rare_function() {
    let store = store();
    let rare = store.report(failure("rare", "anna", 1));
    for nth in 0..FUNCTIONS_MAX + 10 {
        for _ in 0..5 {
            store.report(failure(&format!("f{nth}"), "eve", 1));
        }
    }
    assert!(has(&store, rare));
    let recent = store.lock();
    assert_eq!((recent.kept().count(), recent.functions.len()), (PLACES_MAX, FUNCTIONS_MAX + 1));
}

#[tokio::test(start_paused = true)]
async fn a_flood_gets_bounded_lines_and_a_summary() {
    const SECONDS: u32 = 300;
    let store = store();
    let long = |line| NewFailure { message: "x".repeat(2 * MESSAGE_BYTES_MAX), ..failure("buy", "eve", line) };
    for _ in 0..SECONDS {
        advance(Duration::from_secs(1)).await;
        store.report(long(1));
    }
    let without_line = unlogged(&store);
    let logged_bytes = (u64::from(SECONDS) - without_line) * MESSAGE_BYTES_MAX as u64;
    assert!(logged_bytes <= u64::from(FUNCTION_LOG_BYTES_BURST / 2 + SECONDS * FUNCTION_LOG_BYTES_PER_SECOND));

    store.report(long(2));
    assert_eq!(unlogged(&store), without_line, "another error still gets its line");
    store.summarize();
    assert_eq!(unlogged(&store), 0);
}

#[tokio::test(start_paused = true)]
async fn a_purge_removes_reports_and_counts() {
    let store = store();
    for _ in 0..20 {
        store.report(failure("buy", "eve", 1));
    }
    store.forget_before(u64::MAX);
    assert_eq!(store.list(&FailureQuery::default()), FailureList::default());
}

proptest! {
    #[test]
    fn an_id_has_exactly_one_text(number: u64, text in "[0-9a-fA-F+é]{14,17}") {
        assert_eq!(FailureId(number).to_string().parse::<FailureId>(), Ok(FailureId(number)));
        if let Ok(id) = text.parse::<FailureId>() {
            assert_eq!(id.to_string(), text.to_lowercase());
        }
    }
}
