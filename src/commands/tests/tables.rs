//! Width of tables.

use super::forms::Replica;
use super::{call, call_on, start_replica};

#[test]
fn tables_fit_120_columns_on_a_terminal_unless_wide_is_given() {
    let replica = Replica::start(start_replica);
    let print = |line: &str| {
        let (code, out, err) = call_on(&replica.environment, line, "{}", true);
        assert_eq!(code, 0, "{line}: {err}");
        // Colours take no space.
        let mut parts = out.split('\x1b');
        let start = parts.next().unwrap().to_owned();
        start + &String::from_iter(parts.map(|part| part.split_once('m').unwrap().1))
    };
    let width = |line: String| {
        let text = print(&line);
        text.lines()
            .filter(|row| row.contains(" | "))
            .map(|row| row.trim_end().len())
            .max()
            .unwrap()
    };
    let long = ["word"; 10].join("␣");
    print(&format!("hydrascale users create ann --email ann@example.com -d {long}␣{long}"));
    print(&format!("hydrascale preauthkeys create --user ann --description {long}"));
    print(&format!("hydrascale apikeys create --description {long}"));
    print(&format!("hydrascale policy set --file - --comment {long}"));
    let name = "x".repeat(63);
    print(&format!("hydrascale users create {name} --email {name}@example.com"));
    print(&format!("hydrascale nodes rename printer {name}"));
    for command in [
        "apikeys list",
        "audit list",
        "cluster status",
        "nodes list",
        "policy history",
        "preauthkeys list",
        "users list",
    ] {
        assert!(width(format!("hydrascale {command}")) <= 120, "{command}");
        assert!(width(format!("hydrascale {command} --wide")) > 120, "{command}");
    }
    assert!(width("headscale users list".to_owned()) > 120);
}

#[test]
fn a_piped_table_has_one_line_for_each_row() {
    let replica = Replica::start(start_replica);
    let print = |line: &str| call(&replica.environment, &format!("hydrascale {line}"), "").1;
    let name = "x".repeat(63);
    print(&format!("users create {name} --email {name}@example.com"));
    let table = print("users list");
    assert_eq!(table.lines().count(), 3, "{table}");
    assert!(table.contains(&format!("{name} | {name}@example.com")), "{table}");
}
