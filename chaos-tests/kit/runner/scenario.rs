//! Declaration of scenarios: what each claims and needs, and which command runs it.

use std::time::Duration;

use anyhow::Result;
use futures::future::LocalBoxFuture;

use super::Context;
use crate::program::Program;

/// End of the name of a scenario that runs alone. `.config/nextest.toml` matches it.
const ALONE: &str = " [alone]";

/// Claim about the product, and the test that proves it.
#[derive(Clone, Copy)]
pub struct Scenario {
    claim: &'static str,
    pub(super) alone: bool,
    pub(super) needs_root: bool,
    pub(super) limit: Duration,
    pub(super) needs: &'static [Program],
    pub(super) input: Option<&'static str>,
    pub(super) run: fn(Context) -> LocalBoxFuture<'static, Result<()>>,
}

impl Scenario {
    /// Creates a scenario that needs these programs and must finish within `limit`. It runs beside
    /// other scenarios, so it must pass on a loaded machine and must not assert a time.
    pub const fn new(
        claim: &'static str,
        limit: Duration,
        needs: &'static [Program],
        run: fn(Context) -> LocalBoxFuture<'static, Result<()>>,
    ) -> Self {
        Self { claim, alone: false, needs_root: false, limit, needs, input: None, run }
    }

    /// Lets no other test run meanwhile. The reason is for the reader, such as "asserts a gap under
    /// 1 s".
    #[must_use]
    pub const fn alone(mut self, reason: &'static str) -> Self {
        assert!(!reason.is_empty(), "say why the scenario runs alone");
        self.alone = true;
        self
    }

    /// Marks a scenario for which the rights in a user namespace are not enough.
    #[must_use]
    pub const fn with_root(mut self) -> Self {
        self.needs_root = true;
        self
    }

    /// Names the environment variable of an input that is not part of the repository. Without that
    /// variable the scenario is reported as skipped, and CI passes.
    #[must_use]
    pub const fn with_input(mut self, variable: &'static str) -> Self {
        self.input = Some(variable);
        self
    }
}

/// Creates a list of [`Scenario`]s that have the same time limit and need the same programs.
/// `#[alone = "reason"]` before a claim calls [`Scenario::alone`].
#[macro_export]
macro_rules! scenarios {
    ($limit:expr, $needs:expr; $($(#[alone = $reason:expr])? $claim:literal => $run:path,)*) => {
        Vec::from([$(
            $crate::Scenario::new($claim, $limit, $needs, |context| Box::pin($run(context)))
                $(.alone($reason))?
        ),*])
    };
}

/// Command that runs a scenario.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum Tier {
    /// `make test`.
    Test,
    /// `.ci/run`.
    Ci,
    /// `make release-check`.
    Release,
    /// `make test-weekly`.
    Weekly,
    /// Only a command that names the scenario.
    OnRequest,
}

/// Scenarios with a common subject. The name of a test is `group::claim`.
pub struct Group {
    name: &'static str,
    pub(super) entries: Vec<Entry>,
}

impl Group {
    /// Creates an empty group.
    pub const fn new(name: &'static str) -> Self {
        Self { name, entries: Vec::new() }
    }

    /// Adds scenarios to `make test`, which has one short scenario of each kind.
    #[must_use]
    pub fn test(self, scenarios: impl IntoIterator<Item = Scenario>) -> Self {
        self.with(Tier::Test, scenarios)
    }

    /// Adds scenarios that `.ci/run` runs after `make test`.
    #[must_use]
    pub fn ci(self, scenarios: impl IntoIterator<Item = Scenario>) -> Self {
        self.with(Tier::Ci, scenarios)
    }

    /// Adds variants and slow scenarios, which `make release-check` runs.
    #[must_use]
    pub fn release(self, scenarios: impl IntoIterator<Item = Scenario>) -> Self {
        self.with(Tier::Release, scenarios)
    }

    /// Adds scenarios that `make test-weekly` runs: those that occupy the machine for minutes, and
    /// those whose tools take minutes to install.
    #[must_use]
    pub fn weekly(self, scenarios: impl IntoIterator<Item = Scenario>) -> Self {
        self.with(Tier::Weekly, scenarios)
    }

    /// Adds measurements and scenarios with a special set-up, which run only if they are named.
    #[must_use]
    pub fn on_request(self, scenarios: impl IntoIterator<Item = Scenario>) -> Self {
        self.with(Tier::OnRequest, scenarios)
    }

    fn with(mut self, tier: Tier, scenarios: impl IntoIterator<Item = Scenario>) -> Self {
        let entries =
            scenarios.into_iter().map(|scenario| Entry { group: self.name, tier, scenario });
        self.entries.extend(entries);
        self
    }
}

/// Scenario of a group.
#[derive(Clone, Copy)]
pub(super) struct Entry {
    group: &'static str,
    pub(super) tier: Tier,
    pub(super) scenario: Scenario,
}

impl Entry {
    pub(super) fn name(&self) -> String {
        let Scenario { claim, alone, .. } = self.scenario;
        format!("{}::{claim}{}", self.group, if alone { ALONE } else { "" })
    }
}
