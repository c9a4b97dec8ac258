//! Access to the fields of any command, by the descriptors of its message.

use std::sync::LazyLock;

use hydrascale_proto::COMMAND_DESCRIPTORS;
use hydrascale_proto::state::v1::Command;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_state::required_level;
use prost_reflect::{DescriptorPool, DynamicMessage, FieldDescriptor, MessageDescriptor, Value};

/// Returns the descriptor of [`Command`].
pub fn descriptor() -> MessageDescriptor {
    static POOL: LazyLock<DescriptorPool> =
        LazyLock::new(|| DescriptorPool::decode(COMMAND_DESCRIPTORS).expect("valid descriptors"));
    let descriptor = POOL.get_message_by_name("hydrascale.state.v1.Command");
    descriptor.expect("the descriptors have the message")
}

/// Returns one operation of each kind that exists at a feature level, with no field set.
pub fn empty_ops(level: u32) -> Vec<Op> {
    let command = descriptor();
    let ops = command.fields().map(|field| {
        let mut message = DynamicMessage::new(descriptor());
        message.set_field(&field, Value::default_value_for_field(&field));
        to_op(&message)
    });
    ops.filter(|op| required_level(op) <= level).collect()
}

/// Converts an operation to a dynamic [`Command`].
pub fn to_message(op: &Op) -> DynamicMessage {
    let mut message = DynamicMessage::new(descriptor());
    let op = Some(op.clone());
    message.transcode_from(&Command { op }).expect("the descriptor fits");
    message
}

/// Converts a dynamic [`Command`] to its operation.
pub fn to_op(message: &DynamicMessage) -> Op {
    let command: Command = message.transcode_to().expect("the descriptor fits");
    command.op.expect("the command has an operation")
}

/// Calls `visit` for each field of the operation, also for those that are not set, and for the
/// fields of the messages in it. Returns the operation with the changes of `visit`.
pub fn edit(op: &Op, mut visit: impl FnMut(&mut DynamicMessage, &FieldDescriptor)) -> Op {
    let mut message = to_message(op);
    walk(&mut message, &mut visit);
    to_op(&message)
}

/// Returns the number of fields that [`edit`] visits.
pub fn field_count(op: &Op) -> usize {
    let mut count = 0;
    edit(op, |_, _| count += 1);
    count
}

/// Like [`edit`], but for only the field at this position.
pub fn edit_field(
    op: &Op,
    position: usize,
    mut visit: impl FnMut(&mut DynamicMessage, &FieldDescriptor),
) -> Op {
    let mut positions = 0..;
    edit(op, |message, field| {
        if positions.next() == Some(position) {
            visit(message, field);
        }
    })
}

fn walk(
    message: &mut DynamicMessage,
    visit: &mut dyn FnMut(&mut DynamicMessage, &FieldDescriptor),
) {
    let own = prost_reflect::ReflectMessage::descriptor(message);
    // A command without an operation stops the replica by design.
    if own != descriptor() {
        for field in own.fields() {
            visit(message, &field);
        }
    }
    for (_, value) in message.fields_mut() {
        if let Value::Message(inner) = value {
            walk(inner, visit);
        } else if let Value::List(values) = value {
            for inner in values.iter_mut().filter_map(Value::as_message_mut) {
                walk(inner, visit);
            }
        }
    }
}
