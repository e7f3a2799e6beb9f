use super::*;

const SECOND: Duration = Duration::from_secs(1);

fn call(kind: &str, room: Option<&str>) -> EffectCall {
    let room = room.map(|room| RoomName::new(room).unwrap());
    EffectCall { attempt: 0, ..EffectCall::new("id", kind, room, &Value::Null) }
}

fn queue(running_max: usize, effects: &[&str], now: Instant) -> EffectQueue {
    let mut queue = EffectQueue { running_max, ..EffectQueue::default() };
    for kind in ["mail", "push"] {
        queue.register(kind, Arc::new(|_| Box::pin(std::future::pending())));
    }
    for kind in effects {
        queue.add(call(kind, None), None, now);
    }
    queue
}

fn begin(queue: &mut EffectQueue, now: Instant) -> Vec<StartedAttempt> {
    let mut attempts = Vec::new();
    queue.advance(now, |begun, _, _| attempts.push(begun));
    attempts
}

fn tickets(attempts: &[StartedAttempt]) -> Vec<Ticket> {
    attempts.iter().map(|begun| begun.ticket).collect()
}

#[test]
fn a_full_or_paused_kind_delays_no_other() {
    let now = Instant::now();
    let mut queue = queue(2, &["mail", "mail", "mail", "push"], now);
    let mut attempts = begin(&mut queue, now);
    assert_eq!(tickets(&attempts), [1, 2, 4]);
    queue.end(attempts.remove(2), Err(EffectError::retry("500")), now);
    queue.end(attempts.remove(0), Err(EffectError::retry_after("429", 90 * SECOND)), now);
    assert_eq!(tickets(&begin(&mut queue, now + 89 * SECOND)), [4]);
    assert_eq!(tickets(&begin(&mut queue, now + 90 * SECOND)), [1]);
}

#[test]
fn pauses_double_with_jitter_up_to_a_minute() {
    let mut now = Instant::now();
    let mut queue = queue(64, &["mail"], now);
    for longest in [1, 2, 4, 8, 16, 32, 60, 60].map(Duration::from_secs) {
        let attempt = begin(&mut queue, now).pop().unwrap();
        queue.end(attempt, Err(EffectError::retry("down")), now);
        let again = queue.advance(now, |_, _, _| panic!("it is too early")).unwrap();
        assert!((longest / 2..=longest).contains(&(again - now)));
        now = again;
    }
    assert_eq!(queue.metrics(now)[0].problem.as_deref(), Some("the last attempt failed: down"));
}

#[test]
fn a_receiver_that_is_down_gets_one_round_a_second() {
    for pause in [None, Some(Duration::ZERO), Some(Duration::from_millis(1))] {
        for rooms in [0, 1, 2000] {
            let begun = Instant::now();
            let mut queue = queue(64, &[], begun);
            let mut attempts = 0;
            for nth in 0..2000 {
                queue.add(call("mail", (rooms > 0).then(|| (nth % rooms).to_string()).as_deref()), None, begun);
            }
            for now in (0..10_000).map(|ms| begun + Duration::from_millis(ms)) {
                for attempt in begin(&mut queue, now) {
                    attempts += 1;
                    queue.end(attempt, Err(EffectError { retry_after: pause, ..EffectError::retry("down") }), now);
                }
            }
            assert!((9 * 47..=11 * 64).contains(&attempts), "{attempts} attempts with {pause:?} and {rooms} rooms");
        }
    }
}

#[test]
fn a_new_effect_starts_at_once_beside_a_failing_or_hanging_room() {
    for is_hanging in [false, true] {
        let mut now = Instant::now();
        let mut queue = queue(64, &[], now);
        for _ in 0..5000 {
            queue.add(call("mail", Some("busy")), None, now);
        }
        for _ in 0..20 {
            for _ in 0..7 {
                now += SECOND / 10;
                for attempt in begin(&mut queue, now).into_iter().filter(|_| !is_hanging) {
                    queue.end(attempt, Err(EffectError::retry("500")), now);
                }
            }
            let ticket = queue.add(call("mail", Some("quiet")), None, now);
            for attempt in begin(&mut queue, now).into_iter().filter(|attempt| attempt.ticket == ticket) {
                queue.end(attempt, Ok(Value::Null), now);
            }
            assert_eq!(queue.finished.pop().map(|finished| finished.ticket), Some(ticket));
        }
    }
}

#[test]
fn a_blocked_effect_is_stuck_alone() {
    let now = Instant::now();
    let mut queue = queue(64, &["mail"], now);
    let blocked = queue.block(None, call("mail", None), "it is wrong".into(), now);
    assert_eq!(queue.block(Some(blocked), call("mail", None), "its `until` is a text".into(), now), blocked);
    assert_eq!(tickets(&begin(&mut queue, now)), [1]);
    let EffectMetrics { open, stuck, problem, .. } = queue.metrics(now).remove(0);
    assert_eq!((open, stuck, problem.as_deref()), (2, 1, Some("its `until` is a text")));
    queue.remove(blocked);
    assert_eq!(queue.metrics(now)[0].stuck, 0);
}

/// The model is the set of open tickets. The queue is advanced only at the times that it asks for, or after an event.
#[test]
fn seeded_sequences_keep_the_limits_and_finish_every_effect() {
    for seed in 0..200 {
        let random = &mut Random::new(seed);
        let running_max = [1, 2, 5, 64][random.below(4) as usize];
        let rooms = random.below(6);
        let mut now = Instant::now();
        let mut queue = queue(running_max, &[], now);
        let mut running = Vec::<StartedAttempt>::new();
        let mut open = BTreeSet::new();
        let mut again = None;
        for step in 0.. {
            let is_healed = step >= 600;
            match random.below(if is_healed { 1 } else { 8 }) {
                0..3 if !running.is_empty() => {
                    let attempt = running.swap_remove(random.below(running.len() as u64) as usize);
                    let result = match random.below(if is_healed { 1 } else { 8 }) {
                        0 | 1 => Ok(Value::Null),
                        2 => Err(EffectError::permanent("410")),
                        3 => Err(EffectError::retry_after("429", SECOND * random.below(3) as u32)),
                        _ => Err(EffectError::retry("500")),
                    };
                    queue.end(attempt, result, now);
                }
                _ if is_healed && open.is_empty() => break,
                _ if is_healed => now = again.unwrap_or_else(|| panic!("seed {seed}: {open:?} wait for nothing")),
                3 => now += Duration::from_millis(random.below(1500)),
                4 => {
                    let ticket = random.below(queue.last_ticket + 1);
                    assert_eq!(queue.remove(ticket).is_some(), open.remove(&ticket), "seed {seed}");
                }
                _ => {
                    let room = (rooms > 0).then(|| random.below(rooms).to_string());
                    let until = (random.below(8) == 0).then(|| now + SECOND * random.below(20) as u32);
                    open.insert(queue.add(call("mail", room.as_deref()), until, now));
                }
            }
            again = queue.advance(now, |begun, _, _| {
                assert!(open.contains(&begun.ticket) && !tickets(&running).contains(&begun.ticket), "seed {seed}");
                running.push(begun);
            });
            assert!(again.is_none_or(|again| again > now), "seed {seed}");
            for finished in queue.finished.drain(..) {
                assert!(open.remove(&finished.ticket), "seed {seed}");
            }
            let metrics = queue.metrics(now).remove(0);
            assert_eq!((metrics.open, metrics.running), (open.len(), running.len()), "seed {seed}");
            assert!(running.len() <= running_max && metrics.stuck <= open.len(), "seed {seed}");
        }
    }
}
