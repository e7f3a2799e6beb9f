//! The accounts as containers of conflux, in Rust and in JavaScript.

use std::fmt;

use conflux::{Container, Context};
use conflux_script::{Method, Options, ScriptContainer};
use imbl::Vector;
use serde::{Deserialize, Serialize};

/// Money that goes from one account to another.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Transfer {
    pub(crate) from: u32,
    pub(crate) to: u32,
    pub(crate) amount: i64,
}

/// The balances by account, in a persistent vector, as `docs/rust/containers.md` recommends for large states.
pub(crate) struct Accounts {
    pub(crate) count: u32,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Short;

impl fmt::Display for Short {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the balance is short")
    }
}

impl Container for Accounts {
    type State = Vector<i64>;
    type Method = Transfer;
    type Action = Transfer;
    type Rejection = Short;

    fn initial(&self) -> Vector<i64> {
        (0..self.count).map(|_| BALANCE).collect()
    }

    fn decide(&self, balances: &Vector<i64>, transfer: Transfer, _: &Context<'_>) -> Result<Option<Transfer>, Short> {
        if balances[transfer.from as usize] < transfer.amount { Err(Short) } else { Ok(Some(transfer)) }
    }

    fn reduce(&self, balances: &mut Vector<i64>, transfer: &Transfer, _: &Context<'_>) {
        balances[transfer.from as usize] -= transfer.amount;
        balances[transfer.to as usize] += transfer.amount;
    }
}

/// The same in JavaScript.
pub(crate) fn script(accounts: u32) -> Result<ScriptContainer, String> {
    let size = format!("export const accounts = {accounts}\nexport const balance = {BALANCE}\n");
    let files = [("accounts.js", include_str!("accounts.js")), ("size.js", &*size)];
    ScriptContainer::from_sources("accounts.js", files, Options::default()).map_err(|error| error.to_string())
}

/// The call of the script for a transfer.
pub(crate) fn script_method(transfer: &Transfer) -> Method {
    Method::new("transfer", vec![transfer.from.into(), transfer.to.into(), transfer.amount.into()])
}

/// The balance of each account at the start.
pub(crate) const BALANCE: i64 = 1_000_000;
