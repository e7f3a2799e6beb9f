//! The option `--local` of the commands that read.

use clap::Args;
use conflux_http::client::{Client, ClientError};

use crate::commands::remote::exit_status::RemoteError;

/// Whether a read must be current.
#[derive(Clone, Copy, Debug, Args)]
pub(crate) struct Freshness {
    /// Read the node's own copy, which needs no leader, but may be outdated
    #[arg(long)]
    pub(super) local: bool,
}

impl Freshness {
    /// Runs `read` with a client of this freshness. If a current read is not possible, the error names the option.
    pub(super) fn read<T>(
        self,
        client: Client,
        read: impl FnOnce(&Client) -> Result<T, RemoteError>,
    ) -> Result<T, RemoteError> {
        let mut result = read(&client.local(self.local));
        if !self.local
            && let Err(RemoteError::Client(ClientError::Refused { refusal, .. })) = &mut result
            && refusal.code == "not_readable"
        {
            refusal.message.push_str("; if the node has no leader, --local reads its own copy, which may be outdated");
        }
        result
    }
}
