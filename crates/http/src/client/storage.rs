//! Requests that concern the stored data: backups, incidents, snapshots and purges.

use std::cell::Cell;
use std::fs::File;
use std::io::{self, Read, Seek, Write};
use std::time::Duration;

use bytes::Bytes;
use conflux::BaseRequest;
use serde_json::{Value, json};
use ureq::Body;
use ureq::http::{Response, StatusCode};

use super::address::Address;
use super::failover::{Need, may_be_asked_again};
use super::request::RequestTimeouts;
use super::response::{read_file, read_good};
use super::{Client, ClientError, WORK_TIME};
use crate::protocol::status::SnapshotReport;

/// The timeout for a backup that is written to a file.
const DOWNLOAD_TIME: Duration = Duration::from_secs(6 * 3600);

impl Client {
    /// Returns a backup of everything committed, in the format that `conflux::Backup::decode` reads.
    ///
    /// # Errors
    /// Fails if no node responds or none has a leader.
    pub fn backup(&self) -> Result<Bytes, ClientError> {
        self.file("/backup")
    }

    /// Like [`backup`](Self::backup), for a backup of any size. Replaces the content of `file`.
    ///
    /// # Errors
    /// As [`backup`](Self::backup). The inner error is that of writing the file.
    pub fn backup_into(&self, file: &File) -> Result<io::Result<()>, ClientError> {
        self.download_backup("/backup", file)
    }

    /// Like [`backup_into`](Self::backup_into), but leaves out the sleeping rooms that the node cannot read.
    ///
    /// # Errors
    /// As [`backup_into`](Self::backup_into).
    pub fn backup_of_undamaged_into(&self, file: &File) -> Result<io::Result<()>, ClientError> {
        self.download_backup("/backup?skip_damaged=true", file)
    }

    /// Makes the leader upload the whole state to the continuous backup. See [`conflux::Node::take_base`].
    ///
    /// # Errors
    /// Fails with the code `refused` if the bucket fails or the cluster has no such backup. Returns [`ClientError::Lost`] if
    /// the leader needs more than ten minutes; it then continues.
    pub fn take_base(&self, request: BaseRequest) -> Result<(), ClientError> {
        let body =
            json!({"take_over": request == BaseRequest::TakeOver, "if_damaged": request == BaseRequest::IfDamaged});
        // A repetition at the next address would upload a second base, so each address may use the whole timeout.
        let turn = RequestTimeouts { head: WORK_TIME, whole: WORK_TIME };
        let ask = |address: &Address, _| self.post(address, "/base", &body, turn);
        let lost = |address: &Address, why| Err(ClientError::Lost { address: address.to_string(), why });
        self.in_turn_until(Need::Leader, ask, WORK_TIME, read_good::<Value>, lost).map(drop)
    }

    /// Downloads the snapshot, log and status of the first node that responds, so that a failure can be replayed.
    /// `conflux::Incident::decode` reads the bytes.
    ///
    /// # Errors
    /// Fails if no node responds or its snapshot cannot be read.
    pub fn incident(&self) -> Result<Bytes, ClientError> {
        self.file("/incident")
    }

    /// Makes the first node that responds take a snapshot and compact its log.
    ///
    /// # Errors
    /// Fails if no node responds successfully.
    pub fn snapshot(&self) -> Result<SnapshotReport, ClientError> {
        let ask = |address: &Address, turn| self.post(address, "/snapshot", &json!({}), turn);
        self.in_turn_until(Need::Node, ask, WORK_TIME, read_good, may_be_asked_again)
    }

    /// Makes all members forget what is not in the present state. See [`conflux::Node::purge`].
    ///
    /// # Errors
    /// Fails if no node responds, or no leader commits the purge.
    pub fn purge(&self) -> Result<conflux::Purge, ClientError> {
        let ask = |address: &Address, turn| self.post(address, "/purge", &json!({}), turn);
        self.in_turn_until(Need::Node, ask, WORK_TIME, read_good, may_be_asked_again)
    }

    /// Sets the cluster's time back to the voters' clocks. See [`conflux::Node::reset_time`].
    ///
    /// # Errors
    /// Fails if no node responds, or the leader refuses.
    pub fn reset_time(&self) -> Result<conflux::TimeReset, ClientError> {
        let ask = |address: &Address, turn| self.post(address, "/reset-time", &json!({}), turn);
        self.in_turn_until(Need::Leader, ask, WORK_TIME, read_good, may_be_asked_again)
    }

    /// Returns the rooms of `scope` at one index, as the lines of a [`conflux::RoomExport`]. Reading fails if the download
    /// breaks off.
    ///
    /// # Errors
    /// Fails if no node responds, or the container has no rooms.
    pub fn export_rooms(&self, scope: &conflux::RoomScope) -> Result<impl Read + use<>, ClientError> {
        let lines = Cell::new(None);
        let ask = |address: &Address, turn| {
            let turn = RequestTimeouts { whole: DOWNLOAD_TIME, ..turn };
            let response = self.post(address, "/rooms/export", &json!(scope), turn)?;
            if response.status() != StatusCode::OK {
                return Ok(response);
            }
            lines.set(Some(response.into_body().into_reader()));
            Ok(Response::new(Body::builder().data([])))
        };
        self.in_turn_until(Need::Leader, ask, WORK_TIME, read_file, may_be_asked_again)?;
        Ok(lines.take().expect("a node has answered with the status 200"))
    }

    fn download_backup(&self, path: &str, mut file: &File) -> Result<io::Result<()>, ClientError> {
        let output = file;
        let unwritten = Cell::new(None);
        let has_begun = Cell::new(false);
        let download = |address: &Address, turn| {
            let response = self.ask(address, path, RequestTimeouts { whole: DOWNLOAD_TIME, ..turn })?;
            if response.status() != StatusCode::OK {
                return Ok(response);
            }
            has_begun.set(true);
            let mut body = response.into_body().into_reader();
            let mut piece = vec![0; 1 << 20];
            let mut output = output;
            let mut written = output.set_len(0).and_then(|()| output.rewind());
            while written.is_ok()
                && let count @ 1.. = body.read(&mut piece)?
            {
                written = output.write_all(&piece[..count]);
            }
            unwritten.set(written.err());
            Ok(Response::new(Body::builder().data([])))
        };
        // A node that finds damage can only break off the download. It refuses the next one with the reason.
        let ask = |address: &Address, turn| {
            has_begun.set(false);
            download(address, turn).or_else(|error| if has_begun.get() { download(address, turn) } else { Err(error) })
        };
        self.in_turn_until(Need::Leader, ask, WORK_TIME, read_file, may_be_asked_again)?;
        Ok(unwritten.take().map_or_else(|| file.flush(), Err))
    }
}
