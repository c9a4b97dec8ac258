//! Adds `--config` and `--tailnet` to the commands that a message suggests, so that they go to the
//! same cluster and tailnet as the command that printed the message.

use crate::args::GlobalArgs;
use crate::program::TAILNET_COMMANDS;

const PROGRAM: &str = "hydrascale ";
/// Commands that apply to one tailnet, in addition to [`TAILNET_COMMANDS`].
const OTHER_TAILNET_COMMANDS: &[&str] =
    &["api", "audit", "export", "groups", "keys", "oidc grace", "status", "whoami"];
/// Commands that apply to the whole cluster.
const CLUSTER_COMMANDS: &[&str] =
    &["apikeys create --scope tailnets", "backup", "certificate", "cluster", "oidc", "tailnets"];

/// Flags that select the cluster and the tailnet. Each is empty or ends with a space.
#[derive(Clone, Default)]
pub(crate) struct TargetFlags {
    config: String,
    tailnet: String,
}

impl TargetFlags {
    pub(crate) fn new(global: &GlobalArgs) -> Self {
        let path = global.config.as_ref().map(|path| shell_word(&path.to_string_lossy()));
        let name = global.tailnet.as_ref();
        Self {
            config: path.map(|path| format!("--config {path} ")).unwrap_or_default(),
            tailnet: name.map(|name| format!("--tailnet {name} ")).unwrap_or_default(),
        }
    }

    /// Adds the flags to each command in `message`. A command is either in backticks, or starts
    /// with the program name at the beginning of a line or after a colon.
    pub(crate) fn add_to(&self, message: &str) -> String {
        message.split_inclusive('\n').map(|line| self.add_to_line(line)).collect()
    }

    fn add_to_line(&self, line: &str) -> String {
        // A replica has its own configuration file.
        let config = if line.contains("on a replica") { "" } else { self.config.as_str() };
        let mut result = String::new();
        for part in line.split_inclusive('`').flat_map(|part| part.split_inclusive(": ")) {
            let text = part.trim_start();
            let is_quoted = result.ends_with('`') && text == part;
            let command = text.strip_prefix(PROGRAM).unwrap_or(text);
            // A single word in backticks, such as `groups`, is usually the name of a field.
            let is_command = command != text || (is_quoted && text.trim_end().contains(' '));
            let flags = if is_command { self.flags_for(command, config) } else { String::new() };
            if flags.is_empty() {
                result.push_str(part);
            } else {
                let indent = part.strip_suffix(text).unwrap_or_default();
                result.extend([indent, PROGRAM, flags.as_str(), command]);
            }
        }
        result
    }

    /// Returns the flags that `command` needs. The longest matching name decides.
    fn flags_for(&self, command: &str, config: &str) -> String {
        let is_match = |name: &str| {
            let rest = command.strip_prefix(name);
            rest.is_some_and(|rest| rest.is_empty() || rest.starts_with([' ', '`', ':', '\n']))
        };
        let names = TAILNET_COMMANDS.iter().chain(OTHER_TAILNET_COMMANDS).chain(CLUSTER_COMMANDS);
        match names.filter(|name| is_match(name)).max_by_key(|name| name.len()) {
            None => String::new(),
            Some(name) if CLUSTER_COMMANDS.contains(name) => config.to_owned(),
            Some(_) => format!("{config}{}", self.tailnet),
        }
    }
}

fn shell_word(text: &str) -> String {
    match text.chars().all(|c| c.is_alphanumeric() || "/._-".contains(c)) {
        true => text.to_owned(),
        false if cfg!(windows) => format!("\"{text}\""),
        false => format!("'{}'", text.replace('\'', r"'\''")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn flags() -> TargetFlags {
        let (config, tailnet) = (Some("a b".into()), Some("acme".to_owned()));
        TargetFlags::new(&GlobalArgs { config, tailnet, ..GlobalArgs::default() })
    }

    #[test]
    fn a_suggested_command_goes_to_the_same_tailnet() {
        for (message, expected) in [
            ("run `dns profiles delete group:eng`", "run `@ dns profiles delete group:eng`"),
            ("`undo 7` or `hydrascale status`", "`@ undo 7` or `@ status`"),
            ("To apply: hydrascale policy set f", "To apply: @ policy set f"),
            ("Remedy\n  hydrascale nodes approve 1\n", "Remedy\n  @ nodes approve 1\n"),
            ("`oidc grace end`", "`@ oidc grace end`"),
            ("`tailnets list`", "`hydrascale --config 'a b' tailnets list`"),
            ("`users list` on a replica", "`hydrascale --tailnet acme users list` on a replica"),
        ] {
            let expected = expected.replace('@', "hydrascale --config 'a b' --tailnet acme");
            assert_eq!(flags().add_to(message), expected);
            assert_eq!(TargetFlags::default().add_to(message), message);
        }
    }

    #[test]
    fn other_text_is_unchanged() {
        for message in [
            "warning: nodes expire, and `groups` users remain",
            "run `tailscale status` or `hydrascale login URL`",
            "set `dns.magic_dns: true` or `policy: {}`",
            "run `hydrascale --tailnet beta users list`",
            "run `apikeys create --scope tailnets` on a replica",
        ] {
            assert_eq!(flags().add_to(message), message);
        }
    }
}
