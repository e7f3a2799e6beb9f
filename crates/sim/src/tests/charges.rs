//! Tests "no customer is charged twice" with a model of the payment provider.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use conflux::{Container, Context, EffectCall, EffectError, EffectOutcome, Effects, Never};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::{Kept, Looked, Promise, Simulation};

#[derive(Clone, Debug, Serialize, Deserialize)]
enum Method {
    Buy(u64),
    Charged(String, EffectOutcome),
}

#[derive(Clone, Default, Serialize, Deserialize)]
struct State {
    customers: BTreeSet<u64>,
    /// The customer of each open charge.
    charges: BTreeMap<String, u64>,
}

struct Shop {
    /// Whether the shop mistakes an error for "not charged", and charges again under a new id.
    retries: bool,
}

impl Container for Shop {
    type State = State;
    type Method = Method;
    type Action = Method;
    type Rejection = Never;

    fn initial(&self) -> State {
        State::default()
    }

    fn decide(&self, state: &State, method: Method, _: &Context<'_>) -> Result<Option<Method>, Never> {
        Ok(Some(method).filter(|method| !matches!(method, Method::Buy(customer) if state.customers.contains(customer))))
    }

    fn reduce(&self, state: &mut State, action: &Method, context: &Context<'_>) {
        let customer = match action {
            Method::Buy(customer) => Some(*customer),
            Method::Charged(id, outcome) => {
                state.charges.remove(id).filter(|_| self.retries && matches!(outcome, EffectOutcome::Error(_)))
            }
        };
        state.customers.extend(customer);
        state.charges.extend(customer.map(|customer| (context.uuid(), customer)));
    }

    fn effects(&self, state: &State, effects: &mut Effects<Method>) {
        for (id, customer) in &state.charges {
            effects.add(id, "charge", customer, Method::Charged);
        }
    }
}

/// The idempotency keys under which the provider has charged each customer.
type Charges = BTreeMap<u64, BTreeSet<String>>;

fn charge(charges: &mut Charges, call: &EffectCall) -> Result<Value, EffectError> {
    charges.entry(call.arguments()?).or_default().insert(call.key());
    Ok(Value::Null)
}

fn charged_once(charges: &Charges, _: &State) -> Result<(), String> {
    match charges.iter().find(|(_, keys)| keys.len() > 1) {
        Some((customer, keys)) => Err(format!("customer {customer} was charged {} times", keys.len())),
        None => Ok(()),
    }
}

fn shop(retries: bool) -> Simulation<Shop> {
    let simulation = crate::check(Shop { retries }).calls(|random| Method::Buy(random.below(200)));
    simulation.effect("charge", charge, charged_once).nodes(1).faults([]).length(Duration::from_secs(4)).seeds(0..1)
}

#[test]
fn a_retry_under_a_new_id_charges_twice() {
    let wrong = |seed| shop(true).run_one(seed, &Kept::default(), Looked::default()).expect("it can be run").wrong;
    let wrong = (0..3).find_map(wrong).expect("a customer is charged twice");
    assert!(wrong.promise == Promise::Receiver && wrong.what.contains("was charged"), "{wrong}");
}

#[test]
fn repeats_under_one_id_charge_once() {
    let passed = shop(false).try_run().unwrap_or_else(|failed| panic!("{failed}"));
    assert!(passed.tally.get("effect: received again") > 0, "{passed}");
    assert!(passed.summary().contains(" were repeats; "), "{passed}");
}
