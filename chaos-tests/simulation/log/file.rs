//! Text form of a log. Each line has the index, the time in milliseconds and the command in the
//! JSON form of protobuf. Lines that start with `#` are comments.

use std::error::Error;

use hydrascale_generator::reflect;
use hydrascale_machine::FEATURE_LEVELS;
use hydrascale_state::ApplyContext;
use hydrascale_types::Timestamp;
use prost_reflect::DynamicMessage;

use super::Entry;

pub(super) fn write(comment: &str, log: &[Entry]) -> String {
    let comments = comment.lines().map(|line| format!("# {line}\n"));
    let commands = log.iter().map(|Entry { ctx, op }| {
        let json = serde_json::to_string(&reflect::to_message(op)).expect("a command has JSON");
        format!("{} {} {json}\n", ctx.index, ctx.now.unix_ms())
    });
    comments.chain(commands).collect()
}

pub(super) fn read(text: &str) -> Result<Vec<Entry>, Box<dyn Error>> {
    let lines = text.lines().filter(|line| !line.starts_with('#'));
    lines.map(read_entry).collect()
}

fn read_entry(line: &str) -> Result<Entry, Box<dyn Error>> {
    let mut parts = line.splitn(3, ' ');
    let mut part = || parts.next().ok_or("a line needs index, time and command");
    let ctx = ApplyContext {
        index: part()?.parse()?,
        now: Timestamp::from_unix_ms(part()?.parse()?),
        level: FEATURE_LEVELS.max,
    };
    let mut json = serde_json::Deserializer::from_str(part()?);
    let op = reflect::to_op(&DynamicMessage::deserialize(reflect::descriptor(), &mut json)?);
    Ok(Entry { ctx, op })
}
