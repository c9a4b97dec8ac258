//! Result of a checker.

use std::fmt;

/// Result of a checker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// No violation in this number of observations.
    Holds(usize),
    /// A violation, with its description.
    Violated(String),
    /// The checker reached its limit without a result; the text gives the reason.
    GaveUp(String),
    /// The history contains nothing that this checker can check.
    NothingSeen,
}

impl Verdict {
    /// Combines the results of several parts into the worst one.
    pub fn of_all(verdicts: impl IntoIterator<Item = Self>) -> Self {
        verdicts.into_iter().fold(Self::NothingSeen, Self::and)
    }

    fn and(self, other: Self) -> Self {
        match (self, other) {
            (Self::Violated(what), _) | (_, Self::Violated(what)) => Self::Violated(what),
            (Self::GaveUp(why), _) | (_, Self::GaveUp(why)) => Self::GaveUp(why),
            (Self::Holds(one), Self::Holds(two)) => Self::Holds(one + two),
            (Self::Holds(count), Self::NothingSeen) | (Self::NothingSeen, Self::Holds(count)) => {
                Self::Holds(count)
            }
            (Self::NothingSeen, Self::NothingSeen) => Self::NothingSeen,
        }
    }

    /// Converts the result of a check: the number of observations, or the first violation.
    pub(super) fn from_count(looked: Result<usize, String>) -> Self {
        match looked {
            Ok(0) => Self::NothingSeen,
            Ok(count) => Self::Holds(count),
            Err(what) => Self::Violated(what),
        }
    }
}

impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Holds(count) => write!(f, "holds ({count})"),
            Self::Violated(what) => write!(f, "VIOLATED: {what}"),
            Self::GaveUp(why) => write!(f, "GAVE UP: {why}"),
            Self::NothingSeen => write!(f, "nothing to check"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_worst_part_decides() {
        let wrong = || Verdict::Violated("this".to_owned());
        let tired = || Verdict::GaveUp("long".to_owned());
        assert_eq!(Verdict::of_all([Verdict::Holds(1), tired(), wrong()]), wrong());
        assert_eq!(Verdict::of_all([tired(), Verdict::Holds(1)]), tired());
        let held = [Verdict::Holds(1), Verdict::NothingSeen, Verdict::Holds(2)];
        assert_eq!(Verdict::of_all(held), Verdict::Holds(3));
        assert_eq!(Verdict::of_all([]), Verdict::NothingSeen);
    }
}
