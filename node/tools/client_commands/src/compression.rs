//! Reads and writes gzip and zstd files. The name of a file decides how it is written, and its
//! first bytes how it is read.
//!
//! A written file is one gzip member or one zstd frame, because some libraries silently stop after
//! the first. Still it can be cut off and continued wherever it was flushed.

use std::fs::File;
use std::io::{self, BufWriter, Read, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};

use anyhow::{Context, bail};
use flate2::read::{DeflateDecoder, MultiGzDecoder};
use flate2::{Compress, Crc, CrcReader, FlushCompress};

use crate::exit::UsageError;

#[derive(Clone, Copy)]
enum Compression {
    Gzip,
    Zstd,
}

/// The destination of an export.
pub(crate) struct Writer(BufWriter<Encoder>);

enum Encoder {
    Plain(Box<dyn Write>),
    Gzip(GzipMember),
    Zstd(zstd::Encoder<'static, File>),
}

/// Compresses each buffer by itself, into deflate blocks that end on a whole byte (RFC 1952).
///
/// ```text
///   header | blocks of a buffer | blocks of a buffer | .. | empty last block | CRC-32 | length
/// ```
struct GzipMember {
    file: File,
    /// The checksum and length of the content so far.
    crc: Crc,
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

impl Writer {
    pub(crate) fn stdout() -> Self {
        Self(BufWriter::new(Encoder::Plain(Box::new(io::stdout()))))
    }

    /// Compresses as the name of the file says. The file is empty, or ends where an earlier writer
    /// was flushed.
    pub(crate) fn continuing(path: &Path, mut file: File) -> io::Result<Self> {
        file.seek(SeekFrom::End(0))?;
        let encoder = match compression_of(path) {
            Some(Compression::Gzip) => Encoder::Gzip(GzipMember::continuing(file)?),
            Some(Compression::Zstd) => Encoder::Zstd(continue_frame(path, file)?),
            None => Encoder::Plain(Box::new(file)),
        };
        Ok(Self(BufWriter::with_capacity(BUFFER_BYTES, encoder)))
    }

    pub(crate) fn write_all(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.0.write_all(bytes)
    }

    pub(crate) fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }

    /// Writes the end of the file.
    pub(crate) fn finish(self) -> io::Result<()> {
        match self.0.into_inner()? {
            Encoder::Plain(mut plain) => plain.flush(),
            Encoder::Gzip(member) => member.finish(),
            Encoder::Zstd(frame) => frame.finish().map(drop),
        }
    }
}

impl GzipMember {
    /// Reads what the file already has, for its checksum.
    fn continuing(mut file: File) -> io::Result<Self> {
        let mut crc = Crc::new();
        let length = file.stream_position()?;
        if length > 0 {
            let start = file.seek(SeekFrom::Start(GZIP_HEADER.len() as u64))?;
            let blocks = (&file).chain(&LAST_BLOCK[..]);
            let mut content = CrcReader::new(DeflateDecoder::new(blocks));
            io::copy(&mut content, &mut io::sink())?;
            if start + content.get_ref().total_in() < length {
                return Err(io::Error::other("it has several gzip members"));
            }
            crc.combine(content.crc());
        }
        Ok(Self { file, crc })
    }

    fn compress(&mut self, bytes: &[u8]) -> io::Result<()> {
        // Even data that does not compress fits, so one call takes all of it.
        let mut blocks = Vec::with_capacity(2 * bytes.len() + 1_024);
        let mut deflate = Compress::new(flate2::Compression::default(), false);
        deflate.compress_vec(bytes, &mut blocks, FlushCompress::Sync)?;
        if deflate.total_in() < bytes.len() as u64 || blocks.len() == blocks.capacity() {
            return Err(io::Error::other("gzip has not compressed all data"));
        }
        self.crc.update(bytes);
        self.append(&blocks)
    }

    fn finish(mut self) -> io::Result<()> {
        let [sum, length] = [self.crc.sum(), self.crc.amount()].map(u32::to_le_bytes);
        self.append(&[&LAST_BLOCK[..], &sum, &length].concat())
    }

    fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        if self.file.stream_position()? == 0 {
            self.file.write_all(&GZIP_HEADER)?;
        }
        self.file.write_all(bytes)
    }
}

/// Compresses the content of an unfinished zstd file again. A frame depends on the state of its
/// encoder, so no other encoder can append to it.
fn continue_frame(path: &Path, mut file: File) -> io::Result<zstd::Encoder<'static, File>> {
    let mut frame = zstd::Encoder::new(file.try_clone()?, zstd::DEFAULT_COMPRESSION_LEVEL)?;
    frame.include_checksum(true)?;
    if file.stream_position()? == 0 {
        return Ok(frame);
    }
    let mut earlier = tempfile::tempfile_in(std::path::absolute(path)?.with_file_name(""))?;
    file.rewind()?;
    io::copy(&mut file, &mut earlier)?;
    earlier.rewind()?;
    file.rewind()?;
    file.set_len(0)?;
    match io::copy(&mut zstd::Decoder::new(earlier)?, &mut frame) {
        // The earlier frame has no end.
        Err(error) if error.kind() != io::ErrorKind::UnexpectedEof => Err(error),
        _ => frame.flush().map(|()| frame),
    }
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

impl Write for Encoder {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Self::Plain(plain) => plain.write(bytes),
            Self::Gzip(member) => member.compress(bytes).map(|()| bytes.len()),
            Self::Zstd(frame) => frame.write(bytes),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        match self {
            Self::Plain(plain) => plain.flush(),
            Self::Gzip(_) => Ok(()),
            Self::Zstd(frame) => frame.flush(),
        }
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

const BUFFER_BYTES: usize = 1 << 20;
/// Deflate, without a name or a time, from an unknown system.
const GZIP_HEADER: [u8; 10] = [0x1f, 0x8b, 8, 0, 0, 0, 0, 0, 0, 0xff];
/// An empty deflate block that is marked as the last.
const LAST_BLOCK: [u8; 2] = [3, 0];

#[cfg(test)]
mod tests {
    use std::fs::File;
    use std::io::{Read, Seek};

    use flate2::read::GzDecoder;

    use super::Writer;

    #[test]
    fn a_file_is_one_member_or_frame_however_often_it_is_continued() {
        let directory = tempfile::tempdir().unwrap();
        let mut random = fastrand::Rng::with_seed(1);
        let mut text = |length| Vec::from_iter((0..length).map(|_| random.u8(b'a'..=b'z')));
        let runs = [text(0), text(1_100_000), text(0), text(70_000), text(1)];
        for (name, count) in [("a.gz", 0), ("b.gz", 5), ("a.zst", 0), ("b.zst", 5)] {
            let path = directory.path().join(name);
            let mut file = File::create_new(&path).unwrap();
            let open = |file: &File| Writer::continuing(&path, file.try_clone().unwrap()).unwrap();
            for run in &runs[..count] {
                let mut writer = open(&file);
                for line in run.chunks(1_000) {
                    writer.write_all(line).unwrap();
                }
                writer.flush().unwrap();
                let saved = file.metadata().unwrap().len();
                writer.write_all(b"after the saved progress").unwrap();
                drop(writer);
                file.set_len(saved).unwrap();
            }
            open(&file).finish().unwrap();
            file.rewind().unwrap();
            let mut first: Box<dyn Read> = match path.extension().unwrap() == "gz" {
                true => Box::new(GzDecoder::new(file)),
                false => Box::new(zstd::Decoder::new(file).unwrap().single_frame()),
            };
            let mut content = Vec::new();
            first.read_to_end(&mut content).unwrap();
            assert!(content == runs[..count].concat(), "{name}");
        }
    }
}
