//! `conflux member`: lists and changes the cluster's members.

use conflux_http::MemberReport;
use conflux_http::client::MemberChange;

use crate::commands::remote::args::{MemberCommand, Named};
use crate::commands::remote::exit_status::{RemoteError, print_answer, print_line};
use crate::ui::columns::aligned;
use crate::ui::exit::Exit;
use crate::ui::progress::waiting;

pub(super) fn run(command: MemberCommand) -> Result<Exit, RemoteError> {
    let (change, Named { name, at }) = match command {
        MemberCommand::List { json, at } => return show(&at.client()?.members()?, json),
        MemberCommand::Add(named) => (MemberChange::Add, named),
        MemberCommand::Promote(named) => (MemberChange::Promote, named),
        MemberCommand::Demote(named) => (MemberChange::Demote, named),
        MemberCommand::Remove(named) => (MemberChange::Remove, named),
    };
    let client = at.client()?;
    match waiting("changing the members", || client.change_member(change, &name))? {
        Some(members) => show(&members, false),
        None => {
            print_line(&format!("{}: the change is recorded, but not complete yet", conflux::text::one_line(&name)))?;
            Ok(Exit::Unknown)
        }
    }
}

fn show(members: &[MemberReport], json: bool) -> Result<Exit, RemoteError> {
    if json {
        return print_answer(&serde_json::to_value(members).expect("the report contains only strings and numbers"));
    }
    let yes = |yes: bool| if yes { "yes" } else { "no" }.to_owned();
    let mut table =
        vec![["id", "incarnation", "votes", "seat", "leads", "caught up", "silent"].map(str::to_owned).to_vec()];
    for member in members {
        table.push(vec![
            member.name.clone(),
            member.incarnation.clone().unwrap_or_else(|| "not joined yet".into()),
            yes(member.votes),
            yes(member.seated),
            yes(member.leads),
            member.caught_up.map_or_else(|| "-".into(), yes),
            member.silent_ms.map_or_else(|| "-".into(), |silent| format!("{silent} ms")),
        ]);
    }
    print_answer(&aligned(&table))
}
