//! The congestion window: how many bytes may be in flight to the peer.
//!
//! Cubic treats every lost packet as congestion. A long link that loses packets for other reasons
//! then carries hardly anything: with a round trip of 40 ms and 3 % of loss, about 250 KB per
//! second. BBR uses the bandwidth that it measures (Cardwell et al., "BBR: Congestion-Based
//! Congestion Control", 2016). On short links Cubic recovers at once, and quinn calls its BBR
//! experimental. So both track the connection, and the minimum round-trip time decides which one is
//! used.

use std::any::Any;
use std::sync::Arc;
use std::time::{Duration, Instant};

use quinn::congestion::{BbrConfig, Controller, ControllerFactory, ControllerMetrics, CubicConfig};
use quinn_proto::RttEstimator;

/// Creates the controllers of connections.
#[derive(Debug)]
pub(super) struct ByRoundTrip;

impl ControllerFactory for ByRoundTrip {
    fn build(self: Arc<Self>, now: Instant, current_mtu: u16) -> Box<dyn Controller> {
        Box::new(Controllers {
            for_short: Arc::new(CubicConfig::default()).build(now, current_mtu),
            for_long: Arc::new(BbrConfig::default()).build(now, current_mtu),
            is_long: false,
        })
    }
}

struct Controllers {
    for_short: Box<dyn Controller>,
    for_long: Box<dyn Controller>,
    is_long: bool,
}

impl Controllers {
    fn both(&mut self) -> [&mut dyn Controller; 2] {
        [&mut *self.for_short, &mut *self.for_long]
    }

    fn current(&self) -> &dyn Controller {
        if self.is_long {
            &*self.for_long
        } else {
            &*self.for_short
        }
    }
}

impl Controller for Controllers {
    fn on_sent(&mut self, now: Instant, bytes: u64, last_packet_number: u64) {
        for controller in self.both() {
            controller.on_sent(now, bytes, last_packet_number);
        }
    }

    fn on_ack(
        &mut self,
        now: Instant,
        sent: Instant,
        bytes: u64,
        app_limited: bool,
        rtt: &RttEstimator,
    ) {
        self.is_long = rtt.min() >= LONG;
        for controller in self.both() {
            controller.on_ack(now, sent, bytes, app_limited, rtt);
        }
    }

    fn on_end_acks(
        &mut self,
        now: Instant,
        in_flight: u64,
        app_limited: bool,
        largest_packet_num_acked: Option<u64>,
    ) {
        for controller in self.both() {
            controller.on_end_acks(now, in_flight, app_limited, largest_packet_num_acked);
        }
    }

    fn on_congestion_event(
        &mut self,
        now: Instant,
        sent: Instant,
        is_persistent_congestion: bool,
        lost_bytes: u64,
    ) {
        for controller in self.both() {
            controller.on_congestion_event(now, sent, is_persistent_congestion, lost_bytes);
        }
    }

    fn on_mtu_update(&mut self, new_mtu: u16) {
        for controller in self.both() {
            controller.on_mtu_update(new_mtu);
        }
    }

    fn window(&self) -> u64 {
        self.current().window()
    }

    fn metrics(&self) -> ControllerMetrics {
        self.current().metrics()
    }

    fn clone_box(&self) -> Box<dyn Controller> {
        Box::new(Self {
            for_short: self.for_short.clone_box(),
            for_long: self.for_long.clone_box(),
            is_long: self.is_long,
        })
    }

    fn initial_window(&self) -> u64 {
        self.for_short.initial_window()
    }

    fn into_any(self: Box<Self>) -> Box<dyn Any> {
        self
    }
}

/// Links within a data centre or a city are shorter.
const LONG: Duration = Duration::from_millis(10);
