//! How a text stands out, on a terminal or on a page.

/// The style of a text.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Style {
    /// All is well.
    Good,
    /// Something has failed.
    Error,
    /// Something needs attention.
    Warning,
    /// A heading or a name.
    Bold,
    /// A detail.
    Dim,
}
