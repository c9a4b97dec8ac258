//! Alarms: failures outside the cluster that `cluster status` shows on every replica.

use hydrascale_proto::state::v1::SetAlarm;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_state::State;

use super::handle::Cluster;

/// Maximum length of the text of an alarm, in characters. It may quote another server's answer.
const TEXT_CHARS_MAX: usize = 512;

impl Cluster {
    /// Logs that `subject` fails and adds `subject: text` to the warnings of the cluster. Does
    /// nothing if the alarm already has this text. There is one attempt, so callers repeat the call
    /// at each failure.
    pub async fn raise_alarm(&self, subject: &str, text: &str) {
        self.set_alarm(subject, Some(text)).await;
    }

    /// Removes the alarm about `subject`, if there is one.
    pub async fn clear_alarm(&self, subject: &str) {
        self.set_alarm(subject, None).await;
    }

    /// Raises or clears the alarm of this replica whose subject is `prefix` and its id. The leader
    /// also clears the alarms of removed replicas.
    pub async fn set_replica_alarm(&self, prefix: &str, text: Option<&str>) {
        let (state, status) = (self.state(), self.status());
        if self.refuses_requests() {
            return;
        }
        let own = format!("{prefix}{}", self.replica_id());
        match text {
            Some(text) => self.raise_alarm(&own, text).await,
            None => self.clear_alarm(&own).await,
        }
        let is_removed = |id: &str| status.members.iter().all(|it| it.id.to_string() != id);
        let orphan = state
            .alarms()
            .find(|(subject, _)| subject.strip_prefix(prefix).is_some_and(is_removed));
        if let Some((subject, _)) = orphan
            && self.leads()
        {
            self.clear_alarm(subject).await;
        }
    }

    async fn set_alarm(&self, subject: &str, text: Option<&str>) {
        let Some(op) = command(&self.state(), subject, text) else {
            return;
        };
        log(&op);
        if let Err(error) = self.propose(Op::SetAlarm(op)).await {
            tracing::debug!(subject, %error, "alarm not stored");
        }
    }
}

/// Returns the command that raises or clears an alarm; `None` if the state needs no change.
pub(super) fn command(state: &State, subject: &str, text: Option<&str>) -> Option<SetAlarm> {
    let line = text.unwrap_or_default().replace(char::is_control, " ");
    let text: String = line.chars().take(TEXT_CHARS_MAX).collect();
    let stored = state.alarms().find(|(raised, _)| *raised == subject).map_or("", |(_, text)| text);
    (stored != text).then(|| SetAlarm { subject: subject.to_owned(), text })
}

/// Logs that an alarm is raised or cleared.
pub(super) fn log(op: &SetAlarm) {
    let SetAlarm { subject, text } = op;
    if text.is_empty() {
        tracing::info!(subject, "alarm cleared");
    } else {
        tracing::warn!(subject, text, "alarm raised");
    }
}

#[cfg(test)]
mod tests {
    use crate::testing::{Start as _, Tailnet};

    #[tokio::test]
    async fn an_alarm_is_one_line_of_the_status_until_it_is_cleared() {
        let (cluster, _control) = Tailnet::builder().start().await;
        cluster.raise_alarm("DNS provider", "no\nanswer").await;
        assert_eq!(cluster.report().warnings, ["DNS provider: no answer"]);
        cluster.clear_alarm("DNS provider").await;
        assert!(cluster.report().warnings.is_empty());
    }
}
