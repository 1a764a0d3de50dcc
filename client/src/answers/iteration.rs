//! Lets `for` loops run over the answers that are collections.

use bytes::Bytes;

use super::{FieldState, Items, ListItem, MapState, Members, Read};
use wire::Kind;

macro_rules! iterate {
    ($collection:ident, $item:ty, $field:ident) => {
        impl<T> IntoIterator for $collection<T> {
            type Item = $item;
            type IntoIter = std::vec::IntoIter<$item>;

            fn into_iter(self) -> Self::IntoIter {
                self.$field.into_iter()
            }
        }

        impl<'a, T> IntoIterator for &'a $collection<T> {
            type Item = &'a $item;
            type IntoIter = std::slice::Iter<'a, $item>;

            fn into_iter(self) -> Self::IntoIter {
                self.$field.iter()
            }
        }
    };
}

iterate!(Members, T, elements);
iterate!(Items, ListItem<T>, items);
iterate!(Read, T, siblings);

impl IntoIterator for MapState {
    type Item = (Bytes, Kind, FieldState);
    type IntoIter = Box<dyn Iterator<Item = Self::Item> + Send>;

    fn into_iter(self) -> Self::IntoIter {
        Box::new(self.fields.into_iter().flat_map(|(name, all)| {
            all.into_iter()
                .map(move |(kind, state)| (name.clone(), kind, state))
        }))
    }
}

impl<'a> IntoIterator for &'a MapState {
    type Item = (&'a Bytes, Kind, &'a FieldState);
    type IntoIter = Box<dyn Iterator<Item = Self::Item> + Send + 'a>;

    fn into_iter(self) -> Self::IntoIter {
        Box::new(self.iter())
    }
}
