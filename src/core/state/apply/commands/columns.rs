//! Columns of the command table, and the macro that turns each column into a function.
//!
//! | Column | Value | If it depends on the message |
//! |---|---|---|
//! | handler | a method of `Txn` that takes the message | |
//! | level | the feature level that the cluster needs | `by(f)`, with `fn f(&Message) -> u32` |
//! | place | [`Place`] | |
//! | phase | [`Phase`] | |
//! | right | [`Right`] | `by(f)`, with `fn f(&Message) -> Right` |
//! | queue | [`Queue`] | `by(f)`, with `fn f(&Message) -> Queue` |
//! | savepoint | [`SavepointUse`] | |
//! | undo | [`Undoable`] | `by(f)`, with `fn f(&Message) -> Undoable` |

use crate::rights::{Area, Rights};

/// Tailnets in which a command can run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Place {
    /// Every tailnet.
    Tailnet,
    /// Only the first tailnet, which stores the cluster's rows.
    Cluster,
}

/// Part of a tailnet's life in which a command can run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Phase {
    /// Also before the tailnet is initialised.
    Always,
    /// After the tailnet is initialised.
    Ready,
    /// Like `Ready`, but not while the tailnet is suspended or deleted. Logins use this phase.
    Open,
}

/// Permission that an API caller needs to start a command. The caller also needs authority over
/// every entity that the command touches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Right {
    /// Write access to an area.
    Write(Area),
    /// Like `Write`, but a signed-in user needs no scope to change their own nodes.
    OwnNodesOr(Area),
    /// All of these rights.
    Needs(Rights),
    /// No scope: the handler or the touched entities decide.
    NoScope,
    /// Every right, including the operator's. For commands that the server proposes itself.
    Unlimited,
}

impl Right {
    /// Returns the rights that satisfy this requirement.
    pub(crate) const fn rights(self) -> Rights {
        match self {
            Self::Write(area) | Self::OwnNodesOr(area) => Rights::write(area),
            Self::Needs(rights) => rights,
            Self::NoScope => Rights::NONE,
            Self::Unlimited => Rights::UNLIMITED,
        }
    }
}

/// Queue in which a proposal waits for its log entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Queue {
    /// Changes by administrators and by the cluster itself, and logouts.
    Admin,
    /// Deletions and revocations by administrators, which a flood of other changes must not delay.
    Revocation,
    /// Registrations, for which clients wait.
    Registration,
    /// Paths and presence of nodes, for which no request waits.
    Report,
}

/// Use of savepoints by a command inside a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SavepointUse {
    /// The command gets its own savepoint. This is always correct.
    Own,
    /// The batch can share one savepoint, which is faster. Only for frequent client commands that
    /// neither approve routes nor create a webhook.
    Shared,
}

/// Whether an undo can revert a command. The fields that it changes must be in `undo/fields.rs`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Undoable {
    /// It can, unless the command deletes an ephemeral node, a member's own node or a suspended user.
    Yes,
    /// It can, except for the effects that the text names.
    Partly(&'static str),
    /// It cannot, for this reason.
    No(&'static str),
    /// The leader proposes the command, which is reverted together with its cause.
    FollowUp,
}

/// Evaluates a cell: calls the function in `by(..)` with the message, or returns the value.
macro_rules! cell {
    (by($function:expr); $message:ident) => {
        $function($message)
    };
    ($value:expr; $message:ident) => {
        $value
    };
}

/// Defines one exhaustive match over `Op` for each column.
macro_rules! commands {
    ($(
        $message:ident => $handler:ident,
        $level:ident $(($level_argument:expr))?,
        $place:ident,
        $phase:ident,
        $right:ident $(($right_argument:expr))?,
        $queue:ident $(($queue_argument:expr))?,
        $savepoint:ident,
        $undo:ident $(($undo_argument:expr))?;
    )*) => {
        impl Txn<'_> {
            pub(super) fn call_current_handler(&mut self, op: &Op) -> OpResult {
                match op {
                    $(Op::$message(message) => self.$handler(message),)*
                }
            }
        }

        /// Returns the feature level that the cluster must have before `op` can be proposed.
        /// Programs of a lower level do not know the operation, or apply it differently.
        pub fn required_level(op: &Op) -> u32 {
            match op {
                $(Op::$message(_message) => cell!($level $(($level_argument))?; _message),)*
            }
        }

        impl Place {
            pub(crate) const fn of(op: &Op) -> Self {
                match op {
                    $(Op::$message(_) => Self::$place,)*
                }
            }
        }

        impl Phase {
            pub(crate) const fn of(op: &Op) -> Self {
                match op {
                    $(Op::$message(_) => Self::$phase,)*
                }
            }
        }

        impl Right {
            /// Returns the permission that an operation needs.
            pub(crate) fn of(op: &Op) -> Self {
                match op {
                    $(Op::$message(_message) => cell!($right $(($right_argument))?; _message),)*
                }
            }
        }

        impl Queue {
            /// Returns the queue of an operation.
            pub fn of(op: &Op) -> Self {
                match op {
                    $(Op::$message(_message) => cell!($queue $(($queue_argument))?; _message),)*
                }
            }
        }

        impl Undoable {
            /// Returns whether an undo can revert an operation.
            pub fn of(op: &Op) -> Self {
                match op {
                    $(Op::$message(_message) => cell!($undo $(($undo_argument))?; _message),)*
                }
            }
        }

        impl SavepointUse {
            pub(crate) const fn of(op: &Op) -> Self {
                match op {
                    $(Op::$message(_) => Self::$savepoint,)*
                }
            }
        }
    };
}

pub(super) use {cell, commands};
