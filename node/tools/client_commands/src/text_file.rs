//! Reads the lines of a text file, whichever program saved it.
//!
//! The text is UTF-8, or UTF-16 if the file starts with a byte-order mark. Lines end with `\n`,
//! `\r\n` or `\r`. The file may be compressed.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Read};
use std::path::{Path, PathBuf};

use anyhow::{Context, bail, ensure};

use crate::compression::decompress;

/// A text file that is being read.
pub(crate) struct TextFile {
    path: PathBuf,
    reader: BufReader<Box<dyn Read + Send>>,
    /// The number of the next line, from 1.
    line: u64,
}

/// A line of a text file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct TextLine {
    /// The number of the line, from 1.
    pub(crate) number: u64,
    /// The text without the line ending, or its start if the line is too long.
    pub(crate) text: String,
    /// The line ending; empty at the end of the file.
    pub(crate) end: &'static str,
    /// Whether the line is longer than [`MAX_RECORD`].
    pub(crate) is_cut: bool,
}

impl TextFile {
    /// Opens a file, and skips its byte-order mark.
    pub(crate) fn open(path: &Path) -> anyhow::Result<Self> {
        let mut file = decompress(open(path)?, path)?;
        let mut mark = Vec::new();
        let read = file.by_ref().take(4).read_to_end(&mut mark);
        read.with_context(|| unreadable(path))?;
        let (length, is_big_endian) = match mark[..] {
            [0xef, 0xbb, 0xbf, ..] => (3, None),
            [0xff, 0xfe, 0, 0] => bail!("{}", not_utf8(path, 1, "UTF-32LE")),
            [0xff, 0xfe, ..] => (2, Some(false)),
            [0xfe, 0xff, ..] => (2, Some(true)),
            _ => (0, None),
        };
        let file = io::Cursor::new(mark.split_off(length)).chain(file);
        let reader: Box<dyn Read + Send> = match is_big_endian {
            None => Box::new(file),
            Some(is_big_endian) => Box::new(Utf16::new(file, is_big_endian)),
        };
        Ok(Self {
            path: path.to_owned(),
            reader: BufReader::with_capacity(64 * 1024, reader),
            line: 1,
        })
    }

    /// Returns the text as UTF-8, for a caller that allows longer lines.
    pub(crate) fn into_reader(self) -> impl BufRead {
        self.reader
    }

    /// Returns the next line, or `None` at the end.
    pub(crate) fn next_line(&mut self) -> anyhow::Result<Option<TextLine>> {
        let mut bytes = Vec::new();
        let Some(end) = self.read_line(&mut bytes)? else {
            return Ok(None);
        };
        let number = self.line;
        self.line += 1;
        let is_cut = bytes.len() > MAX_RECORD;
        let text = if is_cut {
            String::from_utf8_lossy(&bytes).into_owned()
        } else {
            self.decode(number, bytes)?
        };
        Ok(Some(TextLine {
            number,
            text,
            end,
            is_cut,
        }))
    }

    /// Returns the next byte and the number of its line, or `None` at the end. For formats in which
    /// line feeds have no meaning.
    pub(crate) fn next_byte(&mut self) -> anyhow::Result<Option<(u8, u64)>> {
        let Some(&byte) = self.fill()?.first() else {
            return Ok(None);
        };
        self.reader.consume(1);
        let line = self.line;
        let ends = match byte {
            b'\n' => true,
            b'\r' => self.fill()?.first() != Some(&b'\n'),
            _ => false,
        };
        self.line += u64::from(ends);
        Ok(Some((byte, line)))
    }

    /// Converts bytes of this file to text. The line, on which they start, is for the error.
    pub(crate) fn decode(&self, line: u64, bytes: Vec<u8>) -> anyhow::Result<String> {
        let is_utf16 = self.line <= 2 && bytes.contains(&0);
        ensure!(!is_utf16, "{}", not_utf8(&self.path, line, "UTF-16LE"));
        let text = String::from_utf8(bytes);
        text.map_err(|_other| anyhow::anyhow!(not_utf8(&self.path, line, "WINDOWS-1252")))
    }

    /// Reads a line of at most [`MAX_RECORD`] bytes, and returns its ending.
    fn read_line(&mut self, bytes: &mut Vec<u8>) -> anyhow::Result<Option<&'static str>> {
        let mut is_empty = true;
        loop {
            let buffer = self.fill()?;
            if buffer.is_empty() {
                return Ok((!is_empty).then_some(""));
            }
            is_empty = false;
            let end = buffer.iter().position(|byte| matches!(byte, b'\n' | b'\r'));
            let line = buffer
                .get(..end.unwrap_or(buffer.len()))
                .unwrap_or_default();
            let free = (MAX_RECORD + 1).saturating_sub(bytes.len());
            bytes.extend(line.iter().take(free));
            let ended_by = end.and_then(|end| buffer.get(end)).copied();
            let read = line.len() + usize::from(end.is_some());
            self.reader.consume(read);
            match ended_by {
                None => {}
                Some(b'\r') if self.fill()?.first() == Some(&b'\n') => {
                    self.reader.consume(1);
                    return Ok(Some("\r\n"));
                }
                Some(b'\r') => return Ok(Some("\r")),
                Some(_) => return Ok(Some("\n")),
            }
        }
    }

    fn fill(&mut self) -> anyhow::Result<&[u8]> {
        let path = &self.path;
        let filled = self.reader.fill_buf();
        filled.with_context(|| unreadable(path))
    }
}

/// Opens a regular file, which can be read several times.
pub(crate) fn open(path: &Path) -> anyhow::Result<File> {
    let file = File::open(path).with_context(|| {
        format!(
            "{} could not be opened; nothing was imported",
            path.display()
        )
    });
    let file = file?;
    ensure!(
        file.metadata()?.is_file(),
        "{} is not a regular file; nothing was imported: an import reads its file several times, \
         so save the data to a file first",
        path.display()
    );
    Ok(file)
}

fn unreadable(path: &Path) -> String {
    format!("{} cannot be read to its end", path.display())
}

fn not_utf8(path: &Path, line: u64, guess: &str) -> String {
    let path = path.display();
    format!(
        "{path}:{line}: the file is not UTF-8, and has no byte-order mark; nothing was imported: \
         convert it to UTF-8. If it is {guess}, use `iconv -f {guess} -t UTF-8 {path} > NEW-FILE`"
    )
}

/// Converts UTF-16 to UTF-8.
struct Utf16<R> {
    inner: R,
    is_big_endian: bool,
    /// Bytes that were read, but are not a complete character yet.
    raw: Vec<u8>,
    /// Text that was decoded, but not returned yet.
    decoded: io::Cursor<Vec<u8>>,
}

impl<R: Read> Utf16<R> {
    fn new(inner: R, is_big_endian: bool) -> Self {
        Self {
            inner,
            is_big_endian,
            raw: Vec::new(),
            decoded: io::Cursor::default(),
        }
    }

    /// Decodes the next bytes. Returns false at the end.
    fn decode(&mut self) -> io::Result<bool> {
        let read = self.inner.by_ref().take(CHUNK).read_to_end(&mut self.raw)?;
        let (pairs, _odd) = self.raw.as_chunks::<2>();
        let unit = |pair: &[u8; 2]| {
            if self.is_big_endian {
                u16::from_be_bytes(*pair)
            } else {
                u16::from_le_bytes(*pair)
            }
        };
        let mut units: Vec<u16> = pairs.iter().map(unit).collect();
        // The first half of a surrogate pair waits for the second.
        if read > 0 {
            units.pop_if(|last| (0xd800..0xdc00).contains(last));
        }
        let text: Result<String, _> = char::decode_utf16(units.iter().copied()).collect();
        let wrong =
            |_lone| io::Error::new(io::ErrorKind::InvalidData, "the file is not valid UTF-16");
        self.decoded = io::Cursor::new(text.map_err(wrong)?.into_bytes());
        self.raw.drain(..2 * units.len());
        if read == 0 && !self.raw.is_empty() {
            return Err(io::Error::new(
                io::ErrorKind::UnexpectedEof,
                "the file ends in the middle of a UTF-16 character",
            ));
        }
        Ok(read > 0)
    }
}

impl<R: Read> Read for Utf16<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        loop {
            let read = self.decoded.read(buffer)?;
            if read > 0 || buffer.is_empty() || !self.decode()? {
                return Ok(read);
            }
        }
    }
}

/// The longest record: 8 MiB, enough for the largest value in any encoding.
pub(crate) const MAX_RECORD: usize = 8 * 1024 * 1024;
/// Bytes of UTF-16 to decode at a time.
const CHUNK: u64 = 64 * 1024;

#[cfg(test)]
mod tests {
    use std::fs;
    use std::io::Write;

    use flate2::write::GzEncoder;

    use super::{MAX_RECORD, TextFile, TextLine};

    fn lines(content: &[u8]) -> anyhow::Result<Vec<TextLine>> {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("text");
        fs::write(&path, content).unwrap();
        let mut text = TextFile::open(&path)?;
        let mut all = Vec::new();
        while let Some(line) = text.next_line()? {
            all.push(line);
        }
        Ok(all)
    }

    fn texts(content: &[u8]) -> Vec<String> {
        let lines = lines(content).unwrap();
        lines.into_iter().map(|line| line.text).collect()
    }

    fn utf16(text: &str, to_bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
        let marked = format!("\u{feff}{text}");
        marked.encode_utf16().flat_map(to_bytes).collect()
    }

    #[test]
    fn all_line_endings_are_recognised() {
        let all = lines(b"a\r\nb\rc\n\nd").unwrap();
        let ends: Vec<_> = all.iter().map(|line| (line.number, line.end)).collect();
        assert_eq!(
            ends,
            [(1, "\r\n"), (2, "\r"), (3, "\n"), (4, "\n"), (5, "")]
        );
        assert_eq!(texts(b"a\r\nb\rc\n\nd"), ["a", "b", "c", "", "d"]);
        assert!(texts(b"").is_empty());
        assert_eq!(texts(b"a\n"), ["a"]);
    }

    #[test]
    fn a_byte_order_mark_tells_the_encoding() {
        assert_eq!(texts(b"\xef\xbb\xbfid\n"), ["id"]);
        let text = "größe,🦜\n1,2\n";
        for bytes in [utf16(text, u16::to_le_bytes), utf16(text, u16::to_be_bytes)] {
            assert_eq!(texts(&bytes), ["größe,🦜", "1,2"]);
        }
    }

    fn gzip(bytes: &[u8]) -> Vec<u8> {
        let mut encoder = GzEncoder::new(Vec::new(), flate2::Compression::fast());
        encoder.write_all(bytes).unwrap();
        encoder.finish().unwrap()
    }

    fn zstd(bytes: &[u8]) -> Vec<u8> {
        zstd::encode_all(bytes, 1).unwrap()
    }

    #[test]
    fn all_parts_of_a_compressed_file_are_read_and_a_cut_one_is_refused() {
        for (compress, format) in [(gzip as fn(&[u8]) -> _, "gzip"), (zstd, "zstd")] {
            let whole = [compress(b"\xef\xbb\xbfa\nb"), compress(b"c\n")].concat();
            assert_eq!(texts(&whole), ["a", "bc"]);
            assert_eq!(texts(&compress(&utf16("ü", u16::to_le_bytes))), ["ü"]);
            let error = format!("{:#}", lines(&whole[..whole.len() - 1]).unwrap_err());
            assert!(error.contains(&format!("`{format} -t`")), "{error}");
        }
        let error = lines(b"\xfd7zXZ\0").unwrap_err().to_string();
        assert!(error.contains("unxz"), "{error}");
    }

    #[test]
    fn a_decompressed_line_of_ten_times_the_limit_is_cut_at_the_limit() {
        let bomb = zstd(&vec![b'x'; MAX_RECORD]).repeat(10);
        let line = lines(&bomb).unwrap().remove(0);
        assert!(line.is_cut && line.text.len() == MAX_RECORD + 1);
    }

    #[test]
    fn a_character_may_span_two_chunks() {
        let text = format!("x{}", "🦜".repeat(40_000));
        assert_eq!(texts(&utf16(&text, u16::to_le_bytes)), [text]);
    }

    #[test]
    fn other_encodings_are_refused_with_the_command_to_convert_them() {
        let cases = [
            (&b"a\nCaf\xe9"[..], ":2:", "iconv -f WINDOWS-1252"),
            (b"a\0b\0\n\0", ":1:", "iconv -f UTF-16LE"),
            (b"\xff\xfe\0\0a\0\0\0", ":1:", "iconv -f UTF-32LE"),
        ];
        for (bytes, line, command) in cases {
            let error = lines(bytes).unwrap_err().to_string();
            assert!(error.contains(line) && error.contains(command), "{error}");
        }
        assert!(lines(b"\xff\xfea\0b").is_err());
    }
}
