//! C libraries that the nodes load first, and that so stand between a node and its disk.

use std::fs;
use std::process::Command;

use anyhow::ensure;

use super::Cluster;

/// The source of a library that makes a node's disk stall. The file says how to control it.
pub const STALLING_DISK: &str = include_str!("stalling_disk.c");

impl Cluster {
    /// Compiles a library, and restarts all nodes with it. The library finds the directory of the
    /// cluster in the macro `DIRECTORY`, and the name of its node in the variable `NODE`.
    ///
    /// # Errors
    /// If the source does not compile, or a node is not ready in time.
    pub async fn preload(&mut self, source: &str) -> anyhow::Result<()> {
        let file = self.directory().join("preload.c");
        let library = file.with_extension("so");
        fs::write(&file, source)?;
        let mut compile = Command::new("cc");
        compile.args(["-shared", "-fPIC", "-o"]).arg(&library);
        compile.arg(format!("-DDIRECTORY=\"{}\"", self.directory().display()));
        ensure!(compile.arg(file).status()?.success(), "cc has failed");
        for node in &mut self.nodes {
            node.stop().await?;
            node.set_launcher([
                "env".to_owned(),
                format!("LD_PRELOAD={}", library.display()),
                format!("NODE={}", node.name()),
            ]);
            node.start()?;
        }
        self.wait_ready().await
    }
}
