//! Encodes the criterion of a filter by the rules of a find, in the order that suits the field.

use super::super::mismatch::dotted;
use super::class::Class;
use super::view::{Defaults, FieldView};
use super::{Criterion, DocumentType, Settings, select};
use crate::operations::Predicate;
use wire::{FieldPath, Filter, IndexDefinition, IndexedValue, Kind, ValueOrder};

/// Returns the test of a filter, or why the filter would not be exact.
pub(crate) fn predicate(
    field: &FieldPath,
    criterion: &Criterion,
    document: Option<DocumentType>,
) -> Result<Predicate, String> {
    let path = field.names();
    let index_of = |order| IndexDefinition::new(None, field.clone(), IndexedValue::Whole(order));
    let values = criterion.values();
    let kind = document.and_then(|it| (it.probe)(path, path.len(), None).kind);
    // Counters, extremes and flags are compared like registers without a type.
    let (class, document_type) = match (kind, document) {
        (Some(Kind::Counter | Kind::Max | Kind::Min), _) => (Some(Class::Number), None),
        (Some(Kind::Flag | Kind::DisableFlag), _) => (Some(Class::SortedText), None),
        (Some(kind), _) => return Err(format!("field `{field}` is a {kind}; {NO_VALUES}")),
        (None, Some(document)) => {
            let index = index_of(ValueOrder::Text);
            let class = document.field(&index, 0, path)?.map(|it| it.class().0);
            (class, Some(document))
        }
        (None, None) => (values.first().map(|value| value.class), None),
    };
    let order = match class {
        Some(Class::Number | Class::Decimal) => ValueOrder::Decimals,
        Some(Class::Time | Class::LocalTime) => ValueOrder::Times,
        Some(Class::Text | Class::SortedText | Class::Unordered) | None => ValueOrder::Text,
    };
    let is_flag = matches!(kind, Some(Kind::Flag | Kind::DisableFlag));
    let has_other_type = values.iter().any(|value| match (class, criterion) {
        _ if is_flag => value.json.parse::<bool>().is_err(),
        (Some(Class::Text), Criterion::Range(..)) => value.class == Class::Number,
        _ => false,
    });
    let not_comparable = || format!("field `{}` {NOT_COMPARABLE}", dotted(path));
    if has_other_type {
        return Err(not_comparable());
    }
    let settings = Settings {
        document_type,
        ..Settings::default()
    };
    let criteria = std::slice::from_ref(criterion);
    let conditions = select(criteria, Some(&index_of(order)), settings)?.conditions;
    let passes_lacking = matches!(criterion, Criterion::Missing);
    let filter = Filter {
        field: field.clone(),
        order,
        conditions: if passes_lacking {
            Vec::new()
        } else {
            conditions
        },
        passes_lacking,
    };
    if !filter.is_comparable() {
        return Err(not_comparable());
    }
    let view = FieldView::new(document, field, Some(criterion))?;
    let for_nodes = (!view.has_alias).then(|| Filter {
        passes_lacking: match &view.defaults {
            Defaults::None => passes_lacking,
            Defaults::One(default) => passes_lacking || filter.accepts(&[default]),
            Defaults::Any => true,
        },
        ..filter.clone()
    });
    Ok(Predicate {
        for_nodes,
        passes: Box::new(move |document| filter.accepts(&view.values(document))),
    })
}

const NO_VALUES: &str = "filter by a register, a set, a counter, a flag, a `Max` or a `Min`";
const NOT_COMPARABLE: &str = "cannot be compared with this value; give a value of the field's \
    type, and a prefix only for a text";
