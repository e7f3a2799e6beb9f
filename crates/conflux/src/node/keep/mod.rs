//! Uploads the [continuous backup](crate::keep) while this node leads.
//!
//! The modules build on each other in this order:
//!
//! - `error` names the steps, and the reasons why they fail.
//! - `report` holds the status of the backup, and `orders` the requests of operators.
//! - `uploader` holds the state that all terms share.
//! - `term` uploads the batches and the bases of one term.
//! - `survey` decides whether this cluster may write to the bucket, `prune` deletes, and `read_back` looks for damage.
//! - `upkeep` decides which of those steps comes next.

mod error;
mod orders;
mod prune;
mod read_back;
pub(crate) mod report;
mod survey;
mod term;
mod upkeep;
mod uploader;

use std::sync::atomic::Ordering;

use futures_util::future::join;
use tokio::time::{sleep, timeout};

pub use self::orders::BaseRequest;
use self::term::UploadTerm;
use self::upkeep::Upkeep;
use self::uploader::{LAST_UPLOAD_MAX, POLL};
pub(crate) use self::uploader::{NoBackup, Uploader};

impl Uploader {
    /// Runs until the node closes.
    pub(super) async fn run(&self) {
        let has_cluster = async {
            while self.node.cluster() == 0 {
                sleep(POLL).await;
            }
        };
        tokio::select! {
            biased;
            () = has_cluster => {}
            () = self.guard_founding() => {}
        }
        let mut based_code = None;
        loop {
            if let Some(number) = self.node.engine.leading() {
                self.is_active.store(true, Ordering::Relaxed);
                let term = UploadTerm::new(self, number);
                let ends = async {
                    while self.node.engine.leading() == Some(number) {
                        sleep(POLL).await;
                    }
                };
                tokio::select! {
                    biased;
                    () = ends => {}
                    _ = join(Upkeep::new(&term, &mut based_code).run(), term.run()) => {}
                }
                // The next leader may be closing, too.
                let _ = timeout(LAST_UPLOAD_MAX, term.send_all()).await;
                self.report.end_term();
                self.orders.clear();
                self.is_active.store(false, Ordering::Relaxed);
            } else if self.node.engine.view().leader.is_some() {
                self.trim();
            }
            sleep(POLL).await;
        }
    }
}
