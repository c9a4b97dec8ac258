//! Alarms: failures outside the cluster that one replica notices and all replicas report.

use hydrascale_proto::state::v1::{AlarmRow, SetAlarm};

use super::result::{OpResult, done, invalid};
use super::txn::Txn;
use crate::reason;

/// Maximum number of alarms: more than there are configured services, and few enough to read.
const ALARMS_MAX: usize = 64;
/// Maximum size of subject and text together, in bytes.
const ALARM_BYTES_MAX: usize = 4096;

impl Txn<'_> {
    pub(super) fn set_alarm(&mut self, SetAlarm { subject, text }: &SetAlarm) -> OpResult {
        let current = self.state.alarms.get(subject);
        if current.map_or("", |row| &row.text) == text {
            return Ok(done(0));
        }
        let is_full = current.is_none() && self.state.alarms.len() >= ALARMS_MAX;
        if is_full || subject.len() + text.len() > ALARM_BYTES_MAX {
            return Err(invalid(reason::too_many_alarms(ALARMS_MAX, ALARM_BYTES_MAX)));
        }
        if text.is_empty() {
            self.delete::<AlarmRow>(subject.clone());
        } else {
            self.put(AlarmRow { subject: subject.clone(), text: text.clone() });
        }
        Ok(done(0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{Tailnet, refusal};

    fn alarm(subject: usize, text: &str) -> SetAlarm {
        SetAlarm { subject: subject.to_string(), text: text.to_owned() }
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
