//! Reads and writes gzip and zstd files. The name of a file decides how it is written, and its
//! first bytes how it is read.

use std::fs::File;
use std::io::{self, BufWriter, Read, Seek, Write};
use std::path::{Path, PathBuf};

use anyhow::{Context, bail};
use flate2::read::MultiGzDecoder;
use flate2::write::GzEncoder;

use crate::exit::UsageError;

#[derive(Clone, Copy)]
enum Compression {
    Gzip,
    Zstd,
}

/// Writes each buffer as a complete gzip member or zstd frame. Readers join those, so a file can be
/// cut off and continued wherever it was flushed.
struct Compressed {
    file: File,
    compression: Compression,
}

/// Adds the name of the format to the errors of a decoder, which say little by themselves.
struct Decompressed<R> {
    decoder: R,
    format: &'static str,
}

/// Returns the content of a file.
pub(crate) fn decompress(mut file: File, path: &Path) -> anyhow::Result<Box<dyn Read + Send>> {
    let name = path.display();
    let mut start = Vec::new();
    let read = (&file).take(10).read_to_end(&mut start);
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

/// Returns a writer that compresses as the name of the file says.
pub(crate) fn compressing(path: &Path, file: File) -> BufWriter<Box<dyn Write>> {
    match compression_of(path) {
        Some(compression) => {
            BufWriter::with_capacity(FRAME_BYTES, Box::new(Compressed { file, compression }))
        }
        None => BufWriter::new(Box::new(file)),
    }
}

/// Flushes a writer for the last time.
pub(crate) fn finish_compressing(writer: &mut BufWriter<Box<dyn Write>>) -> io::Result<()> {
    if writer.buffer().is_empty() {
        // The output may be empty, and even that needs a frame.
        let _written = writer.get_mut().write(&[])?;
    }
    writer.flush()
}

/// Refuses to write a file whose name promises a compression that `import` does not read.
pub(crate) fn check_output_name(path: &Path) -> Result<(), UsageError> {
    if has_extension(path, &["bz2", "xz", "zip", "7z", "lz4", "br", "tgz"]) {
        return Err(UsageError(format!(
            "{} names a compression that is not supported; nothing was exported: end the name \
             with .gz or .zst, or omit --output and use a pipe",
            path.display()
        )));
    }
    Ok(())
}

/// Returns the name of a file without an extension such as `.gz`.
pub(crate) fn inner_name(path: &Path) -> PathBuf {
    match compression_of(path) {
        Some(_) => path.with_extension(""),
        None => path.to_owned(),
    }
}

fn compression_of(path: &Path) -> Option<Compression> {
    if has_extension(path, &["gz", "gzip"]) {
        Some(Compression::Gzip)
    } else {
        has_extension(path, &["zst", "zstd"]).then_some(Compression::Zstd)
    }
}

fn has_extension(path: &Path, names: &[&str]) -> bool {
    let extension = path.extension().unwrap_or_default();
    names
        .iter()
        .any(|name| extension.eq_ignore_ascii_case(name))
}

impl Write for Compressed {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self.compression {
            Compression::Gzip => {
                let mut encoder = GzEncoder::new(&self.file, flate2::Compression::default());
                encoder.write_all(bytes)?;
                encoder.finish()?;
            }
            Compression::Zstd => {
                let mut encoder = zstd::Encoder::new(&self.file, zstd::DEFAULT_COMPRESSION_LEVEL)?;
                encoder.include_checksum(true)?;
                encoder.write_all(bytes)?;
                encoder.finish()?;
            }
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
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

const FRAME_BYTES: usize = 1 << 20;
