//! Prints data to stdout and notes to stderr, with colour only if people read it.
//!
//! Pipes and files get the exact bytes of data. On a terminal, and in notes, control characters are
//! escaped (`terminal`).

use std::borrow::Cow;
use std::fmt::Display;
use std::io::{self, IsTerminal, Write};
use std::sync::LazyLock;
use std::sync::atomic::{AtomicUsize, Ordering};

use clap::ValueEnum;
use comfy_table::{
    Attribute, Cell, CellAlignment, Color as CellColor, ColumnConstraint, ContentArrangement,
    Table, presets,
};
use serde::Serialize;

use super::terminal::{Content, escape_controls};
pub use views::Style;

/// When to use colour.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Color {
    /// On a terminal, unless `NO_COLOR` is set.
    Auto,
    /// Always.
    Always,
    /// Never.
    Never,
}

/// How a command prints.
#[derive(Debug, Clone, Copy)]
pub struct Output {
    is_json: bool,
    is_colored: bool,
    /// Whether stdout is a terminal.
    is_terminal: bool,
}

/// A cell of a table. The style is kept apart from the text, because the column's width depends on
/// the text alone.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct TableCell {
    text: String,
    style: Option<Style>,
}

impl Output {
    /// Creates the output of a command, as JSON or as text.
    pub fn new(is_json: bool, color: Color) -> Self {
        let is_terminal = io::stdout().is_terminal();
        let is_colored = match color {
            Color::Always => true,
            Color::Never => false,
            Color::Auto => {
                let is_disabled =
                    std::env::var_os("NO_COLOR").is_some_and(|value| !value.is_empty());
                !is_disabled && is_terminal
            }
        };
        Self {
            is_json,
            is_colored,
            is_terminal,
        }
    }

    /// Returns the same settings with JSON output.
    pub fn in_json(self) -> Self {
        Self {
            is_json: true,
            ..self
        }
    }

    /// Whether the command prints JSON.
    pub fn is_json(self) -> bool {
        self.is_json
    }

    /// Returns whether a person reads the output as it is printed.
    pub(crate) fn is_interactive(self) -> bool {
        self.is_terminal && !self.is_json
    }

    /// Clears the terminal.
    pub(crate) fn clear_screen(self) -> io::Result<()> {
        let sequence = if self.is_terminal {
            "\x1b[H\x1b[2J"
        } else {
            ""
        };
        printing(|| write!(io::stdout().lock(), "{sequence}"))
    }

    /// Prints a line of data.
    pub fn line(self, text: impl Display) -> io::Result<()> {
        let mut text = text.to_string();
        if self.is_terminal {
            text = escape_controls(text.as_bytes(), Content::Lines);
        }
        printing(|| writeln!(io::stdout().lock(), "{}", with_colors(&text)))
    }

    /// Prints bytes, and a line feed.
    pub(crate) fn bytes(self, bytes: &[u8], content: Content) -> io::Result<()> {
        printing(|| {
            let mut stdout = io::stdout().lock();
            stdout.write_all(&self.for_stdout(bytes, content))?;
            stdout.write_all(b"\n")
        })
    }

    /// Returns what to write to stdout for these bytes.
    pub(crate) fn for_stdout(self, bytes: &[u8], content: Content) -> Cow<'_, [u8]> {
        if self.is_terminal {
            escape_controls(bytes, content).into_bytes().into()
        } else {
            bytes.into()
        }
    }

    /// Prints a value as one line of JSON.
    pub fn json(self, value: &impl Serialize) -> io::Result<()> {
        self.bytes(&serde_json::to_vec(value)?, Content::Json)
    }

    /// Prints a table, with numbers aligned to the right. It has no borders, so that `cut` and
    /// `awk` can read it.
    pub(crate) fn table(self, headings: &[&str], rows: Vec<Vec<TableCell>>) -> io::Result<()> {
        Self::print_table(&self.lay_out(headings, rows))
    }

    /// The same within 80 columns, or those of a wider terminal. The cells of the first `wrapped`
    /// columns take several lines if they must.
    pub(crate) fn narrow_table(
        self,
        headings: &[&str],
        rows: Vec<Vec<TableCell>>,
        wrapped: usize,
    ) -> io::Result<()> {
        let mut table = self.lay_out(headings, rows);
        table
            .set_content_arrangement(ContentArrangement::Dynamic)
            .set_width(self.width());
        for column in table.column_iter_mut().skip(wrapped) {
            column.set_constraint(ColumnConstraint::ContentWidth);
        }
        Self::print_table(&table)
    }

    /// Prints text for people. On a terminal its lines are broken between words, but never within
    /// a command that follows `Next:`.
    pub(crate) fn paragraph(self, style: Option<Style>, text: &str) -> io::Result<()> {
        let width = if self.is_terminal {
            self.width().into()
        } else {
            usize::MAX
        };
        let text = wrap(text, width);
        self.line(style.map_or_else(|| text.clone(), |style| self.styled(style, &text)))
    }

    fn width(self) -> u16 {
        let size = rustix::termios::tcgetwinsize(io::stdout()).ok();
        size.filter(|_| self.is_terminal)
            .map_or(0, |size| size.ws_col)
            .max(80)
    }

    fn print_table(table: &Table) -> io::Result<()> {
        // The cells are escaped already, and the remaining escape sequences are the table's own.
        printing(|| writeln!(io::stdout().lock(), "{}", table.trim_fmt()))
    }

    fn lay_out(self, headings: &[&str], rows: Vec<Vec<TableCell>>) -> Table {
        let mut table = Table::new();
        table.load_style(presets::NOTHING);
        let heading = |text: &&str| {
            let cell = Cell::new(self.cell_text((*text).to_owned()));
            if self.is_colored {
                cell.add_attribute(Attribute::Bold)
            } else {
                cell
            }
        };
        if self.is_colored {
            table.enforce_styling();
        } else {
            table.force_no_tty();
        }
        table.set_header(headings.iter().map(heading).collect::<Vec<_>>());
        for row in rows {
            let cell = |content: TableCell| {
                let is_number = content
                    .text
                    .starts_with(|first: char| first.is_ascii_digit());
                let alignment = if is_number {
                    CellAlignment::Right
                } else {
                    CellAlignment::Left
                };
                let cell = Cell::new(self.cell_text(content.text)).set_alignment(alignment);
                match content.style.filter(|_| self.is_colored) {
                    Some(Style::Good) => cell.fg(CellColor::Green),
                    Some(Style::Error) => cell.fg(CellColor::Red),
                    Some(Style::Warning) => cell.fg(CellColor::DarkYellow),
                    Some(Style::Bold) => cell.add_attribute(Attribute::Bold),
                    Some(Style::Dim) => cell.add_attribute(Attribute::Dim),
                    None => cell,
                }
            };
            table.add_row(row.into_iter().map(cell).collect::<Vec<_>>());
        }
        table
    }

    fn cell_text(self, text: String) -> String {
        if self.is_terminal {
            escape_controls(text.as_bytes(), Content::Entry)
        } else {
            text
        }
    }

    /// Prints a note to stderr. If that fails, the note is lost.
    pub fn note(self, text: impl Display) {
        let text = escape_controls(text.to_string().as_bytes(), Content::Lines);
        printing(|| writeln!(io::stderr().lock(), "{}", with_colors(&text))).unwrap_or_default();
    }

    /// Applies a style to a text, if colour is on. The result is for [`Output::line`] and
    /// [`Output::note`].
    pub fn styled(self, style: Style, text: impl Display) -> String {
        if !self.is_colored {
            return text.to_string();
        }
        let code = match style {
            Style::Good => "32",
            Style::Error => "31;1",
            Style::Warning => "33",
            Style::Bold => "1",
            Style::Dim => "2",
        };
        let mark = &*STYLE_MARK;
        format!("{mark}{code}m{text}{mark}0m")
    }
}

impl TableCell {
    /// Creates a cell with a style.
    pub(crate) fn styled(style: Style, text: impl Into<String>) -> Self {
        Self {
            text: text.into(),
            style: Some(style),
        }
    }
}

impl<T: Into<String>> From<T> for TableCell {
    fn from(text: T) -> Self {
        Self {
            text: text.into(),
            style: None,
        }
    }
}

/// Returns whether a thread is printing, and perhaps waits for the reader.
pub(crate) fn is_printing() -> bool {
    PRINTING.load(Ordering::Relaxed) > 0
}

fn printing(print: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
    PRINTING.fetch_add(1, Ordering::Relaxed);
    let result = print();
    PRINTING.fetch_sub(1, Ordering::Relaxed);
    result
}

fn wrap(text: &str, width: usize) -> String {
    let mut lines = Vec::new();
    for paragraph in text.lines() {
        let command = paragraph.rfind(": starling ").map(|colon| colon + 1);
        let (prose, command) = paragraph.split_at(command.unwrap_or(paragraph.len()));
        let mut words = prose.split(' ').chain(command.strip_prefix(' '));
        let mut line = words.next().unwrap_or_default().to_owned();
        for word in words {
            if line.chars().count() + word.chars().count() >= width {
                lines.push(std::mem::replace(&mut line, " ".to_owned()));
            }
            line.extend([" ", word]);
        }
        lines.push(line);
    }
    lines.join("\n")
}

/// Turns the marks of [`Output::styled`] into escape sequences.
fn with_colors(text: &str) -> String {
    text.replace(&*STYLE_MARK, "\u{1b}[")
}

/// How many threads are printing.
static PRINTING: AtomicUsize = AtomicUsize::new(0);

/// Stands for the start of a style's escape sequence until the text around it is escaped. It is
/// random, so that no user's text can contain it.
static STYLE_MARK: LazyLock<String> = LazyLock::new(|| format!("<{:032x}>", fastrand::u128(..)));

#[cfg(test)]
mod tests {
    #[test]
    fn a_paragraph_is_broken_between_words_but_not_within_its_command() {
        let text = "n1 is down.\n  Next: see: starling node info n1";
        assert_eq!(super::wrap(text, 99), text);
        let wrapped = "n1 is\n  down.\n  Next:\n  see:\n  starling node info n1";
        assert_eq!(super::wrap(text, 8), wrapped);
    }
}
