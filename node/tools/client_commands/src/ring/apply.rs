//! Stages and applies changes, all through one node: another one may not have heard of the plan
//! yet.

use anyhow::bail;

use super::{ApplyOption, plan, risk, transfers};
use crate::exit::{Exit, UsageError};
use crate::output::Output;
use ring::NodeId;
use starling::Client;
use starling::wire::{AcceptedHarm, RingRequest, RoleChange};
use views::report::ClusterReport;
use views::ring_view::RingView;

/// The harm that a plan may do.
#[derive(Debug, Clone, Copy, clap::Args)]
pub struct AcceptOptions {
    /// Apply the plan even if acknowledged writes are lost with the nodes that it removes.
    #[arg(long)]
    accept_data_loss: bool,
    /// Apply the plan even if so few nodes remain that the default w of a bucket falls.
    #[arg(long)]
    accept_fewer_copies: bool,
}

/// A conversation with one node about the ring.
pub(super) struct Change<'a> {
    client: &'a Client,
    cluster: &'a ClusterReport,
    /// The node's latest answer.
    pub(super) view: RingView<'a>,
}

impl AcceptOptions {
    fn harm(self) -> AcceptedHarm {
        AcceptedHarm {
            data_loss: self.accept_data_loss,
            fewer_copies: self.accept_fewer_copies,
        }
    }
}

impl<'a> Change<'a> {
    pub(super) fn new(client: &'a Client, cluster: &'a ClusterReport) -> anyhow::Result<Self> {
        Ok(Self {
            client,
            cluster,
            view: RingView::of(cluster)?,
        })
    }

    /// Sends a request, and returns the ring after it.
    pub(super) async fn send(&mut self, request: RingRequest) -> anyhow::Result<&RingView<'a>> {
        let node = NodeId(self.view.report.node);
        let report = self.client.change_ring(request).on_node(node).await?;
        self.view = RingView::new(report, self.cluster)?;
        Ok(&self.view)
    }

    /// Stages changes, and applies them if `now` says so. If that is refused, they are taken back:
    /// a later command would apply them along with its own.
    pub(super) async fn stage(
        &mut self,
        changes: Vec<RoleChange>,
        now: ApplyOption,
        output: Output,
    ) -> anyhow::Result<Exit> {
        if !now.apply && now.accept.harm() != AcceptedHarm::default() {
            bail!(UsageError(
                "the --accept flags take effect only when a plan is applied; nothing was changed: \
                 add --apply, or pass the flag to `starling ring apply`"
                    .to_owned()
            ));
        }
        let is_alone = self.view.staged.is_empty();
        self.send(RingRequest::Stage(changes)).await?;
        if !now.apply {
            return plan::show(&self.view, output);
        }
        if let Err(error) = self.start(now.accept.harm()).await {
            if !is_alone || self.send(RingRequest::Revert).await.is_err() {
                output.note("changes may still be staged: see `starling ring plan`");
            }
            return Err(error);
        }
        self.print_start(output)
    }

    /// Applies what is staged.
    pub(super) async fn apply(
        &mut self,
        accept: AcceptOptions,
        output: Output,
    ) -> anyhow::Result<Exit> {
        self.start(accept.harm()).await?;
        self.print_start(output)
    }

    async fn start(&mut self, accepted: AcceptedHarm) -> anyhow::Result<()> {
        let request = RingRequest::ApplyAccepting(accepted);
        self.send(request).await.map(drop)
    }

    fn print_start(&self, output: Output) -> anyhow::Result<Exit> {
        transfers::print(&self.view, output)?;
        for &node in &self.view.report.retiring {
            output.note(format_args!(
                "{} hands over its data before it is removed: keep it running until then",
                self.view.name(NodeId(node))
            ));
        }
        let from = self.view.ring.oldest();
        let to = self.view.target(false)?;
        for warning in risk::of_strong_keys(from, &to, self.view.buckets) {
            output.note(warning);
        }
        for warning in risk::of_missing_nodes(&self.view, &to) {
            output.note(warning);
        }
        output.note("the ring is changing; `starling ring transfers` shows the progress");
        Ok(Exit::Done)
    }
}
