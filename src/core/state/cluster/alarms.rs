//! Alarms: failures outside the cluster that one replica notices and all replicas report.

use hydrascale_proto::state::v1::{AlarmRow, SetAlarm};

use crate::apply::result::{OpResult, done, invalid};
use crate::apply::txn::Txn;
use crate::reason;

/// Maximum number of alarms: more than there are configured services, and few enough to read.
const ALARMS_MAX: usize = 64;
/// Maximum size of all fields of an alarm together, in bytes.
const ALARM_BYTES_MAX: usize = 4096;

impl Txn<'_> {
    pub(crate) fn set_alarm(&mut self, op: &SetAlarm) -> OpResult {
        let SetAlarm { subject, text, code, remedy } = op.clone();
        let bytes = subject.len() + text.len() + code.len() + remedy.len();
        let wanted = (!text.is_empty()).then_some(AlarmRow { subject, text, code, remedy });
        let current = self.state.alarms.get(&op.subject).map(|row| &**row);
        if current == wanted.as_ref() {
            return Ok(done(0));
        }
        let is_full = current.is_none() && self.state.alarms.len() >= ALARMS_MAX;
        if is_full || bytes > ALARM_BYTES_MAX {
            return Err(invalid(reason::too_many_alarms(ALARMS_MAX, ALARM_BYTES_MAX)));
        }
        if let Some(alarm) = wanted {
            self.put(alarm);
        } else {
            self.delete::<AlarmRow>(op.subject.clone());
        }
        Ok(done(0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{Tailnet, refusal};

    fn alarm(subject: usize, text: &str) -> SetAlarm {
        SetAlarm { subject: subject.to_string(), text: text.to_owned(), ..Default::default() }
    }

    #[test]
    fn an_alarm_above_the_maximum_is_refused_until_another_is_cleared() {
        let mut net = Tailnet::new();
        for subject in 0..ALARMS_MAX {
            net.ok(alarm(subject, "no answer"));
        }
        assert!(net.ok(alarm(0, "no answer")).writes.is_empty());
        let refused = net.apply(alarm(ALARMS_MAX, "no answer"));
        assert_eq!(refusal(&refused).1, "there can be at most 64 alarms of 4096 bytes");
        net.ok(alarm(0, ""));
        net.ok(alarm(ALARMS_MAX, "no answer"));
    }
}
