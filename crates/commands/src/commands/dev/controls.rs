//! Kills and restarts nodes and disturbs the network, for input lines and for the devtools page.

use std::future::{Future, pending};
use std::pin::pin;

use tokio::sync::mpsc;

use crate::commands::dev::meta_output::MetaReport;
use crate::commands::dev::prompt::{self, News};
use crate::local_cluster::Cluster;
use crate::local_cluster::devtools::{Control, ControlRequest};
use crate::ui::exit::Refusal;

pub(crate) async fn apply(cluster: &mut Cluster, control: Control) -> Result<MetaReport, Refusal> {
    let wiped = matches!(control, Control::Wipe { .. });
    Ok(match control {
        Control::Kill { node } => {
            let node = if node == "leader" { cluster.leader()? } else { node };
            cluster.kill(&node).await?;
            MetaReport::Killed { node }
        }
        Control::Restart { node } | Control::Wipe { node } => {
            let was_up = cluster.restart(&node, wiped).await?;
            MetaReport::Restarted { node, wiped, was_up }
        }
        Control::Cut { node } => MetaReport::Partitioned { groups: cluster.cut(node)? },
        Control::Heal {} => {
            cluster.heal();
            MetaReport::Healed
        }
        Control::Delay { ms } => {
            cluster.delay(ms);
            MetaReport::Delayed { ms }
        }
    })
}

/// Applies a control from the devtools server. The report goes to standard error or above the prompt, because standard
/// output has only the answers to input lines.
pub(crate) async fn answer(request: ControlRequest, cluster: &mut Cluster, news: Option<&News>) {
    let ControlRequest { control, done } = request;
    let result = apply(cluster, control).await;
    let text = result.as_ref().map_or_else(ToString::to_string, ToString::to_string);
    prompt::announce(&format!("devtools: {text}"), cluster, news);
    // The client may have disconnected.
    let _ = done.send(result.map(drop));
}

/// The controls that arrive from the devtools server, if there is one.
pub(crate) struct Controls(Option<mpsc::Receiver<ControlRequest>>);

impl Controls {
    pub(crate) fn of(cluster: &mut Cluster) -> Controls {
        Controls(cluster.take_controls())
    }

    /// Waits for the next control. Never completes without a server.
    pub(crate) async fn recv(&mut self) -> ControlRequest {
        if let Some(requests) = &mut self.0
            && let Some(request) = requests.recv().await
        {
            return request;
        }
        pending().await
    }

    /// Awaits `wait` and answers controls meanwhile, because a pending call may need one to get its quorum back.
    ///
    /// A timeout belongs inside `wait`: dropping this future could leave a node half restarted.
    pub(crate) async fn during<T>(
        &mut self,
        wait: impl Future<Output = T>,
        cluster: &mut Cluster,
        news: Option<&News>,
    ) -> T {
        let mut wait = pin!(wait);
        loop {
            let request = tokio::select! {
                biased;
                done = &mut wait => return done,
                request = self.recv() => request,
            };
            answer(request, cluster, news).await;
        }
    }
}
