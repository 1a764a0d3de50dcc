//! Tests of the client and its transport over loopback.

mod api;
mod transport;
