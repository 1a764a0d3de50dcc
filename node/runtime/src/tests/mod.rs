//! Tests of the threads of a node, and of its start. Tests of clusters run real processes.

mod committer;
mod disk;
mod start;
mod support;
mod views;
