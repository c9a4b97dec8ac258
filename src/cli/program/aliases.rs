//! The synonyms of all commands and flags, including those of headscale. They give all resources
//! the same verbs and flags, and the help does not list them. A synonym never replaces a name that
//! a command declares.

use clap::{Arg, Command};

/// Other names of top-level commands.
const NOUNS: &[(&str, &[&str])] = &[
    ("apikeys", &["apikey", "api-keys", "api-key"]),
    ("backup", &["backups"]),
    ("certificate", &["certificates", "cert"]),
    ("connections", &["connection"]),
    ("credentials", &["credential"]),
    ("federated-identities", &["federated-identity", "federated"]),
    ("generate", &["gen"]),
    ("groups", &["group"]),
    ("keys", &["key"]),
    ("machines", &["machine"]),
    ("namespaces", &["namespace", "ns"]),
    ("nodes", &["node", "devices", "device"]),
    ("oauth-clients", &["oauth-client", "oauthclients", "oauthclient", "oauth"]),
    ("oidc", &["sso"]),
    ("policy", &["acl"]),
    ("preauthkeys", &["preauthkey", "authkey", "pre", "authkeys", "auth-keys", "preauth-keys"]),
    ("reservations", &["reservation"]),
    ("routes", &["route", "r"]),
    ("services", &["service"]),
    ("sessions", &["session"]),
    ("settings", &["setting"]),
    ("tailnets", &["tailnet"]),
    ("users", &["user"]),
    ("webhooks", &["webhook"]),
    ("inventories", &["inventory"]),
];

/// Commands, and the words that mean them. A word goes to the first command that a resource has.
const VERBS: &[(&[&str], &[&str])] = &[
    (&["list"], &["ls"]),
    (&["show", "get", "status", "list"], &["show", "get", "view", "describe", "info"]),
    (&["create", "add"], &["create", "add", "new"]),
    (&["create"], &["c"]),
    (&["update", "set"], &["update", "set"]),
    (&["expire"], &["exp", "e"]),
    (&["delete", "remove", "unset", "revoke", "release"], &["delete", "del", "remove", "rm"]),
    (&["deny", "reject", "refuse"], &["deny", "reject"]),
];

/// Words that only make sense for one resource: its path, the command, and the words. They take
/// precedence over [`VERBS`].
const RESOURCE_VERBS: &[(&str, &str, &[&str])] = &[
    ("access", "groups", &["group"]),
    ("access groups", "set", &["create", "add"]),
    ("apikeys", "expire", &["revoke"]),
    ("cluster", "join-token", &["join-tokens", "token", "tokens"]),
    ("cluster", "status", &["list", "ls", "members", "replicas"]),
    ("dns", "profiles", &["profile"]),
    ("dns", "records", &["record"]),
    ("dns", "settings", &["status"]),
    ("dns profiles", "set", &["create", "add"]),
    ("federated-identities", "delete", &["revoke"]),
    ("groups", "list", &["members"]),
    ("nodes", "approve", &["authorize"]),
    ("nodes", "expire", &["logout"]),
    ("nodes", "list-routes", &["lsr", "routes"]),
    ("nodes", "move", &["mv"]),
    ("nodes", "restore", &["undelete"]),
    ("nodes", "tag", &["tags", "t"]),
    ("oauth-clients", "delete", &["revoke"]),
    ("oidc", "show", &["status"]),
    ("policy", "check", &["validate", "test"]),
    ("policy", "get", &["fetch"]),
    ("policy", "set", &["put", "apply"]),
    ("preauthkeys", "delete", &["d"]),
    ("preauthkeys", "expire", &["revoke"]),
    ("routes", "approve", &["enable"]),
    ("routes", "revoke", &["disable"]),
    ("settings", "get", &["list", "ls"]),
    ("settings", "reset", &["unset"]),
    ("users", "delete", &["destroy"]),
    ("users", "rename", &["mv"]),
    ("users", "restore", &["unsuspend", "enable"]),
    ("users", "role", &["roles"]),
    ("users", "set-role", &["set", "update"]),
    ("users", "suspend", &["disable"]),
];

/// Flags, and their other names.
const FLAGS: &[(&str, &[&str])] = &[
    ("actor", &["user"]),
    ("auth-id", &["key"]),
    ("bypass-server-and-access-database-directly", &["bypass-grpc-and-access-database-directly"]),
    ("disable", &["never"]),
    ("events", &["event"]),
    ("expiration", &["expiry", "expires", "expires-in", "ttl"]),
    ("expiry", &["expiration", "expires", "expires-in", "in"]),
    ("for", &["duration"]),
    ("ports", &["port"]),
    ("preapproved", &["preauthorized"]),
    ("scope", &["scopes"]),
    ("tag", &["tags"]),
    ("tags", &["tag"]),
    ("waiting", &["pending"]),
];

/// Names of flags that only make sense in one command and its subcommands: its path, the flag, and
/// the names. A single letter is a short flag.
const RESOURCE_FLAGS: &[(&str, &str, &[&str])] = &[
    ("debug create-node", "user", &["namespace", "n"]),
    ("nodes", "identifier", &["node"]),
    ("nodes move", "user", &["namespace", "n", "to"]),
    ("nodes register", "user", &["namespace", "n"]),
    ("preauthkeys", "user", &["namespace", "n"]),
    ("routes", "identifier", &["node"]),
];

/// Adds the synonyms to all commands.
pub(super) fn add(mut root: Command) -> Command {
    for (name, words) in NOUNS {
        root = alias_subcommand(root, name, words);
    }
    root.mut_subcommands(|command| add_below(command, &[]))
}

fn add_below(mut command: Command, parents: &[&str]) -> Command {
    let own_name = command.get_name().to_owned();
    // The groups of headscale 0.22 have the commands of their successors.
    let own_name = match own_name.as_str() {
        "machines" => "nodes",
        "namespaces" => "users",
        name => name,
    };
    let path = [parents, &[own_name]].concat();
    for (resource, name, words) in RESOURCE_VERBS {
        if path.join(" ") == *resource {
            command = alias_subcommand(command, name, words);
        }
    }
    for (names, words) in VERBS {
        for name in *names {
            command = alias_subcommand(command, name, words);
        }
    }
    for (resource, name, words) in RESOURCE_FLAGS {
        if path.starts_with(&Vec::from_iter(resource.split(' '))) {
            command = alias_flag(command, name, words);
        }
    }
    for (name, words) in FLAGS {
        command = alias_flag(command, name, words);
    }
    command.mut_subcommands(|below| add_below(below, &path))
}

fn alias_subcommand(parent: Command, name: &str, words: &[&'static str]) -> Command {
    if parent.find_subcommand(name).is_none() {
        return parent;
    }
    let mut free = words.to_vec();
    free.retain(|word| parent.find_subcommand(word).is_none());
    parent.mut_subcommands(|command| match command.get_name() == name {
        true => command.aliases(free.iter().copied()),
        false => command,
    })
}

fn alias_flag(command: Command, name: &str, words: &[&'static str]) -> Command {
    if !has_flag(&command, name) {
        return command;
    }
    let mut free = words.to_vec();
    free.retain(|word| !has_flag(&command, word));
    command.mut_args(|arg| match arg.get_long() == Some(name) {
        true => free.iter().copied().fold(arg, with_alias),
        false => arg,
    })
}

fn with_alias(arg: Arg, word: &'static str) -> Arg {
    match word.parse::<char>() {
        Ok(letter) => arg.short_alias(letter),
        Err(_) => arg.alias(word),
    }
}

fn has_flag(command: &Command, name: &str) -> bool {
    command.get_arguments().any(|arg| match name.parse::<char>() {
        Ok(letter) => arg.get_short() == Some(letter),
        Err(_) => {
            arg.get_long() == Some(name)
                || arg.get_all_aliases().unwrap_or_default().contains(&name)
        }
    })
}

#[cfg(test)]
mod tests {
    use super::super::{CommonCommand, tree};
    use super::*;

    fn find<'a>(root: &'a Command, path: &str) -> Option<&'a Command> {
        path.split(' ').try_fold(root, |parent, word| parent.find_subcommand(word))
    }

    #[test]
    fn every_word_of_a_resource_selects_its_command() {
        let root = tree::<CommonCommand>("hydrascale");
        // Each executable declares `cluster` itself.
        for (resource, name, words) in RESOURCE_VERBS.iter().filter(|row| row.0 != "cluster") {
            for word in *words {
                let path = format!("{resource} {word}");
                assert_eq!(find(&root, &path).map(Command::get_name), Some(*name), "{path}");
            }
        }
    }

    #[test]
    fn a_flag_of_a_resource_gets_its_synonym_only_there() {
        let root = tree::<CommonCommand>("hydrascale");
        let has_node = |path| has_flag(find(&root, path).unwrap(), "node");
        assert!(has_node("nodes delete") && has_node("machines delete") && has_node("routes list"));
        assert!(!has_node("users delete"));
    }
}
