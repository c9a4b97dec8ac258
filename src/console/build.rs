//! Puts the bundle of the console into `OUT_DIR`, from which `lib.rs` embeds it.
//!
//! Make writes the bundle to `dist` before it calls Cargo. If `dist` has none, as in
//! `cargo install`, this script builds one. Without Node.js it warns, and writes empty files.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs, io};

/// Files that `bundle.js` writes.
const BUNDLE: [&str; 10] = [
    "console.html",
    "console.html.gz",
    "console.csp",
    "editor.js",
    "editor.js.gz",
    "guides.html",
    "guides.html.gz",
    "player.html",
    "player.html.gz",
    "player.csp",
];
/// Inputs of `bundle.js` in this directory. It also reads the guides that `guides.txt` lists.
const SOURCES: [&str; 10] = [
    ".npmrc",
    "app",
    "bundle.js",
    "console.html",
    "guides.js",
    "guides.txt",
    "package-lock.json",
    "package.json",
    "player.html",
    "tsconfig.json",
];
/// Oldest supported major version of Node.js.
const NODE_MIN: u32 = 26;
/// Environment variable that selects an executable without the console, unless `dist` has a bundle.
const WITHOUT_CONSOLE: &str = "HYDRASCALE_WITHOUT_CONSOLE";

fn main() {
    if let Err(error) = provide_bundle() {
        for line in format!("cannot build the web console: {error}").lines() {
            println!("cargo::error={line}");
        }
        println!("cargo::error=to build without the console, set {WITHOUT_CONSOLE}=1");
    }
}

fn provide_bundle() -> io::Result<()> {
    let output = PathBuf::from(env::var_os("OUT_DIR").unwrap_or_default());
    let dist = Path::new("dist");
    println!("cargo::rerun-if-changed=dist");
    if BUNDLE.iter().all(|file| dist.join(file).is_file()) {
        return copy_bundle(dist, &output);
    }
    println!("cargo::rerun-if-env-changed={WITHOUT_CONSOLE}");
    if env::var_os(WITHOUT_CONSOLE).is_some_and(|value| !value.is_empty()) {
        return omit_bundle(&output, &format!("{WITHOUT_CONSOLE} is set"));
    }
    if !has_node() {
        let reason = format!("install Node.js {NODE_MIN} or newer with npm, and build again");
        return omit_bundle(&output, &reason);
    }
    build_bundle(&output)
}

fn copy_bundle(dist: &Path, output: &Path) -> io::Result<()> {
    BUNDLE.iter().try_for_each(|file| copy(&dist.join(file), &output.join(file)))
}

fn omit_bundle(output: &Path, reason: &str) -> io::Result<()> {
    println!("cargo::warning=this build will have no web console: {reason}");
    BUNDLE.iter().try_for_each(|file| fs::write(output.join(file), ""))
}

fn has_node() -> bool {
    let version = |program| run(Command::new(program).arg("--version")).ok();
    let major = |text: String| text.trim_start_matches('v').split('.').next()?.parse::<u32>().ok();
    version("node").and_then(major).is_some_and(|major| major >= NODE_MIN)
        && version("npm").is_some()
}

/// Builds in a copy of the sources, because npm and `bundle.js` write beside them.
fn build_bundle(output: &Path) -> io::Result<()> {
    let root = output.join("sources");
    if root.exists() {
        fs::remove_dir_all(&root)?;
    }
    let console = root.join("src/console");
    fs::create_dir_all(console.join("dist"))?;
    let guides = fs::read_to_string("guides.txt")?;
    let guides = guides.lines().map(|guide| format!("../../{guide}"));
    for source in guides.chain(SOURCES.map(String::from)) {
        println!("cargo::rerun-if-changed={source}");
        copy(Path::new(&source), &console.join(&source))?;
    }
    let install = ["ci", "--include=dev", "--ignore-scripts", "--no-audit", "--no-fund"];
    run(Command::new("npm").args(install).current_dir(&console))?;
    run(Command::new("node").arg("bundle.js").current_dir(&console))?;
    copy_bundle(&console.join("dist"), output)?;
    fs::remove_dir_all(root)
}

/// Copies a file or a directory. The copy is writable even if the original is not.
fn copy(from: &Path, to: &Path) -> io::Result<()> {
    if from.is_dir() {
        for entry in fs::read_dir(from)? {
            let name = entry?.file_name();
            copy(&from.join(&name), &to.join(&name))?;
        }
        return Ok(());
    }
    to.parent().map_or(Ok(()), fs::create_dir_all)?;
    let named = |error| io::Error::other(format!("read {}: {error}", from.display()));
    fs::write(to, fs::read(from).map_err(named)?)
}

/// Returns the standard output of a command that succeeds.
fn run(command: &mut Command) -> io::Result<String> {
    let output = command.output()?;
    if !output.status.success() {
        let errors = String::from_utf8_lossy(&output.stderr);
        return Err(io::Error::other(format!("{command:?}: {}\n{errors}", output.status)));
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}
