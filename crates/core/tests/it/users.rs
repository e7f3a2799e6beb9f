//! The leader's rules for calls from pages.

use conflux_core::fork::UserCalls;
use conflux_core::ids::PageCall;
use conflux_core::{
    Addendum, CallNumber, Caller, ChosenId, Container, Context, Digest, FirstTries, Fork, Incarnation, Never, Random,
    RandomKey, Request, Retention, Stamps, UserCall, Users,
};

use crate::common::{apply, fork, opened, restored, session};

/// Records each call with its caller. The call 0 is internal.
struct Calls;

/// For this call, the reducer records a random value instead of the caller.
const DRAW: u64 = u64::MAX;

impl Container for Calls {
    type State = Vec<(String, u64)>;
    type Method = u64;
    type Action = (String, u64);
    type Rejection = Never;

    fn initial(&self) -> Self::State {
        Vec::new()
    }

    fn decide(&self, _: &Self::State, call: u64, context: &Context<'_>) -> Result<Option<Self::Action>, Never> {
        Ok(Some((context.caller().map_or("operator", Caller::id).into(), call)))
    }

    fn reduce(&self, state: &mut Self::State, action: &Self::Action, context: &Context<'_>) {
        state.push(if action.1 == DRAW { (context.uuid(), DRAW) } else { action.clone() });
    }

    fn users(&self) -> Users<Self::State, u64> {
        Users::new(|call| *call > 0).view("nothing", |_, _, ()| Ok(()))
    }
}

#[test]
fn a_refused_call_does_not_shift_the_random_streams_of_replicas() {
    let mut store = opened(Calls);
    let key = store.sessions().key(&session("a", 1)).unwrap();
    let mut leader = fork(&store);
    let calls = (CallNumber::FIRST.0..).map(CallNumber).zip([DRAW, 0, DRAW]);
    let user_calls = calls.clone().map(|(number, _)| ((key, number), user_call("anna", None))).collect();
    for counter in 1001..=1002 {
        let request = |(number, method)| Request::Call {
            session: key,
            number,
            floor: CallNumber::FIRST,
            chosen: None,
            audit: None,
            method,
        };
        leader.attach(Some(Addendum::new(RandomKey([1; 32]), Vec::new())));
        let requests = calls.clone().map(request).collect();
        let batch =
            leader.batch_of_users(counter, Stamps::default(), 0, requests, (&FirstTries::new(), &user_calls), true);
        apply(&mut store, &batch.unwrap().unwrap());
    }
    assert_eq!((store.state().len(), store.state()), (2, leader.store().state()));
}

#[test]
fn pages_cannot_grow_a_full_table_by_skipping_numbers() {
    let store = opened(Calls);
    let mut next = CallNumber::FIRST;
    let key = store.sessions().key(&session("a", 1)).unwrap();
    let mut leader = Fork::new(store, 9, Incarnation(1), Retention { chosen_ids_max: 4, ..Retention::default() });
    for (counter, (pages, numbers)) in (1..).zip([(0..0, 0..0), (0..9, 1..2), (0..3, 17..33)]) {
        let mut requests = Vec::new();
        let mut user_calls = UserCalls::new();
        for (page, number) in pages.flat_map(|page| numbers.clone().map(move |number| (page, number))) {
            let chosen = Some(Box::new(ChosenId { id: PageCall { page, number }.to_string().into(), call: Digest(1) }));
            requests.push(Request::Call {
                session: key,
                number: next,
                floor: next,
                chosen,
                audit: None,
                method: number,
            });
            user_calls.insert((key, next), user_call("anna", Some(numbers.start)));
            next = next.next();
        }
        leader.attach(Some(Addendum::new(RandomKey([1; 32]), Vec::new())));
        leader
            .batch_of_users(counter, Stamps::default(), 0, requests, (&FirstTries::new(), &user_calls), true)
            .unwrap();
    }
    assert_eq!((leader.store().state().len(), leader.store().sessions().chosen_count()), (6, 3));
}

fn user_call(user: &str, oldest_open: Option<u64>) -> UserCall {
    UserCall { requester: Caller::new(user).ok().into(), oldest_open, ..UserCall::default() }
}

/// Pages are untrusted: they repeat, skip and reorder numbers, and reuse them for other calls.
#[test]
fn any_numbers_from_pages_take_effect_once_in_order_and_halt_no_replica() {
    for seed in 0..40 {
        let mut random = Random::new(seed);
        let mut store = opened(Calls);
        let mut next = CallNumber::FIRST;
        let key = store.sessions().key(&session("a", 1)).unwrap();
        let mut leader = fork(&store);
        for round in 0..30 {
            let mut requests = Vec::new();
            let mut user_calls = UserCalls::new();
            for _ in 0..=random.below(24) {
                let page = random.below(2);
                let number = (round * 3 + random.below(6)).saturating_sub(random.below(2) * random.below(20)).max(1);
                let id = PageCall { page: page.into(), number }.to_string().into();
                let chosen = Some(Box::new(ChosenId { id, call: Digest(1 + u128::from(random.below(2))) }));
                let method = if random.below(10) == 0 { 0 } else { number };
                requests.push(Request::Call { session: key, number: next, floor: next, chosen, audit: None, method });
                let oldest_open = Some(number.saturating_sub(random.below(3)).max(1));
                user_calls.insert((key, next), user_call(&page.to_string(), oldest_open));
                next = next.next();
            }
            leader.attach(Some(Addendum::new(RandomKey([1; 32]), Vec::new())));
            // The first batch only raises the format level, as the opening of a session does in a node.
            if round == 0 {
                apply(&mut store, &leader.batch(1000, Stamps::default(), 0, Vec::new(), true).unwrap().unwrap());
                leader.attach(Some(Addendum::new(RandomKey([1; 32]), Vec::new())));
            }
            let batch = leader.batch_of_users(
                1001 + round,
                Stamps::default(),
                0,
                requests,
                (&FirstTries::new(), &user_calls),
                false,
            );
            apply(&mut store, &batch.unwrap_or_else(|halt| panic!("seed {seed}: {halt}")).unwrap());
            store = restored(&store);
            // A refused call ends its batch.
            next = leader.next(key).unwrap();
        }
        assert!(store.state().len() > 20 && store.state().iter().all(|(who, call)| who != "operator" && *call > 0));
        for page in ["0", "1"] {
            let numbers = store.state().iter().filter(|(who, _)| who == page).map(|(_, number)| number);
            assert!(numbers.is_sorted_by(|a, b| a < b), "seed {seed}: {:?}", store.state());
        }
        assert!(store.sessions().chosen_count() <= 2 * PageCall::WINDOW as usize);
    }
}
