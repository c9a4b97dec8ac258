//! Reasons of refusals, as a name and arguments.
//!
//! Every replica stores the outcome of a command, so that a repeated proposal gets the same answer.
//! A stored refusal contains the name and the arguments of its reason, but not the text. Replicas
//! of two versions therefore store the same bytes even if their wording differs.

/// Reason of a refusal. The functions that [`reasons!`](crate::reasons) declares create it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{text}")]
pub struct Reason {
    /// Stored name of the reason.
    pub name: &'static str,
    /// Stored values that the text mentions, such as ids, names and limits. They are never wording.
    pub arguments: Vec<String>,
    /// Text for users, in the wording of this version. It is not stored.
    pub text: String,
}

/// Declares reasons, each as `name(arguments) "format string";`.
///
/// Each reason becomes a function that returns a [`Reason`]. The function `describe` returns the
/// text of a stored reason. A text can change at any time. Names and arguments are stored, so they
/// change only with a new feature level.
#[macro_export]
macro_rules! reasons {
    ($($name:ident($($argument:ident),*) $text:literal;)*) => {
        $(pub(crate) fn $name($($argument: impl ::std::fmt::Display),*) -> $crate::Reason {
            $(let $argument = $argument.to_string();)*
            $crate::Reason {
                name: stringify!($name),
                text: format!($text),
                arguments: vec![$($argument),*],
            }
        })*

        /// Returns the text of a stored reason. For a reason that only a newer version knows, it
        /// returns the name and the arguments.
        pub(crate) fn describe(name: &str, arguments: &[String]) -> String {
            match (name, arguments) {
                $((stringify!($name), [$($argument),*]) => $name($($argument),*).text,)*
                _ => format!("the change was refused: {name} {arguments:?}"),
            }
        }
    };
}

#[cfg(test)]
mod tests {
    mod old {
        reasons! {
            name_taken(name, id) "{name:?} is taken by {id}";
        }
    }

    mod new {
        reasons! {
            name_taken(name, id) "node {id} already has the name {name:?}";
            too_late() "it is too late";
        }
    }

    #[test]
    fn two_wordings_store_the_same_and_each_reader_uses_its_own() {
        let (old, new) = (old::name_taken("web", 7), new::name_taken("web", 7));
        assert_eq!((old.name, &old.arguments), (new.name, &new.arguments));
        assert_eq!(new::describe(old.name, &old.arguments), r#"node 7 already has the name "web""#);
        assert_eq!(old::describe(new.name, &new.arguments), old.text);
    }

    #[test]
    fn a_reason_of_a_newer_version_is_shown_by_its_name() {
        let text = old::describe(new::too_late().name, &[]);
        assert_eq!(text, "the change was refused: too_late []");
    }
}
