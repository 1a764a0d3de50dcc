//! Decompresses gzip and zstd files while they are read. The first bytes of a file decide.

use std::fs::File;
use std::io::{self, Read, Seek};
use std::path::{Path, PathBuf};

use anyhow::{Context, bail};
use flate2::read::MultiGzDecoder;

/// Adds the name of the format to the errors of a decoder, which say little by themselves.
struct Decompressed<R> {
    decoder: R,
    format: &'static str,
}

/// Returns the content of a file.
pub(crate) fn decompress(mut file: File, path: &Path) -> anyhow::Result<Box<dyn Read + Send>> {
    let name = path.display();
    let mut start = Vec::new();
    let read = file.by_ref().take(10).read_to_end(&mut start);
    read.and_then(|_| file.rewind())
        .with_context(|| name.to_string())?;
    let (format, command) = match start[..] {
        [0x1f, 0x8b, ..] => {
            return Ok(Box::new(Decompressed {
                decoder: MultiGzDecoder::new(file),
                format: "gzip",
            }));
        }
        // `pzstd` begins with a skippable frame. The decoder refuses a window above 128 MiB.
        [0x28, 0xb5, 0x2f, 0xfd, ..] | [0x50..=0x5f, 0x2a, 0x4d, 0x18, ..] => {
            return Ok(Box::new(Decompressed {
                decoder: zstd::Decoder::new(file)?,
                format: "zstd",
            }));
        }
        [b'P', b'K', 3, 4, ..] => ("zip", "unzip it, or save the workbook as CSV"),
        [b'B', b'Z', b'h', _, b'1', b'A', b'Y', ..] => ("bzip2", "decompress it with `bunzip2`"),
        [0xfd, b'7', b'z', b'X', b'Z', ..] => ("xz", "decompress it with `unxz`"),
        _ => return Ok(Box::new(file)),
    };
    bail!(
        "{name} is compressed with {format}, and only gzip and zstd are read directly; nothing \
         was imported: {command}"
    )
}

/// Returns the name of a file without an extension such as `.gz`.
pub(crate) fn inner_name(path: &Path) -> PathBuf {
    let extension = path.extension().unwrap_or_default();
    let is_named = |name| extension.eq_ignore_ascii_case(name);
    if ["gz", "gzip", "zst", "zstd"].into_iter().any(is_named) {
        path.with_extension("")
    } else {
        path.to_owned()
    }
}

impl<R: Read> Read for Decompressed<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.decoder.read(buffer).map_err(|error| {
            let format = self.format;
            let why = format!(
                "the {format} data cannot be decompressed ({error}): test the file with `{format} \
                 -t`. If it is intact, import its decompressed content"
            );
            io::Error::new(error.kind(), why)
        })
    }
}
