//! Reads the lines of a text file, whichever program saved it.
//!
//! A byte-order mark tells the encoding. Without one, the text is UTF-8 unless the caller names
//! another encoding. Lines end with `\n`, `\r\n` or `\r`. The file may be compressed.

use std::fs::File;
use std::io::{BufRead, BufReader, Read};
use std::path::{Path, PathBuf};

use anyhow::{Context, bail, ensure};
use encoding_rs::{Encoding, UTF_8};
use encoding_rs_io::DecodeReaderBytesBuilder;

use crate::compression::decompress;

/// A text file that is being read.
pub(crate) struct TextFile {
    path: PathBuf,
    encoding: &'static Encoding,
    reader: BufReader<Box<dyn Read + Send>>,
    /// The number of the next line, from 1.
    line: u64,
    /// The length at which lines are cut.
    max_line: usize,
}

/// How many runs of non-ASCII bytes in a file are valid UTF-8, and how many are not.
#[derive(Debug, Default)]
struct Utf8Share {
    valid: u64,
    invalid: u64,
    /// The line and the text of the first valid run.
    first: Option<(u64, String)>,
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
    /// Whether the line is longer than the limit, which is [`MAX_RECORD`] by default.
    pub(crate) is_cut: bool,
}

impl TextFile {
    /// Opens a file, and skips its byte-order mark.
    pub(crate) fn open(path: &Path, encoding: Option<&'static Encoding>) -> anyhow::Result<Self> {
        let mut file = BufReader::new(decompress(open(path)?, path)?);
        let marked = Encoding::for_bom(file.fill_buf().with_context(|| unreadable(path))?);
        let encoding = marked.map(|(own, _)| own).or(encoding).unwrap_or(UTF_8);
        // UTF-8 passes unchanged, so that its errors can be told from a U+FFFD in the text.
        let reader = DecodeReaderBytesBuilder::new()
            .encoding((encoding != UTF_8).then_some(encoding))
            .utf8_passthru(true)
            .strip_bom(true)
            .build(file);
        Ok(Self {
            path: path.to_owned(),
            encoding,
            reader: BufReader::with_capacity(64 * 1024, Box::new(reader)),
            line: 1,
            max_line: MAX_RECORD,
        })
    }

    /// Sets the length at which lines are cut.
    pub(crate) fn with_max_line(self, max_line: usize) -> Self {
        Self { max_line, ..self }
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// Skips the lines before the one with this number.
    pub(crate) fn skip_to(&mut self, line: u64) -> anyhow::Result<()> {
        while self.line < line && self.next_line()?.is_some() {}
        Ok(())
    }

    /// Returns the next line, or `None` at the end.
    pub(crate) fn next_line(&mut self) -> anyhow::Result<Option<TextLine>> {
        let mut bytes = Vec::new();
        let Some(end) = self.read_line(&mut bytes)? else {
            return Ok(None);
        };
        let number = self.line;
        self.line += 1;
        let is_cut = bytes.len() > self.max_line;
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
        // UTF-16 without its mark can be valid UTF-8. The decoder replaces what it cannot read.
        let has_zeros = line == 1 && bytes.contains(&0);
        let is_whole = |text: &String| self.encoding == UTF_8 || !text.contains('\u{fffd}');
        let text = String::from_utf8(bytes).ok();
        if let Some(text) = text.filter(|text| !has_zeros && is_whole(text)) {
            return Ok(text);
        }
        let remedy = if self.encoding == UTF_8 && Utf8Share::of(&self.path)?.prevails() {
            "correct the bytes here, because the file is UTF-8 elsewhere, which another encoding \
             would garble"
        } else {
            "name its encoding, such as --encoding windows-1252 or --encoding utf-16le, or convert \
             the file to UTF-8"
        };
        bail!(
            "{}:{line}: the text is not {}; nothing was imported: {remedy}",
            self.path.display(),
            self.encoding.name()
        )
    }

    /// Returns the first text in UTF-8, with its line, that the named encoding would garble.
    pub(crate) fn garbled_utf8(&self) -> anyhow::Result<Option<(u64, String)>> {
        if self.encoding == UTF_8 || !self.encoding.is_ascii_compatible() {
            return Ok(None);
        }
        let share = Utf8Share::of(&self.path)?;
        // With two bytes for a character, short words are often valid UTF-8 by chance.
        let is_evident = self.encoding.is_single_byte() || share.prevails();
        Ok(share.first.filter(|_| is_evident))
    }

    /// Reads a line up to the limit, and returns its ending.
    fn read_line(&mut self, bytes: &mut Vec<u8>) -> anyhow::Result<Option<&'static str>> {
        let max_line = self.max_line;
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
            let free = (max_line + 1).saturating_sub(bytes.len());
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

impl Utf8Share {
    fn of(path: &Path) -> anyhow::Result<Self> {
        let mut file = TextFile::open(path, None)?;
        let mut share = Self::default();
        let (mut run, mut line) = (Vec::new(), 0);
        loop {
            let next = file.next_byte()?;
            if let Some((byte, at)) = next.filter(|(byte, _)| !byte.is_ascii()) {
                run.extend((run.len() < MAX_RECORD).then_some(byte));
                line = at;
                continue;
            }
            match str::from_utf8(&run) {
                Ok("") => {}
                Ok(text) => {
                    share.valid += 1;
                    share.first.get_or_insert_with(|| (line, text.to_owned()));
                }
                Err(_) => share.invalid += 1,
            }
            run.clear();
            if next.is_none() {
                return Ok(share);
            }
        }
    }

    fn prevails(&self) -> bool {
        self.valid > 0 && self.valid >= self.invalid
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

/// The longest record: 8 MiB, enough for the largest value in any encoding.
pub(crate) const MAX_RECORD: usize = 8 * 1024 * 1024;

#[cfg(test)]
mod tests {
    use std::fs;
    use std::io::Write;

    use flate2::write::GzEncoder;

    use super::{Encoding, MAX_RECORD, TextFile, TextLine};

    fn lines(content: &[u8]) -> anyhow::Result<Vec<TextLine>> {
        lines_in(content, "")
    }

    fn lines_in(content: &[u8], encoding: &str) -> anyhow::Result<Vec<TextLine>> {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("text");
        fs::write(&path, content).unwrap();
        let mut text = TextFile::open(&path, Encoding::for_label(encoding.as_bytes()))?;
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
    fn a_named_encoding_applies_unless_the_file_has_a_mark() {
        for (bytes, encoding) in [
            (&b"\x80\xe4"[..], "windows-1252"),
            (b"\xac\x20\xe4\0", "utf-16le"),
            ("\u{feff}€ä".as_bytes(), "windows-1252"),
        ] {
            assert_eq!(lines_in(bytes, encoding).unwrap()[0].text, "€ä");
        }
    }

    #[test]
    fn bytes_that_do_not_fit_the_encoding_are_never_replaced() {
        for (bytes, encoding, cause) in [
            (&b"a\nCaf\xe9"[..], "", ":2: the text is not UTF-8"),
            (b"\xef\xbb\xbfCaf\xe9", "", ":1: the text is not UTF-8"),
            (b"a\0b\0\n\0", "", ":1: the text is not UTF-8"),
            (b"\xff\xfe\0\0a\0\0\0", "", "not UTF-16LE"),
            (b"\xff\xfea\0b", "", "not UTF-16LE"),
            (b"a\n\x82", "shift_jis", ":2: the text is not Shift_JIS"),
        ] {
            let error = lines_in(bytes, encoding).unwrap_err().to_string();
            assert!(error.contains(cause), "{error}");
            assert!(error.contains("--encoding"), "{error}");
        }
        assert_eq!(texts("\u{fffd}".as_bytes()), ["\u{fffd}"]);
    }
}
