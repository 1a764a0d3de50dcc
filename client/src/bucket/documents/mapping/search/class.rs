//! Classes of types, by how Rust compares their values.

/// How the comparison of a type relates to its stored form.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Class {
    /// A `String`, or an unknown type that is stored as one. The program chooses the order.
    Text,
    /// A text that sorts like its value, and is neither a number nor an instant.
    SortableText,
    Integer,
    Float32,
    Float64,
    /// A number that is stored as text, with any number of trailing zeros.
    Decimal,
    /// A date, or a time without an offset. Its text sorts right in the years 0 to 9999.
    LocalTime,
    /// An instant with one stored form, which does not sort right.
    UtcTime,
    /// An instant with one stored form for each offset.
    OffsetTime,
    /// A value with one stored form, which does not sort like the value.
    Unordered,
    /// A sequence, a struct or a map within one value.
    Composite,
}

impl Class {
    /// Recognises the types of common libraries, whose encoding does not reveal their class.
    pub(super) fn of_type(type_name: &str) -> Option<Self> {
        let (path, parameters) = type_name.split_once('<').unwrap_or((type_name, ""));
        Some(match path.rsplit("::").next()? {
            "Uuid" | "NaiveTime" | "Time" => Self::SortableText,
            "Decimal" | "BigDecimal" => Self::Decimal,
            "NaiveDate" | "NaiveDateTime" | "Date" | "PrimitiveDateTime" | "PlainDateTime"
            | "UtcDateTime" => Self::LocalTime,
            "DateTime" if parameters.ends_with("::Utc>") => Self::UtcTime,
            "SystemTime" | "Timestamp" => Self::UtcTime,
            "DateTime" | "OffsetDateTime" | "Zoned" => Self::OffsetTime,
            "IpAddr" | "Ipv4Addr" | "Ipv6Addr" | "SocketAddr" | "SocketAddrV4" | "SocketAddrV6"
            | "Weekday" | "Month" | "UtcOffset" | "Duration" | "SignedDuration" | "TimeDelta" => {
                Self::Unordered
            }
            _ => return None,
        })
    }

    pub(super) fn is_number(self) -> bool {
        matches!(
            self,
            Self::Integer | Self::Float32 | Self::Float64 | Self::Decimal
        )
    }

    pub(super) fn is_time(self) -> bool {
        matches!(self, Self::LocalTime | Self::UtcTime | Self::OffsetTime)
    }

    /// Returns whether equal values can have different stored forms.
    pub(super) fn has_several_forms(self) -> bool {
        matches!(self, Self::Decimal | Self::OffsetTime)
    }
}
