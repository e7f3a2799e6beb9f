use std::collections::BTreeSet;
use std::sync::Arc;

use conflux_core::reach::{MethodSeed, Trial};
use conflux_core::sleep::{Alarms, Row, Transition};
use conflux_core::{Failure, Random, RoomError, SessionKey};

use super::examination::{MISSED_ROOM_GRACE, READ_TIME_MAX};
use super::placement::method_paused;
use super::*;

const MS: Duration = Duration::from_millis(1);
const RUN: Ruling = Ruling::Run;
const STAYS: Ruling = Ruling::Wait(WaitAt::Leader);
const AT_NODE: Ruling = Ruling::Wait(WaitAt::Node);
const AT_CALLER: Ruling = Ruling::Wait(WaitAt::Caller);

const SLEEPERS: Facts =
    Facts { rooms: 10, has_sleepers: true, is_disk_full: false, has_lost_rooms: false, is_queue_full: false };

fn name(text: &str) -> RoomName {
    RoomName::new(text).unwrap()
}

fn sleeper(version: u8) -> ReadResult {
    let row =
        Row { bytes: Arc::from([version]), alarms: Alarms { timer: None, tracks_presence: version.is_multiple_of(2) } };
    ReadResult::Sleeper(Sleeper {
        load: Transition::Load { row, converted: None },
        json_bytes: None,
        is_unswept: false,
    })
}

/// A call of the user `user` at the address `address`, over HTTP.
fn ask(room: &RoomName, is_awake: bool, (address, user): (u64, u64), since: Instant) -> Ask<'_> {
    let session = Some(SessionKey(1));
    let room = Some(CalledRoom { name: room, is_awake });
    let payer = Some(Payer::Address(address));
    let maker = Maker::User(user);
    let method = Some(MethodUse(user));
    Ask {
        session,
        since,
        room,
        absent: &[],
        trial: None,
        maker,
        payer,
        method,
        page: None,
        is_import: false,
        is_held: false,
        is_withdrawn: false,
        table_delay: None,
        has_id: false,
        may_wait: true,
    }
}

fn trial_after(misses: u32) -> Trial {
    let seed = MethodSeed { seed: 1, key: None, nth: 0 };
    Trial { misses, yields: 0, rooms: Vec::new(), seed, failure: None, table_wait: None }
}

fn rulings(scheduler: &mut Scheduler, asks: &[Ask<'_>], now: Instant) -> Vec<Ruling> {
    scheduler.schedule(asks, usize::MAX, SLEEPERS, now).rulings
}

#[test]
fn a_call_passes_one_whose_room_is_read_slowly() {
    let mut scheduler = Scheduler::new(100, 1000);
    let now = Instant::now();
    let [cold, warm] = ["cold", "warm"].map(name);
    let asks = [ask(&cold, false, (1, 1), now), ask(&warm, true, (2, 2), now)];
    let schedule = scheduler.schedule(&asks, usize::MAX, SLEEPERS, now);
    assert_eq!((schedule.rulings, schedule.reads), (vec![STAYS, STAYS], vec![cold.clone()]));
    let ticket = scheduler.rooms.begin_read(&cold, now).unwrap();
    assert_eq!(rulings(&mut scheduler, &asks, now + READ_GRACE), [AT_NODE, RUN]);
    assert_eq!(rulings(&mut scheduler, &asks[..1], now + READ_GRACE), [STAYS], "no call needs to pass it");
    let ordered = [Ask { may_wait: false, ..asks[0] }, asks[1], Ask { session: Some(SessionKey(2)), ..asks[1] }];
    assert_eq!(rulings(&mut scheduler, &ordered, now + READ_GRACE), [STAYS, STAYS, RUN]);
    assert_eq!(rulings(&mut scheduler, &ordered, now + READ_TIME_MAX), [AT_CALLER, RUN, RUN]);
    scheduler.rooms.end_read(ticket, sleeper(1), now);
    assert_eq!(rulings(&mut scheduler, &asks, now), [RUN, RUN]);
}

#[test]
fn a_call_passes_one_whose_table_is_not_ready() {
    let mut scheduler = Scheduler::new(100, 1000);
    let now = Instant::now();
    let [searching, other] = ["searching", "other"].map(name);
    let waiting = Ask { table_delay: Some(Delay::Lookup), ..ask(&searching, true, (1, 1), now) };
    let behind = ask(&other, true, (2, 2), now);
    assert_eq!(rulings(&mut scheduler, &[waiting, behind], now), [STAYS, STAYS]);
    assert_eq!(rulings(&mut scheduler, &[waiting, behind], now + READ_GRACE), [AT_NODE, RUN]);
    assert_eq!(rulings(&mut scheduler, &[waiting], now + READ_GRACE), [STAYS], "no call needs to pass it");
    let overdue = Ask { table_delay: Some(Delay::Table), may_wait: false, ..waiting };
    assert_eq!(rulings(&mut scheduler, &[overdue, behind], now), [AT_CALLER, RUN]);
}

#[test]
fn a_backlog_waits_for_the_first_room_that_a_call_has_missed() {
    let mut scheduler = Scheduler::new(100, 1000);
    let now = Instant::now();
    let warm = name("warm");
    let reached = [name("cold")];
    let [first, second] = [1, 2].map(trial_after);
    let missed = Ask { absent: &reached, trial: Some(&first), ..ask(&warm, true, (1, 1), now) };
    let behind = ask(&warm, true, (2, 2), now - 100 * MS);

    assert_eq!(rulings(&mut scheduler, &[missed, behind], now), [STAYS, STAYS]);
    assert_eq!(rulings(&mut scheduler, &[Ask { trial: Some(&second), ..missed }, behind], now), [AT_NODE, RUN]);
    let is_full = Facts { is_queue_full: true, ..SLEEPERS };
    assert_eq!(scheduler.schedule(&[missed, behind], usize::MAX, is_full, now).rulings, [AT_NODE, RUN]);

    scheduler.rooms.begin_read(&reached[0], now).unwrap();
    assert_eq!(rulings(&mut scheduler, &[missed, behind], now + READ_GRACE), [STAYS, STAYS]);
    // The call gets no second grace for the same read when it returns from its node.
    let later = now + MISSED_ROOM_GRACE;
    assert_eq!(rulings(&mut scheduler, &[Ask { since: later, ..missed }, behind], later), [AT_NODE, RUN]);
}

#[test]
fn a_discarded_run_is_a_debt_but_predicts_no_call() {
    let mut scheduler = Scheduler::new(100, 1000);
    let now = Instant::now();
    let room = name("warm");
    let asks = [ask(&room, true, (1, 1), now); 4];
    scheduler.charge_call(None, || Maker::Operator, Duration::ZERO, now);

    for _ in 0..10 {
        scheduler.charge([Charge { party: Party::of_call(asks[0].payer), room: None, time: 10 * MS }], now);
    }
    assert_eq!(rulings(&mut scheduler, &asks, now), [RUN; 4]);

    scheduler.charge([Charge { party: Party::of_call(asks[0].payer), room: None, time: 10 * MS }], now);
    assert_eq!(rulings(&mut scheduler, &asks, now), [STAYS; 4]);
}

#[test]
fn an_unreadable_room_fails_only_if_no_node_has_it() {
    let mut scheduler = Scheduler::new(100, 1000);
    let now = Instant::now();
    let room = name("bad");
    let ticket = scheduler.rooms.begin_read(&room, now).unwrap();
    scheduler.rooms.end_read(ticket, ReadResult::Unreadable(Unloaded::of_disk(RoomError("damaged".into()))), now);
    let asks = [ask(&room, false, (1, 1), now)];
    assert_eq!(rulings(&mut scheduler, &asks, now), [AT_CALLER]);
    let lost = scheduler.schedule(&asks, 1, Facts { has_lost_rooms: true, ..SLEEPERS }, now).rulings;
    assert_eq!(lost, [Ruling::Fail(Failure { message: "damaged".into(), at: None })]);
}

#[test]
fn one_payers_reads_do_not_precede_anothers() {
    let mut scheduler = Scheduler::new(1000, 1000);
    let now = Instant::now();
    let rooms = Vec::from_iter((0..200).map(|nth| name(&format!("r{nth}"))));
    let asks = Vec::from_iter(rooms.iter().enumerate().map(|(nth, room)| ask(room, false, (nth as u64 / 199, 1), now)));
    let reads = scheduler.schedule(&asks, usize::MAX, SLEEPERS, now).reads;
    assert_eq!((reads.len(), &reads[1]), (payers::READS_MAX + 1, &rooms[199]));
    scheduler.charge_load(Payer::Address(0), 100_000, now);
    assert_eq!(scheduler.schedule(&asks, usize::MAX, SLEEPERS, now).reads, [rooms[0].clone(), rooms[199].clone()]);
}

#[test]
fn the_allowance_follows_the_time_of_a_rooms_calls() {
    let mut scheduler = Scheduler::new(100, 1000);
    let room = name("busy");
    let now = Instant::now();
    scheduler.charge_room(&room, 100, MS, now);
    assert_eq!(scheduler.allowance(&room, true, now), usize::MAX);
    scheduler.charge_room(&room, 50, 5 * MS, now);
    assert_eq!(scheduler.allowance(&room, true, now), 40);
    scheduler.charge_room(&room, 1, 30 * MS, now);
    assert_eq!([true, false].map(|others_wait| scheduler.allowance(&room, others_wait, now)), [0, 1]);
    assert_eq!(scheduler.allowance(&room, true, now + 30 * MS), 1);
    for _ in 0..20 {
        scheduler.charge_room(&room, 1, MS / 100, now);
    }
    let quick = scheduler.allowance(&room, false, now);
    for _ in 0..50 {
        scheduler.observe_commit(40 * MS);
    }
    assert!(quick > 300 && scheduler.allowance(&room, false, now) >= 5 * quick);
    scheduler.observe_commit(MS);
    assert_eq!(scheduler.allowance(&room, false, now), quick);
    scheduler.expire(now + turns::MEMORY);
    assert!(scheduler.rooms.records.is_empty());
}

#[test]
fn only_an_import_by_itself_gets_a_long_turn() {
    let mut scheduler = Scheduler::new(100, 1000);
    let room = name("busy");
    let now = Instant::now();
    scheduler.charge_room(&room, 5, 5 * MS, now);
    let of_user = ask(&room, true, (1, 1), now);
    let of_import = Ask { maker: Maker::Operator, payer: None, page: Some(1), is_import: true, ..of_user };
    let mut runs = |asks: &[Ask<'_>]| rulings(&mut scheduler, asks, now).iter().filter(|it| **it == RUN).count();
    let mut asks = vec![of_import; 100];
    assert_eq!(runs(&asks), 20);
    asks.push(of_user);
    assert_eq!(runs(&asks), 4);
}

#[test]
fn own_calls_yield_only_while_calls_arrive() {
    let mut scheduler = Scheduler::new(100, 1000);
    let now = Instant::now();
    assert_eq!(scheduler.own_calls_max(now), None);
    scheduler.pace_mut().note_call(now);
    scheduler.observe_commit(50 * MS);
    assert_eq!(scheduler.own_calls_max(now), Some(400), "a distant cluster needs larger batches");
    scheduler.observe_commit(MS);
    for _ in 0..50 {
        scheduler.observe_commit(50 * MS);
    }
    assert_eq!(scheduler.own_calls_max(now), Some(64), "load must not enlarge them");
    assert_eq!(scheduler.own_calls_max(now + 1000 * MS), None);
}

#[test]
fn an_address_gets_a_quarter_of_the_time_and_its_users_take_turns() {
    const CALL: Duration = Duration::from_millis(3);
    let mut scheduler = Scheduler::new(1000, 1000);
    let begun = Instant::now();
    let rooms = Vec::from_iter((0..41).map(|nth| name(&format!("r{nth}"))));
    // One user at the address has 39 calls open, and a colleague has one. The last call is from elsewhere.
    let who = |nth: usize| [(1, 1), (1, 2), (2, 3)][nth.saturating_sub(38)];
    let mut now = begun;
    let mut runs = [0_u32; 3];
    while now < begun + Duration::from_secs(20) {
        let asks = Vec::from_iter(rooms.iter().enumerate().map(|(nth, room)| ask(room, true, who(nth), now)));
        let rulings = rulings(&mut scheduler, &asks, now);
        assert_eq!(rulings[40], RUN);
        for nth in (0..asks.len()).filter(|nth| rulings[*nth] == RUN) {
            let time = if nth < 40 { CALL } else { Duration::ZERO };
            now += time;
            scheduler.charge_call(asks[nth].payer, || asks[nth].maker, time, now);
            runs[nth.saturating_sub(38)] += 1;
        }
        now += MS;
    }
    let share = (CALL * (runs[0] + runs[1])).as_secs_f64() / 20.0;
    assert!((0.24..0.27).contains(&share) && runs[0].abs_diff(runs[1]) < 100, "{share}, {runs:?}");
}

/// Returns a scheduler in which one call of the address 1 fills a turn, and in which the user 1 has had the last turn.
fn scheduler_with_costly_address(now: Instant) -> Scheduler {
    let mut scheduler = Scheduler::new(100, 1 << 30);
    scheduler.charge_call(None, || Maker::Operator, Duration::ZERO, now);
    for _ in 0..2 {
        scheduler.charge_call(Some(Payer::Address(1)), || Maker::User(1), 4 * MS, now);
    }
    scheduler
}

#[test]
fn a_turn_goes_to_no_call_behind_a_delayed_one() {
    let now = Instant::now();
    let [large, other, warm] = ["large", "other", "warm"].map(name);
    let first = ask(&large, false, (1, 1), now);
    let of_page = |ask| Ask { page: Some(2), ..ask };
    let needs_space = ask(&other, false, (1, 2), now);
    let last = ask(&warm, true, (1, 2), now);

    // The second call waits for the space that the first has claimed. The third cannot pass the second.
    let in_page = [first, of_page(needs_space), of_page(last)];
    let in_session = [first, Ask { payer: None, may_wait: false, ..needs_space }, last];
    for asks in [in_page, in_session] {
        let mut scheduler = scheduler_with_costly_address(now);
        read_row(&mut scheduler, &large, 2 << 20, now);
        read_row(&mut scheduler, &other, 100, now);
        assert_eq!(rulings(&mut scheduler, &asks, now), [RUN, STAYS, STAYS]);
    }
}

#[test]
fn one_slow_call_among_quick_ones_delays_no_call() {
    let mut scheduler = Scheduler::new(1000, 1000);
    let now = Instant::now();
    let room = name("r");
    let asks = [ask(&room, true, (1, 1), now); 4];
    scheduler.charge_call(None, || Maker::Operator, Duration::ZERO, now);
    for (quick_calls, runs) in [(0, 4), (16, 4), (15, 1)] {
        let times = std::iter::repeat_n(Duration::ZERO, quick_calls).chain([4 * MS]);
        for time in times {
            scheduler.charge_call(asks[0].payer, || asks[0].maker, time, now);
        }
        assert_eq!(rulings(&mut scheduler, &asks, now).into_iter().filter(|it| *it == RUN).count(), runs);
    }
}

#[test]
fn slow_rejections_get_a_hundredth_of_the_time_and_stop_no_colleague() {
    const CALL: Duration = Duration::from_millis(300);
    let mut scheduler = Scheduler::new(1000, 1000);
    let begun = Instant::now();
    let room = name("r");
    let mut now = begun;
    let mut runs = Vec::new();
    let mut colleague_at = begun;
    while now < begun + Duration::from_secs(100) {
        scheduler.expire(now);
        scheduler.charge_call(None, || Maker::Operator, Duration::ZERO, now);
        let [slow, colleague] = [1, 2].map(|user| Ask { page: Some(user.into()), ..ask(&room, true, (1, user), now) });
        colleague_at = if rulings(&mut scheduler, &[colleague], now) == [RUN] { now } else { colleague_at };
        assert!(now - colleague_at < 8 * CALL, "the colleague waits only for the address's share");
        if rulings(&mut scheduler, &[slow], now) == [RUN] {
            runs.push((now - begun).as_secs());
            now += CALL;
            scheduler.charge_call(slow.payer, || slow.maker, CALL, now);
            scheduler.charge_waste(Payer::Address(1), || MethodUse(1), CALL, now);
        }
        now += 10 * MS;
    }
    assert_eq!(runs, [0, 1, 31, 61, 92]);
    let by_route = ask(&room, true, (1, 1), now);
    let failure = Ruling::Fail(Failure { message: method_paused(Duration::from_secs(22)), at: None });
    let by_page = Ask { page: Some(1), has_id: true, ..by_route };
    let schedule =
        scheduler.schedule(&[Ask { has_id: true, ..by_route }, by_page, by_route, by_page], 9, SLEEPERS, now);
    assert_eq!((schedule.rulings, schedule.delays.len()), (vec![AT_CALLER, failure.clone(), AT_NODE, AT_CALLER], 4));
    assert_eq!(rulings(&mut scheduler, &[by_route], now + FAILURE_PAUSE), [failure]);
    assert_eq!(rulings(&mut scheduler, &[ask(&room, true, (2, 1), now)], now), [RUN]);
    now += Duration::from_secs(90);
    scheduler.expire(now);
    assert!(scheduler.admits_all(1, Facts::default(), now));
}

#[test]
fn the_only_caller_is_not_limited() {
    let mut scheduler = Scheduler::new(1000, 1000);
    let now = Instant::now();
    for _ in 0..1000 {
        scheduler.charge_call(Some(Payer::Address(1)), || Maker::User(1), 10 * MS, now);
    }
    for _ in 0..3 {
        scheduler.charge_waste(Payer::Address(1), || MethodUse(1), 200 * MS, now);
    }
    assert!(scheduler.admits_all(1, Facts::default(), now));
}

#[test]
fn an_address_that_loads_much_waits_only_for_sleeping_rooms() {
    let mut scheduler = Scheduler::new(1000, 1000);
    let now = Instant::now();
    let room = name("large");
    scheduler.charge_load(Payer::Address(1), 6 << 20, now);
    let cold = scheduler.schedule(&[ask(&room, false, (1, 1), now)], 1, SLEEPERS, now);
    assert_eq!((cold.reads, cold.delays), (Vec::new(), vec![(0, Delay::Payer)]));
    assert_eq!(rulings(&mut scheduler, &[ask(&room, true, (1, 1), now)], now), [RUN]);
    let later = now + Duration::from_secs(1);
    assert_eq!(scheduler.schedule(&[ask(&room, false, (1, 1), now)], 1, SLEEPERS, later).reads, [room]);
}

#[test]
fn a_read_outlives_the_record_of_a_load_that_was_never_committed() {
    let mut scheduler = Scheduler::new(100, 1000);
    let now = Instant::now();
    let room = name("cold");
    scheduler.rooms.order(&[]);
    scheduler.enter(&room, true, now);
    scheduler.rooms.restart();
    let ticket = scheduler.rooms.begin_read(&room, now).unwrap();
    scheduler.rooms.end_read(ticket, sleeper(1), now);
    assert_eq!(rulings(&mut scheduler, &[ask(&room, false, (1, 1), now)], now), [RUN]);
    scheduler.rooms.order(&[]);
    assert!(scheduler.rooms.sleeper(&room).is_some() && scheduler.rooms.oldest(1, now).is_empty());
}

fn read_row(scheduler: &mut Scheduler, room: &RoomName, bytes: usize, now: Instant) {
    let row = Row { bytes: vec![0; bytes].into(), alarms: Alarms { timer: None, tracks_presence: false } };
    let found = Sleeper { load: Transition::Load { row, converted: None }, json_bytes: None, is_unswept: false };
    let ticket = scheduler.rooms.begin_read(room, now).unwrap();
    scheduler.rooms.end_read(ticket, ReadResult::Sleeper(found), now);
}

#[test]
fn large_rows_are_charged_once_and_tried_one_at_a_time() {
    let mut scheduler = Scheduler::new(100, 1 << 30);
    let now = Instant::now();
    let rooms = ["a", "b", "c"].map(name);
    for room in rooms[..2].iter() {
        read_row(&mut scheduler, room, 20 << 20, now);
    }
    let asks = rooms.each_ref().map(|room| ask(room, false, (1, 1), now));
    let schedule = scheduler.schedule(&asks, usize::MAX, SLEEPERS, now);
    assert_eq!((schedule.rulings, schedule.reads), (vec![RUN, STAYS, STAYS], Vec::new()));
    scheduler.schedule(&asks, usize::MAX, SLEEPERS, now);
    for room in rooms[..2].iter() {
        scheduler.rooms.release(room);
    }
    assert_eq!(scheduler.schedule(&asks[2..], usize::MAX, SLEEPERS, now + 400 * MS).reads, []);
    assert_eq!(scheduler.schedule(&asks[2..], usize::MAX, SLEEPERS, now + 600 * MS).reads, rooms[2..]);
}

#[test]
fn one_payers_rows_keep_neither_other_rows_nor_new_calls_out() {
    let mut scheduler = Scheduler::new(100, 1 << 30);
    let now = Instant::now();
    let rooms = ["a", "b", "c"].map(name);
    for room in rooms.iter() {
        read_row(&mut scheduler, room, 100_000, now);
    }
    let asks = [(0, 1), (1, 1), (2, 2)].map(|(nth, address)| ask(&rooms[nth], false, (address, 1), now - READ_GRACE));
    let schedule = scheduler.schedule(&asks, usize::MAX, SLEEPERS, now);
    assert_eq!((schedule.rulings, schedule.has_more), (vec![RUN, AT_NODE, RUN], false));
}

#[test]
fn the_leader_takes_new_calls_while_large_rows_wait_behind_a_read() {
    let mut scheduler = Scheduler::new(100, 1 << 30);
    let now = Instant::now();
    let rooms = ["a", "b", "c"].map(name);
    for room in rooms[1..].iter() {
        read_row(&mut scheduler, room, 2 << 20, now);
    }
    let asks = rooms.each_ref().map(|room| Ask { payer: None, may_wait: false, ..ask(room, false, (1, 1), now) });
    let schedule = scheduler.schedule(&asks, usize::MAX, SLEEPERS, now);
    assert_eq!((schedule.rulings, schedule.has_more), (vec![STAYS; 3], false));
}

#[test]
fn timers_and_a_sweep_share_a_pace_while_calls_arrive() {
    // The size of the rows, the time between two passes, and the number of rooms that each cause loads in 20 s.
    for (bytes, step, expected) in [(100, 1, 10_000), (100, 3, 10_000), (100, 20, 10_000), (100_000, 1, 240)] {
        let mut scheduler = Scheduler::new(100, 1000);
        let begun = Instant::now();
        let room = name("awake");
        assert_eq!(scheduler.pace.allowance(begun), Ok(usize::MAX));
        let mut loaded = [0_usize; 3];
        for now in (0..20_000).step_by(step).map(|ms| begun + ms * MS) {
            rulings(&mut scheduler, &[ask(&room, true, (1, 1), now)], now);
            let cause = scheduler.pace.causes()[1];
            let rooms = scheduler.pace.allowance(now).inspect_err(|until| assert!(*until > now)).unwrap_or(0);
            assert!(now == begun || rooms * bytes <= 100_000, "{rooms} rooms at once");
            assert!(now > begun || rooms <= 8, "the loads begin with {rooms} rooms");
            scheduler.pace.charge_reads(cause, rooms, now);
            for _ in 0..rooms {
                scheduler.pace.charge_load(bytes, now);
            }
            loaded[cause as usize] += rooms;
        }
        assert!(
            loaded[1..].iter().all(|count| count.abs_diff(expected) < 100),
            "{loaded:?} for {bytes} bytes and {step} ms"
        );
        assert_eq!(scheduler.pace.allowance(begun + 21_000 * MS), Ok(usize::MAX));
    }
}

/// Checks the order of rulings for any calls: a session's calls leave the leader in order, an ordered call is never passed,
/// and a page's call never runs after one of its earlier calls was delayed.
#[test]
fn seeded_calls_keep_their_order() {
    let rooms = ["a", "b", "c", "d"].map(name);
    for seed in 0..500 {
        let random = &mut Random::new(seed);
        let mut scheduler = Scheduler::new(100, 1000);
        let now = Instant::now();
        scheduler.charge_room(&rooms[0], 1, 3 * MS, now);
        let ticket = scheduler.rooms.begin_read(&rooms[3], now).unwrap();
        scheduler.rooms.end_read(ticket, sleeper(0), now);
        let asks = Vec::from_iter((0..random.below(30)).map(|_| {
            let room = random.below(4) as usize;
            let session = random.below(2);
            let page = random.below(5);
            let plain = ask(&rooms[room], room < 2, (1, 1), now + MS * random.below(4) as u32);
            let page = (page < 2).then_some(u128::from(2 * page + session));
            Ask { session: Some(SessionKey(session)), page, may_wait: page.is_some() || random.below(4) > 0, ..plain }
        }));
        let most = 1 + random.below(20) as usize;
        let rulings = scheduler.schedule(&asks, most, SLEEPERS, now + 3 * MS).rulings;
        assert!(rulings.iter().filter(|ruling| **ruling == RUN).count() <= most, "seed {seed}");
        assert!(rulings.contains(&RUN) || !rulings.contains(&AT_NODE), "seed {seed} returns calls for nothing");
        for (at, (ask, ruling)) in asks.iter().zip(&rulings).enumerate() {
            assert!(ask.may_wait || [RUN, STAYS].contains(ruling), "seed {seed}");
            assert!(*ruling != RUN || ask.room.is_some_and(|room| *room.name != rooms[2]), "seed {seed}");
            for (earlier, before) in asks.iter().zip(&rulings).take(at).filter(|(it, _)| it.session == ask.session) {
                assert!(*before != STAYS || *ruling == STAYS, "seed {seed}");
                assert!(
                    earlier.page.is_none_or(|it| Some(it) != ask.page) || *before == RUN || *ruling != RUN,
                    "seed {seed}"
                );
            }
        }
    }
}

/// Checks that the leader is never idle while the first of its calls needs nothing but a turn.
#[test]
fn seeded_calls_do_not_wait_for_each_other() {
    let rooms = ["awake", "large", "small", "unread"].map(name);
    for seed in 0..2000 {
        let random = &mut Random::new(seed);
        let now = Instant::now();
        let mut scheduler = scheduler_with_costly_address(now);
        read_row(&mut scheduler, &rooms[1], [100, 100_000, 2 << 20][random.below(3) as usize], now);
        read_row(&mut scheduler, &rooms[2], 100, now);
        if random.below(2) == 0 {
            scheduler.charge_room(&rooms[0], 1, 4 * MS, now);
        }
        let asks = Vec::from_iter((0..1 + random.below(8)).map(|position| {
            let room = random.below(if position == 0 { 3 } else { 4 }) as usize;
            let user = 1 + random.below(3);
            let plain = Ask { session: Some(SessionKey(user % 2)), ..ask(&rooms[room], room == 0, (1, user), now) };
            match random.below(4) {
                0 => Ask { payer: None, may_wait: false, ..plain },
                1 => plain,
                _ => Ask { page: Some(user.into()), ..plain },
            }
        }));
        assert!(rulings(&mut scheduler, &asks, now + READ_GRACE).contains(&RUN), "seed {seed}");
    }
}

/// Compares the records with a model in which each room is awake, sleeps in some version, or does not exist.
#[test]
fn seeded_events_leave_no_stale_read_and_no_record_behind() {
    let names = Vec::from_iter((0..6).map(|nth| name(&format!("r{nth}"))));
    for seed in 0..300 {
        let random = &mut Random::new(seed);
        let mut scheduler = Scheduler::new(100, 1000);
        let mut now = Instant::now();
        let mut awake = BTreeSet::new();
        let mut asleep = BTreeMap::<RoomName, u8>::new();
        let mut reads = Vec::new();
        let mut measuring = Vec::new();
        scheduler.rooms.order(&[]);
        for step in 0..300_u32 {
            now += MS * random.below(300) as u32;
            let room = &names[random.below(6) as usize];
            let rooms = &mut scheduler.rooms;
            let is_awake = awake.contains(room);
            match random.below(10) {
                0 | 1 if is_awake || matches!(rooms.found(room), Some(ReadResult::Missing)) => {
                    awake.insert(room.clone());
                    rooms.change(room, || 1);
                }
                2 if is_awake => {
                    awake.remove(room);
                    asleep.extend((random.below(4) > 0).then(|| (room.clone(), step as u8)));
                    rooms.leave(room);
                }
                3 if !is_awake => {
                    let found = asleep.get(room).map_or(ReadResult::Missing, |version| sleeper(*version));
                    reads.extend(rooms.begin_read(room, now).map(|ticket| (ticket, found)));
                }
                4 if !reads.is_empty() => {
                    let (ticket, found) = reads.swap_remove(random.below(reads.len() as u64) as usize);
                    rooms.end_read(ticket, found, now);
                }
                5 if !is_awake && rooms.sleeper(room).is_some() => {
                    asleep.remove(room);
                    awake.insert(room.clone());
                    scheduler.enter(room, random.below(2) == 0, now);
                }
                6 if !is_awake => rooms.want(room, Cause::ALL[random.below(3) as usize]),
                6 => rooms.hold(room, now + 500 * MS),
                7 if measuring.is_empty() => measuring = rooms.begin_measuring(3, now),
                7 => {
                    let bytes = [None, Some(10), Some(900), Some(200_000)][random.below(4) as usize];
                    for room in measuring.drain(..) {
                        rooms.end_measuring(&room, bytes, now);
                    }
                }
                8 if random.below(8) == 0 => {
                    rooms.restart();
                    rooms.order(&Vec::from_iter(awake.iter().cloned()));
                }
                _ => scheduler.expire(now),
            }
            scheduler.rooms.check();
            for room in names.iter().filter(|room| !awake.contains(*room) && scheduler.rooms.found(room).is_some()) {
                let found = scheduler.rooms.sleeper(room).and_then(|it| it.load.loaded()).map(|bytes| bytes[0]);
                assert_eq!(found, asleep.get(room).copied(), "seed {seed}, step {step}");
            }
            let oldest = scheduler.rooms.oldest(usize::MAX, now);
            assert!(oldest.iter().all(|room| awake.contains(room)), "seed {seed}, step {step}");
        }
        for room in &names {
            scheduler.rooms.dismiss(room);
            scheduler.rooms.leave(room);
        }
        assert!(scheduler.rooms.records.is_empty(), "seed {seed}");
    }
}
