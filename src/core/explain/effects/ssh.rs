//! Checks and recordings of SSH sessions. They are read from the rules, because the period of a check
//! is in no netmap.

use std::collections::BTreeMap;
use std::time::Duration;

use hydrascale_netmap::NetmapInput;

/// Sources, destinations and users of a rule, as written.
type Sessions<'a> = ([Vec<&'a str>; 2], &'a [String]);

struct Safeguards {
    /// The maximum if there is no check.
    check_period: Duration,
    is_recorded: bool,
    must_record: bool,
}

/// Describes the rules that are in both policies, and have weaker safeguards in the second.
pub(super) fn weakened(inputs: &[NetmapInput; 2]) -> Vec<String> {
    let [before, after] = inputs.each_ref().map(safeguards);
    let changes = after.iter().filter_map(|(sessions, new)| {
        let old = before.get(sessions)?;
        let all = [
            (old.is_recorded && !new.is_recorded, "are no longer recorded"),
            (old.must_record && !new.must_record, "are allowed without a recording"),
            (old.check_period < new.check_period, "are checked less often"),
        ];
        let (_, change) = all.into_iter().find(|(applies, _)| *applies)?;
        let [from, to] = sessions.0.each_ref().map(|selectors| selectors.join(", "));
        Some(format!("SSH sessions from {from:.120} to {to:.120} {change}"))
    });
    changes.collect()
}

/// As on the client, the first rule for a session decides.
fn safeguards(input: &NetmapInput) -> BTreeMap<Sessions<'_>, Safeguards> {
    let mut all = BTreeMap::new();
    for rule in input.engine.document().ssh.iter().flatten() {
        let ends = [&rule.src, &rule.dst]
            .map(|end| Vec::from_iter(end.iter().map(|selector| selector.text.as_str())));
        all.entry((ends, rule.users.as_slice())).or_insert_with(|| Safeguards {
            check_period: rule.check_period.unwrap_or(Duration::MAX),
            is_recorded: !rule.recorder.is_empty(),
            must_record: rule.enforce_recorder,
        });
    }
    all
}
