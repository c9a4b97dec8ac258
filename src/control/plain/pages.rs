//! Web pages for users and administrators.

use askama::filters;
use axum::extract::{Path, State};
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use hydrascale_net::tailnet_path::split_tailnet_url;
use hydrascale_pages::Page;
use hydrascale_state::secret::AuthId;
use uuid::Uuid;

use super::response::text;
use crate::context::Control;

/// Serves the page at `server_url`, which says how to connect a device.
pub(super) async fn start(State(control): State<Control>) -> Page {
    let url = &control.options().server_url;
    Page::new("Connect a device")
        .text("Devices join this network with the Tailscale app. Install it first.")
        .link("Download Tailscale", "https://tailscale.com/download")
        .heading("Linux, Windows and macOS")
        .text("Run this in a terminal (use sudo on Linux), then open the link that it prints:")
        .command(format!("tailscale up --login-server {url}"))
        .text("If an administrator has given you a key, run this instead:")
        .command(format!("tailscale up --login-server {url} --auth-key KEY"))
        .heading("Android and iOS")
        .text(
            "Open the app's settings, choose Accounts, then the menu entry for an alternate \
             or custom server, and enter:",
        )
        .command(url)
        .heading("More instructions")
        .link("Apple devices", own_path(url, "/apple"))
        .link("Windows", own_path(url, "/windows"))
}

/// Returns a path below the URL of the tailnet.
fn own_path(url: &str, path: &str) -> String {
    let (server_url, _) = split_tailnet_url(url);
    format!("{}{path}", url.strip_prefix(server_url).unwrap_or_default())
}

pub(super) async fn robots() -> &'static str {
    "User-agent: *\nDisallow: /\n"
}

pub(super) async fn favicon() -> impl IntoResponse {
    ([(header::CONTENT_TYPE, "image/png")], include_bytes!("favicon.png"))
}

/// Serves the page that a client opens for an interactive login: the command for an administrator.
pub(super) async fn register(State(control): State<Control>, Path(auth_id): Path<String>) -> Page {
    let Ok(auth_id) = auth_id.parse::<AuthId>() else {
        return invalid_link();
    };
    if let Some(page) = closed_login(&control, &auth_id).await {
        return page.status(StatusCode::GONE);
    }
    let program = program(&control);
    Page::new("Register this device")
        .text("Ask an administrator of this network to run:")
        .command(format!("{program} auth register --auth-id {auth_id} --user USERNAME"))
        .text("The device connects as soon as it is approved.")
}

/// Returns the page of a login that can no longer be approved.
async fn closed_login(control: &Control, auth_id: &AuthId) -> Option<Page> {
    let mut state = control.cluster().state();
    if state.pending_login(auth_id.as_str()).is_none() {
        // It may have started on another replica a moment ago.
        state = control.cluster().linearizable().await.ok()?;
    }
    let again = "To get a new link, log in again on the device.";
    Some(match state.pending_login(auth_id.as_str()) {
        Some(login) if login.rejected => Page::new("This login was rejected")
            .text("If that is a mistake, ask an administrator of this network.")
            .text(again),
        Some(login) if login.approved_node.is_some() => {
            Page::new("This login was approved").text("You can close this page.")
        }
        Some(_) => return None,
        None => Page::new("This link has expired").text(again),
    })
}

/// Serves the page that a client opens for the check of an SSH login or of a sign-in to a web
/// client: the command for an administrator.
pub(super) async fn ssh_check(State(control): State<Control>, Path(auth_id): Path<String>) -> Page {
    let Ok(auth_id) = auth_id.parse::<AuthId>() else {
        return invalid_link();
    };
    let state = control.cluster().state();
    let name = |id| state.node(id).map_or("", |node| &node.given_name);
    let page = match state.ssh_check(auth_id.as_str()) {
        Some(check) if check.is_for_web_client() => Page::new("Web client sign-in")
            .text("Someone is signing in to change a device's settings.")
            .fact("From", name(check.src))
            .fact("To", name(check.dst)),
        Some(check) => Page::new("SSH login check")
            .text("An approval is also valid for later logins, for the period set in the policy.")
            .fact("From", name(check.src))
            .fact("To", name(check.dst))
            .fact("As user", &check.local_user),
        None => Page::new("SSH login check"),
    };
    let program = program(&control);
    page.text("If this is you, ask an administrator of this network to run:")
        .command(format!("{program} auth approve --auth-id {auth_id}"))
        .text("If this is not you, ask them to run:")
        .command(format!("{program} auth reject --auth-id {auth_id}"))
}

/// Returns the start of a command that applies to the tailnet.
fn program(control: &Control) -> String {
    match split_tailnet_url(&control.options().server_url) {
        (_, Some(name)) => format!("hydrascale --tailnet {name}"),
        (_, None) => "hydrascale".to_owned(),
    }
}

fn invalid_link() -> Page {
    Page::new("This link is not valid")
        .status(StatusCode::BAD_REQUEST)
        .text("The link is incomplete or mistyped. Copy the whole link from your device.")
}

pub(super) async fn windows(State(control): State<Control>) -> Page {
    let url = &control.options().server_url;
    Page::new("Connect a Windows device")
        .text("Install Tailscale, then run in a terminal:")
        .command(format!("tailscale login --login-server {url}"))
}

/// Serves the registry file of headscale 0.22, which sets this server and keeps the client running
/// without a signed-in user.
pub(super) async fn windows_registry(State(control): State<Control>) -> impl IntoResponse {
    let file = format!(
        "Windows Registry Editor Version 5.00\r\n\r\n\
         [HKEY_LOCAL_MACHINE\\SOFTWARE\\Tailscale IPN]\r\n\
         \"LoginURL\"={:?}\r\n\"UnattendedMode\"=\"always\"\r\n",
        control.options().server_url
    );
    ([(header::CONTENT_TYPE, "text/x-ms-regedit; charset=utf-8")], file)
}

pub(super) async fn apple(State(control): State<Control>) -> Page {
    let url = &control.options().server_url;
    Page::new("Connect an Apple device")
        .heading("macOS")
        .text(
            "Install Tailscale, hold the Option key, open the Tailscale menu and choose Debug, \
             Custom Login Server, Add Account; or run in a terminal:",
        )
        .command(format!("tailscale login --login-server {url}"))
        .heading("iOS")
        .text(
            "Install Tailscale, open its settings, choose Accounts, then \"Use a custom \
             coordination server\", and enter:",
        )
        .command(url)
        .heading("Configuration profiles")
        .link("macOS", own_path(url, "/apple/macos-standalone"))
        .link("macOS from the App Store", own_path(url, "/apple/macos-app-store"))
        .link("iOS", own_path(url, "/apple/ios"))
}

/// Serves a configuration profile that sets this server in the Tailscale app.
pub(super) async fn apple_profile(
    State(control): State<Control>,
    Path(platform): Path<String>,
) -> Response {
    let payload = match platform.as_str() {
        "ios" => "io.tailscale.ipn.ios",
        "macos-app-store" => "io.tailscale.ipn.macos",
        "macos-standalone" => "io.tailscale.ipn.macsys",
        _ => {
            return text(
                StatusCode::BAD_REQUEST,
                "platform must be ios, macos-app-store or macos-standalone",
            );
        }
    };
    let profile =
        build_profile(payload, &control.options().server_url, Uuid::new_v4(), Uuid::new_v4());
    ([(header::CONTENT_TYPE, "application/x-apple-aspen-config")], profile).into_response()
}

fn build_profile(payload: &str, server_url: &str, inner: Uuid, outer: Uuid) -> String {
    let Ok(url) = filters::escape(server_url, filters::Html);
    format!(
        r#"<?xml version="1.0" encoding="UTF-8"?>
<!DOCTYPE plist PUBLIC "-//Apple//DTD PLIST 1.0//EN" "http://www.apple.com/DTDs/PropertyList-1.0.dtd">
<plist version="1.0"><dict>
<key>PayloadContent</key><array><dict>
<key>PayloadType</key><string>{payload}</string>
<key>PayloadUUID</key><string>{inner}</string>
<key>PayloadIdentifier</key><string>hydrascale.{payload}</string>
<key>PayloadVersion</key><integer>1</integer>
<key>PayloadEnabled</key><true/>
<key>LoginURL</key><string>{url}</string>
<key>ControlURL</key><string>{url}</string>
</dict></array>
<key>PayloadUUID</key><string>{outer}</string>
<key>PayloadIdentifier</key><string>hydrascale</string>
<key>PayloadDisplayName</key><string>Hydrascale</string>
<key>PayloadDescription</key><string>Points Tailscale at {url}</string>
<key>PayloadType</key><string>Configuration</string>
<key>PayloadRemovalDisallowed</key><false/>
<key>PayloadVersion</key><integer>1</integer>
</dict></plist>
"#
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn markup_in_the_server_url_stays_text() {
        let profile =
            build_profile("io.tailscale.ipn.ios", "https://h/<b>&\"'", Uuid::nil(), Uuid::nil());
        assert!(profile.contains("<string>https://h/&#60;b&#62;&#38;&#34;&#39;</string>"));
    }
}
