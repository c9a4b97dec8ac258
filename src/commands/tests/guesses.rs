//! Suggestions for commands that do not exist.

use super::{call, environment};

/// Guesses, and the commands that they mean. The last two are typing errors.
const GUESSES: &[(&str, &str)] = &[
    ("backup status", "backup list"),
    ("backup check", "backup verify"),
    ("backup now", "backup create"),
    ("nodes ping laptop", "debug ping"),
    ("nodes prefs laptop", "debug prefs"),
    ("nodes logs laptop", "audit list --object"),
    ("nodes history laptop", "audit list --object"),
    ("nodes reject laptop", "nodes delete"),
    ("nodes disable-expiry laptop", "nodes expire --disable"),
    ("whois 100.64.0.2", "nodes show"),
    ("nodes search web", "nodes list"),
    ("nodes disable laptop", "nodes expire"),
    ("nodes revoke laptop", "nodes expire"),
    ("nodes renew laptop", "nodes expire --expiry"),
    ("nodes transfer laptop", "nodes move"),
    ("nodes create", "preauthkeys create"),
    ("nodes pending", "nodes list --waiting"),
    ("nodes recover laptop", "nodes restore"),
    ("credentials list", "keys list"),
    ("credentials ls", "keys list"),
    ("credentials rotate x", "credentials take-over"),
    ("keys revoke x", "credentials revoke"),
    ("keys create", "preauthkeys create"),
    ("tokens list", "keys list"),
    ("secrets list", "keys list"),
    ("recordings list", "sessions list"),
    ("sessions replay x", "sessions play"),
    ("sessions revoke x", "credentials revoke"),
    ("flows list", "connections list"),
    ("access unused", "access report --unused"),
    ("apikeys rotate x", "credentials take-over"),
    ("invite ann", "users invite"),
    ("users block ann", "users suspend"),
    ("users unblock ann", "users restore"),
    ("users promote ann", "users role set"),
    ("users merge ann", "users link"),
    ("users nodes ann", "nodes list --user"),
    ("users inactive", "users list --inactive"),
    ("people list", "users list"),
    ("roles list", "users role list"),
    ("groups create eng", "policy edit"),
    ("groups add eng ann", "policy edit"),
    ("tags list", "policy get"),
    ("policy undo", "policy rollback"),
    ("policy revert", "policy rollback"),
    ("policy log", "policy history"),
    ("policy why a b", "policy explain"),
    ("policy lint", "policy check"),
    ("acls get", "policy get"),
    ("routes add 10.0.0.0/8", "routes approve"),
    ("subnets list", "routes list"),
    ("exit-nodes list", "routes list"),
    ("dns nameservers", "dns set nameservers"),
    ("audit search", "audit list"),
    ("audit undo 7", "undo"),
    ("logs", "audit list"),
    ("logs stream", "audit streams"),
    ("streams", "audit streams list"),
    ("reviews", "access reviews list"),
    ("access history", "access report --since"),
    ("events list", "audit list"),
    ("requests list", "access list"),
    ("access extend ann", "access grant"),
    ("webhooks ping 1", "webhooks test"),
    ("settings edit", "settings set"),
    ("config get", "settings get"),
    ("cluster health", "cluster status"),
    ("cluster backup", "backup create"),
    ("cluster add", "cluster join-token create"),
    ("replicas list", "cluster status"),
    ("upgrade", "cluster upgrade"),
    ("restore", "undo"),
    ("list nodes", "nodes list"),
    ("create user ann", "users create"),
    ("delete node laptop", "nodes delete"),
    ("signin", "login"),
    ("diagnose", "doctor"),
    ("--output json nodes ping", "debug ping"),
    ("nodes lost", "list"),
    ("ndoes list", "nodes"),
];

#[test]
fn a_guess_is_answered_with_the_command_that_it_means() {
    let mut failures = Vec::new();
    for (guess, meant) in GUESSES {
        let (code, _, err) = call(&environment(&[]), &format!("hydrascale {guess}"), "");
        if code != 1 || !err.contains(&format!("did you mean '{meant}'?")) {
            failures.push(format!("{guess}: {err}"));
        }
    }
    assert!(failures.is_empty(), "{}", failures.concat());
}
