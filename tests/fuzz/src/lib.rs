//! The fuzz targets: each binary passes the inputs of libFuzzer to one of the [`checks`].

pub mod checks;

use std::path::PathBuf;
use std::{env, fs};

/// Writes the seeds into the directory that `STARLING_CORPUS` names, before libFuzzer reads it.
///
/// # Panics
/// If a seed cannot be written.
pub fn write_seeds(seeds: fn() -> Vec<Vec<u8>>) {
    let Some(corpus) = env::var_os("STARLING_CORPUS").map(PathBuf::from) else {
        return;
    };
    for (number, seed) in seeds().iter().enumerate() {
        fs::write(corpus.join(format!("seed-{number}")), seed).expect("the corpus is writable");
    }
}
