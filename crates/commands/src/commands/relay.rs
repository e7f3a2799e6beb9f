//! `conflux relay`: forwards messages between nodes that can only make outbound connections.

use std::path::Path;

use conflux::channel::websocket::{Relay, RelayOptions};

use crate::args::values::socket;
use crate::process::interrupt::Interrupt;
use crate::ui::exit::{Exit, Refusal};
use crate::ui::output::{say, tell};

pub(crate) const RELAY_EXAMPLES: &str = "\
The relay can read the nodes' messages, but cannot forge them, as it does not have their key. On networks that you do not
trust, put it behind a server with TLS.

Examples:
  conflux relay
  conflux relay --listen 0.0.0.0:9000 --token-file rooms.txt";

pub(crate) async fn run(listen: &str, token_file: Option<&Path>, insecure: bool) -> Result<Exit, Refusal> {
    let listen = socket("--listen", listen, "ws", true)?;
    let mut options = RelayOptions::new(listen).insecure(insecure);
    if let Some(file) = token_file {
        options =
            options.rooms_from_file(file).map_err(|error| Refusal::naming(file, &error).of_option("--token-file"))?;
    }
    let mut interrupt = Interrupt::listen();
    let relay = Relay::bind(options).await.map_err(Refusal::new)?;
    // Keep serving even if the output cannot be written.
    if let Err(refusal) = say!("relays at ws://{}/ROOM", relay.local_address())
        && !refusal.is_quiet()
    {
        tell!("{refusal}");
    }
    interrupt.happened().await;
    relay.close().await;
    Ok(Exit::Good)
}
