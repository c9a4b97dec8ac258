//! The macro that declares the tables.
//!
//! A declaration is `TAG name: RowType`, followed by these clauses in this order. Only `marks` is
//! required. The row type is a protobuf message, or implements [`Codec`](super::Codec) and
//! `Footprint`.
//!
//! - `key Type = |row| ..`: the primary key. A table without a key has at most one row.
//! - `in Container` adds a field with the table's name to `State` (see [`super::container`]).
//!   `at group.field` uses an existing field instead. With neither, the row type must implement
//!   [`Storage`](super::Storage).
//! - `marks ..`: what a write adds to the `Change`.
//!   - `nothing`: no reader waits for these rows.
//!   - `flag(field)` sets a flag; `flag_on_put(field)` does not set it for a deletion.
//!   - `key_in(field)` adds the key to a set.
//!   - `by(method)` calls `Change::method(state_before, key, new_row)`.
//! - `index method`: `State::method(key, old_row, new_row)` updates indexes and deadlines after a
//!   row is written or loaded. It needs `in` or `at`.
//! - `index_bytes function`: `function(row)` returns the stored bytes of its index entries, if a
//!   row can have more of them than [`Key::ENTRY_BYTES`](super::key::Key::ENTRY_BYTES) covers.
//! - `check method`: `State::method(row)` validates a stored row against the rows loaded so far.
//! - `entity Variant`: the row is a credential. A write needs the caller's authority over this
//!   `Entity`, and a deletion also deletes the record of its creator.
//! - `writes Rules`: `put` and `delete` do not compile. Use the table's method, such as `put_node`.
//! - `stored_if method`: the tailnet stores the rows only if `State::method()` is true. Otherwise it
//!   points to the rows of the first tailnet.

/// Defines `State`, `TABLES`, and the implementations of `Record` and `Storage`.
macro_rules! tables {
    (
        $(#[$state_doc:meta])*
        pub struct State { $($(#[$field_doc:meta])* $field:ident: $field_type:ty,)* }
        $(
            $tag:literal $name:ident: $row:ty,
            $(key $key:ty = |$argument:ident| $key_value:expr,)?
            $(in $container:ident,)?
            $(at $group:ident.$member:ident,)?
            marks $mark:ident $(($target:ident))?
            $(, index $index:ident)?
            $(, index_bytes $index_bytes:path)?
            $(, check $check:ident)?
            $(, entity $entity:ident)?
            $(, writes $writes:ident)?
            $(, stored_if $is_stored:ident)?;
        )*
    ) => {
        $(#[$state_doc])*
        #[derive(Clone, Debug, Default, PartialEq)]
        pub struct State {
            $($(pub(crate) $name: $container<$row>,)?)*
            $($(#[$field_doc])* pub(crate) $field: $field_type,)*
        }

        const TAGS: &[u8] = &[$($tag),*];
        const TABLES: &[Table] = &[$(Table {
            tag: $tag,
            name: stringify!($name),
            is_stored: first!($([State::$is_stored])? [|_| true]),
            rows: |state| Box::new(<$row>::stored_rows(state)),
            load: |state, row| <$row>::from_row(row)?.load(state),
            unload: |state, row| <$row>::from_row(row).map(|record| record.unload(state)),
        },)*];

        $(
            impl Record for $row {
                const TAG: u8 = $tag;
                const POSITION: usize = position_of($tag);
                type Key = first!($([$key])? [()]);
                type Writes = first!($([$writes])? [Direct]);

                fn key(&self) -> Self::Key {
                    $(let $argument = self; $key_value)?
                }

                mark!($mark $(($target))?);

                $(fn index_bytes(&self) -> u64 {
                    $index_bytes(self)
                })?

                $(fn check(&self, state: &State) -> Result<(), RowError> {
                    state.$check(self)
                })?

                $(fn entity(key: &Self::Key) -> Option<Entity> {
                    Some(Entity::$entity(key.to_owned()))
                })?
            }

            storage!($row $(, $name in $container)? $(, $group.$member)? $(; $index)?);
        )*
    };
}

/// Expands to the contents of the first brackets, which gives an optional clause its default.
macro_rules! first {
    ([$($chosen:tt)*] $($rest:tt)*) => { $($chosen)* };
}

/// Defines `Record::mark` from a `marks` clause.
macro_rules! mark {
    (nothing) => {
        fn mark(_: &mut Change, _: &State, _: &Self::Key, _: Option<&Self>) {}
    };
    (flag($field:ident)) => {
        fn mark(change: &mut Change, _: &State, _: &Self::Key, _: Option<&Self>) {
            change.$field = true;
        }
    };
    (flag_on_put($field:ident)) => {
        fn mark(change: &mut Change, _: &State, _: &Self::Key, new: Option<&Self>) {
            change.$field |= new.is_some();
        }
    };
    (key_in($field:ident)) => {
        fn mark(change: &mut Change, _: &State, key: &Self::Key, _: Option<&Self>) {
            change.$field.insert(key.to_owned());
        }
    };
    (by($method:ident)) => {
        fn mark(change: &mut Change, before: &State, key: &Self::Key, new: Option<&Self>) {
            change.$method(before, key, new);
        }
    };
}

/// Implements `Storage` for a table that names its field.
macro_rules! storage {
    ($row:ty) => {};
    ($row:ty, $($field:ident).+ $(in $container:ident)? $(; $index:ident)?) => {
        impl Storage for $row {
            fn set(state: &mut State, key: Self::Key, row: Option<Self>) -> u64 {
                let new = row.map(From::from);
                let container = &mut state.$($field).+;
                let old = first!(
                    $([{
                        let old = Container::<Self>::set(container, key.to_owned(), Option::clone(&new));
                        state.$index(&key, container::row::<Self>(&old), container::row(&new));
                        old
                    }])?
                    [Container::<Self>::set(container, key, new)]
                );
                row_bytes(container::row::<Self>(&old))
            }

            fn rows(state: &State) -> impl Iterator<Item = Row> {
                Container::<Self>::rows(&state.$($field).+)
            }

            fn stores_empty_row(state: &State) -> bool {
                Container::<Self>::stores_empty_row(&state.$($field).+)
            }
        }
    };
}

pub(super) use {first, mark, storage, tables};
