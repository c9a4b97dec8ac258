//! Compiles the commands and rows in pure Rust, so that no `protoc` is needed.

use std::error::Error;
use std::path::{Path, PathBuf};
use std::{env, fs};

use protox::prost_reflect::prost_types::DescriptorProto;
use protox::prost_reflect::prost_types::field_descriptor_proto::{Label, Type};

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo:rerun-if-changed=hydrascale/state");
    let mut files = Vec::new();
    collect(Path::new("hydrascale/state"), &mut files)?;
    files.sort();
    let descriptors = protox::compile(&files, ["."])?;
    let messages = Vec::from_iter(descriptors.file.iter().flat_map(|file| &file.message_type));
    let footprints: String = messages.iter().copied().map(footprint).collect();
    fs::write(Path::new(&env::var("OUT_DIR")?).join("footprints.rs"), footprints)?;
    let command = messages
        .iter()
        .find(|message| message.name() == "Command")
        .ok_or("the message Command is missing")?;
    extend_commands(command.field.iter().map(|field| (field.name(), field.type_name())))?;
    prost_build::Config::new()
        .bytes(["."])
        // Every command or event would have the size of these rare ones.
        .boxed(".hydrascale.state.v1.SetAcmeProgress.progress")
        .boxed(".hydrascale.state.v1.EventRow.access")
        .boxed(".hydrascale.state.v1.CreatorRow.holder")
        .boxed(".hydrascale.state.v1.SyncUser.guest")
        .compile_fds(descriptors)?;
    describe("hydrascale/state/v1/command.proto", "command.bin")?;
    // No types are generated for headscale's API.
    println!("cargo:rerun-if-changed=headscale");
    describe("headscale/v1/headscale.proto", "headscale.bin")
}

/// Writes `Op::name` and the conversions of messages into an `Op`, given the names and types of the
/// fields of `Command`.
fn extend_commands<'a>(
    fields: impl Iterator<Item = (&'a str, &'a str)>,
) -> Result<(), Box<dyn Error>> {
    let capitalized = |word: &str| word[..1].to_uppercase() + &word[1..];
    let mut arms = String::new();
    let mut conversions = String::new();
    for (field, path) in fields {
        let name: String = field.split('_').map(capitalized).collect();
        let message = path.rsplit('.').next().unwrap_or(path);
        arms += &format!("Self::{name}(_) => {name:?},\n");
        conversions += &format!(
            "impl From<{message}> for command::Op {{
                #[inline]
                fn from(message: {message}) -> Self {{ Self::{name}(message.into()) }}
            }}\n"
        );
    }
    let code = format!(
        "impl command::Op {{
            /// Returns the name of the variant, such as `CreateUser`.
            pub const fn name(&self) -> &'static str {{ match self {{ {arms} }} }}
        }}
        {conversions}"
    );
    let file = Path::new(&env::var("OUT_DIR")?).join("commands.rs");
    Ok(fs::write(file, code)?)
}

/// Returns the implementation of `Footprint` for a message.
fn footprint(message: &DescriptorProto) -> String {
    let mut sum = "0".to_owned();
    for field in &message.field {
        let name = field.name();
        if field.oneof_index.is_some() && !field.proto3_optional() {
            // The alternatives of a `oneof` have no field of their own. No row has one.
            sum = "prost::Message::encoded_len(self) as u64".to_owned();
            break;
        } else if matches!(field.r#type(), Type::String | Type::Bytes | Type::Message) {
            sum += &format!(" + self.r#{name}.heap_bytes()");
        } else if field.label() == Label::Repeated {
            sum += &format!(" + 8 * self.r#{name}.len() as u64");
        }
    }
    format!(
        "impl crate::footprint::Footprint for {} {{
            #[inline]
            fn heap_bytes(&self) -> u64 {{ {sum} }}
        }}\n",
        message.name()
    )
}

/// Writes the descriptors of a file and its imports.
fn describe(file: &str, output: &str) -> Result<(), Box<dyn Error>> {
    let descriptors = protox::Compiler::new(["."])?
        .include_imports(true)
        .open_file(file)?
        .encode_file_descriptor_set();
    fs::write(Path::new(&env::var("OUT_DIR")?).join(output), descriptors)?;
    Ok(())
}

fn collect(dir: &Path, files: &mut Vec<PathBuf>) -> Result<(), Box<dyn Error>> {
    for entry in fs::read_dir(dir)? {
        let path = entry?.path();
        if path.is_dir() {
            collect(&path, files)?;
        } else if path.extension().is_some_and(|ext| ext == "proto") {
            files.push(path);
        }
    }
    Ok(())
}
