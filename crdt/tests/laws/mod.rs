//! The laws that all kinds obey. The table at the end has one line for each kind, and [`law`] one
//! function for each law.
//!
//! | law | states |
//! |---|---|
//! | join | rows join in any order, in any grouping, any number of times |
//! | delta | receiving deltas gives the same state as joining whole rows |
//! | convergence | replicas that received the same deltas, in any order, show the same |
//! | bytes | decoding returns the encoded row, and equal rows have equal bytes |
//! | sequence | a single replica behaves like the sequential type |
//!
//! [`strip`] tests when a row may drop what the clock covers.
//!
//! `STARLING_MODEL_SEEDS` sets the number of seeds for each law (default 40).

mod kind_model;
mod law;
mod lists;
mod maps;
mod numbers;
mod replicas;
mod sets;
mod strip;
mod values;

/// Runs all laws on all kinds of the table.
macro_rules! laws {
    ($($kind:ident: $model:ty,)*) => {
        $(mod $kind {
            use crate::laws::law;

            #[test]
            fn joining_rows_is_associative_commutative_and_idempotent() {
                law::join::<$model>();
            }

            #[test]
            fn receiving_deltas_equals_joining_rows() {
                law::delta::<$model>();
            }

            #[test]
            fn replicas_converge_despite_reordering_and_duplicates() {
                law::convergence::<$model>();
            }

            #[test]
            fn rows_round_trip() {
                law::bytes::<$model>();
            }

            #[test]
            fn a_single_replica_behaves_like_the_sequential_type() {
                law::sequence::<$model>();
            }
        })*
    };
}

laws! {
    value: crate::laws::values::Value,
    register: crate::laws::values::Register,
    enable_wins_flag: crate::laws::values::EnableWins,
    disable_wins_flag: crate::laws::values::DisableWins,
    add_wins_set: crate::laws::sets::AddWins,
    remove_wins_set: crate::laws::sets::RemoveWins,
    grow_only_set: crate::laws::sets::GrowOnly,
    sketch: crate::laws::sets::Sketch,
    counter: crate::laws::numbers::Counter,
    bounded_counter: crate::laws::numbers::Bounded,
    maximum: crate::laws::numbers::Maximum,
    minimum: crate::laws::numbers::Minimum,
    list: crate::laws::lists::List,
    map: crate::laws::maps::Map,
}
