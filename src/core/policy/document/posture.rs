//! `postures`, `defaultSrcPosture`, `srcPosture` and `srcPostureAttrs`.

use std::sync::Arc;

use hydrascale_syntax::hujson::{Kind, Value};

use super::decode::{Decoder, Fields};
use crate::posture::{Attributes, Condition, Literal, Posture, PostureAlert};

/// Maximum length of a message in characters. Every failing device gets it.
const MESSAGE_CHARS_MAX: usize = 500;

/// Reads `onFailure`. Nothing in it is an error, because a policy in force can have any value there.
fn alert(posture: &Value) -> Option<PostureAlert> {
    fn field<'v>(object: &'v Value, key: &str) -> Option<&'v Value> {
        object
            .members()
            .iter()
            .find(|member| member.key.eq_ignore_ascii_case(key))
            .map(|member| &member.value)
    }
    let section = field(posture, "onFailure")?;
    let Kind::String(message) = &field(section, "endUserMessage")?.kind else { return None };
    let kinds = field(section, "showAlerts");
    let has = |wanted: &str| {
        kinds.is_some_and(|kinds| {
            kinds
                .items()
                .iter()
                .any(|item| matches!(&item.kind, Kind::String(kind) if kind == wanted))
        })
    };
    let notifies = has("notify-in-client");
    let message = format!("{:.MESSAGE_CHARS_MAX$}", message.replace(char::is_control, " ").trim());
    (!message.is_empty()).then(|| PostureAlert {
        message,
        is_shown_on_device: kinds.is_none() || notifies || has("warn-in-client"),
        notifies,
    })
}

impl Decoder<'_> {
    pub(super) fn postures(&mut self, value: &Value) {
        for member in self.members(value) {
            let name = &member.key;
            if !name.starts_with("posture:") {
                let message = format!("posture must start with 'posture:', got: {name:?}");
                self.error(member.at, message);
            }
            let list = self.assertions(&member.value);
            let conditions = list.map(|list| self.each(list, Self::condition)).unwrap_or_default();
            if list.is_none_or(|list| list.items().is_empty()) {
                let message = format!("postures[{name:?}]: at least one condition is required");
                self.error(member.at, message);
            }
            let posture = Posture { conditions, alert: alert(&member.value) };
            self.names.has_posture_alerts |= posture.alert.is_some();
            self.names.postures.insert(name.clone(), posture);
        }
    }

    /// Returns the list of conditions of a posture, which is that list or an object.
    fn assertions<'v>(&mut self, posture: &'v Value) -> Option<&'v Value> {
        if !matches!(posture.kind, Kind::Object(_)) {
            return Some(posture);
        }
        let fields = self.fields(posture, &["assertions", "onFailure"]);
        if alert(posture).is_none() {
            self.ignore(&fields, "onFailure", "it has no endUserMessage");
        }
        fields.get("assertions").copied()
    }

    fn condition(&mut self, value: &Value) -> Option<Condition> {
        let text = self.text(value)?;
        match Condition::parse(&text.text, text.at) {
            Ok(condition) => Some(condition),
            Err(error) => {
                self.error(text.at, error.to_string());
                None
            }
        }
    }

    pub(super) fn default_posture(&mut self, fields: &Fields<'_>) {
        self.default_posture = self.posture_names(fields, "defaultSrcPosture");
    }

    /// Returns the postures of which a rule's sources must meet one; empty: no condition. Rules
    /// that name none get the tailnet's default.
    pub(super) fn src_posture(&mut self, fields: &Fields<'_>) -> Arc<[String]> {
        let own = self.posture_names(fields, "srcPosture");
        if own.is_empty() { Arc::clone(&self.default_posture) } else { own }
    }

    fn posture_names(&mut self, fields: &Fields<'_>, field: &str) -> Arc<[String]> {
        let texts = self.trimmed(fields, field);
        for text in &texts {
            if !self.names.postures.contains_key(&text.text) {
                self.error(text.at, format!("posture not found: {:?}", text.text));
            }
        }
        texts.into_iter().map(|text| text.text).collect()
    }

    /// Decodes the posture attributes of the source of a test.
    pub(super) fn posture_attributes(&mut self, fields: &Fields<'_>) -> Attributes {
        let mut attributes = Attributes::new();
        let Some(value) = fields.get("srcPostureAttrs") else {
            return attributes;
        };
        for member in self.members(value) {
            let literal = match &member.value.kind {
                Kind::String(text) => Literal::Text(text.clone()),
                Kind::Bool(flag) => Literal::Bool(*flag),
                Kind::Number(text) => Literal::Number(text.parse().unwrap_or_default()),
                Kind::Null | Kind::Array(_) | Kind::Object(_) => {
                    self.mismatch(&member.value, "string, number or bool");
                    continue;
                }
            };
            attributes.insert(member.key.clone(), literal);
        }
        attributes
    }
}
