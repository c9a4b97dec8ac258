//! Report of an import: numbers of objects, and each unusual one with its treatment.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Maximum length of a text in a finding, in characters. It may quote a damaged row.
const TEXT_CHARS_MAX: usize = 400;

/// Result of an import or of its rehearsal.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct Report {
    /// Version of headscale, as far as the database shows it.
    pub version: String,
    #[schema(value_type = BTreeMap<String, Count>)]
    pub counts: BTreeMap<Kind, Count>,
    pub approved_routes: usize,
    pub policy: String,
    pub noise_key: String,
    pub findings: Vec<Finding>,
    /// Text of the policy, if it differs from headscale's policy.
    pub translated_policy: Option<String>,
    /// Rows that were skipped because of a damaged value, until the document takes them.
    #[serde(skip)]
    pub unreadable: BTreeSet<(Kind, u64)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Kind {
    Users,
    Nodes,
    PreAuthKeys,
    ApiKeys,
    OauthClients,
}

impl Kind {
    /// Returns the name of one object. It is also the start of the stored name of its origin.
    pub const fn noun(self) -> &'static str {
        match self {
            Self::Users => "user",
            Self::Nodes => "node",
            Self::PreAuthKeys => "pre-auth key",
            Self::ApiKeys => "API key",
            Self::OauthClients => "OAuth client",
        }
    }
}

#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize, ToSchema)]
#[schema(as = ImportCount)]
pub struct Count {
    pub new: usize,
    pub changed: usize,
    pub unchanged: usize,
    pub deleted: usize,
    pub skipped: usize,
}

#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = ImportFinding)]
pub struct Finding {
    subject: String,
    problem: String,
    treatment: String,
}

impl Report {
    pub fn note(&mut self, subject: &str, problem: impl ToString, treatment: impl ToString) {
        let shown = |text: &str| {
            let text = text.replace(char::is_control, " ");
            text.chars().take(TEXT_CHARS_MAX).collect()
        };
        self.findings.push(Finding {
            subject: shown(subject),
            problem: shown(&problem.to_string()),
            treatment: shown(&treatment.to_string()),
        });
    }

    pub fn skip(&mut self, kind: Kind, subject: &str, problem: impl ToString) {
        self.count(kind).skipped += 1;
        self.note(subject, problem, "skipped");
    }

    pub fn count(&mut self, kind: Kind) -> &mut Count {
        self.counts.entry(kind).or_default()
    }

    /// Combines this report about a database with the report of the plan for its content.
    pub fn with_plan(&self, mut plan: Self) -> Self {
        for (kind, count) in &self.counts {
            plan.count(*kind).skipped += count.skipped;
        }
        Self {
            version: self.version.clone(),
            findings: [self.findings.clone(), plan.findings].concat(),
            translated_policy: self.translated_policy.clone(),
            ..plan
        }
    }

    /// Returns the number of objects that the import deletes.
    pub fn deletions(&self) -> usize {
        self.counts.values().map(|count| count.deleted).sum()
    }

    /// Returns the number of findings.
    pub const fn finding_count(&self) -> usize {
        self.findings.len()
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "Database of headscale {}\n", self.version)?;
        writeln!(f, "{:14}    new  changed  unchanged  deleted  skipped", "")?;
        for (kind, counts) in &self.counts {
            let name = format!("{}s", kind.noun());
            writeln!(
                f,
                "{name:14}{:7}{:9}{:11}{:9}{:9}",
                counts.new, counts.changed, counts.unchanged, counts.deleted, counts.skipped
            )?;
        }
        writeln!(f, "\nApproved routes: {}", self.approved_routes)?;
        writeln!(f, "Policy: {}\nNoise key: {}", self.policy, self.noise_key)?;
        if !self.findings.is_empty() {
            writeln!(f, "\nFindings:")?;
        }
        for finding in &self.findings {
            writeln!(f, "  {}: {} -> {}", finding.subject, finding.problem, finding.treatment)?;
        }
        Ok(())
    }
}
