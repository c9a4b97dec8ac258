//! Purposes of a sign-in to the console, the command line or the page for approvals. Pure.

use axum::http::header;
use axum::response::{IntoResponse, Redirect, Response};
use data_encoding::BASE64URL_NOPAD;
use hydrascale_pages::Page;
use hydrascale_state::rights::{Area, Rights};
use hydrascale_state::{State, User};
use openidconnect::url::form_urlencoded::byte_serialize;
use serde::{Deserialize, Serialize};

use super::failure::{Failure, Reason};
use super::test_sign_in::TestId;

pub(super) const CLI_WARNING: &str = "Continue only if you have just run hydrascale login \
    yourself. If another person sent you a link or a code, stop: that person could act \
    as you.";

#[derive(Clone, Copy, Debug, Deserialize, Serialize)]
pub(super) enum AdminTask {
    /// Login of a command line on the browser's host.
    Loopback(Loopback),
    /// Login of a command line that has printed a code.
    DeviceCode,
    ApproveDevices,
    /// Login of the web console, with the SHA-256 of its PKCE verifier.
    Console([u8; 32]),
    /// Sign-in that ends with a report, before any confirmation.
    Test(TestId),
}

impl AdminTask {
    /// Returns the task of the link `/KIND/ID`.
    pub(super) fn of_link(kind: &str, id: &str) -> Option<Self> {
        match (kind, id) {
            ("admin", "devices") => Some(Self::ApproveDevices),
            ("admin", _) if id.starts_with("test.") => {
                TestId::parse(id.strip_prefix("test.")?).map(Self::Test)
            }
            ("admin", _) => parse_challenge(id.strip_prefix("console.")?).map(Self::Console),
            ("cli", "device") => Some(Self::DeviceCode),
            ("cli", _) => Loopback::parse(id).map(Self::Loopback),
            _ => None,
        }
    }

    pub(super) fn link(self) -> String {
        match self {
            Self::Loopback(loopback) => format!("/cli/{}.{}", loopback.port, loopback.state()),
            Self::Test(id) => id.link(),
            Self::DeviceCode => "/cli/device".to_owned(),
            Self::ApproveDevices => "/admin/devices".to_owned(),
            Self::Console(console) => {
                format!("/admin/console.{}", BASE64URL_NOPAD.encode(&console))
            }
        }
    }

    pub(super) const fn target(self) -> &'static str {
        match self {
            Self::Loopback(_) | Self::DeviceCode => "command line",
            Self::ApproveDevices => "device approval",
            Self::Console(_) => "console",
            Self::Test(_) => "test",
        }
    }

    /// Checks that the user's role allows this task.
    pub(super) fn authorize(self, state: &State, user: &User) -> Result<(), Failure> {
        if matches!(self, Self::Test(_)) {
            return Ok(());
        }
        let rights = Rights::of_role(user.role);
        let needed = Rights::write(Area::Devices);
        if user.is_guest() {
            return Err(
                Reason::NoRole.because("guests can connect devices, but cannot sign in here")
            );
        }
        if !state.may_sign_in(user) {
            let detail = "the account has no administrator role, and the member page is off: ask \
                          an administrator";
            return Err(Reason::NoRole.because(detail));
        }
        if matches!(self, Self::ApproveDevices) && !rights.covers(needed) {
            return Err(Reason::NoRole.because(format!("the role lacks the permission {needed}")));
        }
        Ok(())
    }

    pub(super) fn first_page(self) -> Page {
        Page::new("Sign in").text(match self {
            Self::Loopback(_) | Self::DeviceCode => "Sign in to use the command line.",
            Self::ApproveDevices => "Sign in to approve the devices that are waiting.",
            Self::Console(_) => "Sign in to use the console.",
            Self::Test(_) => "Sign in to test single sign-on. The test itself changes nothing.",
        })
    }

    pub(super) fn question(self) -> (Page, &'static str) {
        match self {
            Self::Loopback(_) => {
                let page = Page::new("Log in to the command line on this computer?");
                (page.warning(CLI_WARNING), "Approve")
            }
            Self::DeviceCode | Self::ApproveDevices | Self::Console(_) | Self::Test(_) => {
                (Page::new("Continue with this account?"), "Continue")
            }
        }
    }
}

/// Listener of a command line (RFC 8252, section 7.3). A link can choose only its port.
#[derive(Clone, Copy, Debug, Deserialize, Serialize)]
pub(super) struct Loopback {
    port: u16,
    /// SHA-256 of the PKCE verifier.
    pub(super) challenge: [u8; 32],
}

impl Loopback {
    fn parse(id: &str) -> Option<Self> {
        let (port, challenge) = id.split_once('.')?;
        Some(Self { port: port.parse().ok()?, challenge: parse_challenge(challenge)? })
    }

    /// Sends the browser to the command line, with a code or the reason of a refusal.
    pub(super) fn redirect(self, result: Result<&str, &str>) -> Response {
        let query = match result {
            Ok(code) => format!("code={code}"),
            Err(reason) => {
                let reason: String = byte_serialize(reason.as_bytes()).collect();
                format!("error=access_denied&error_description={reason}")
            }
        };
        let port = self.port;
        let state = self.state();
        let url = format!("http://127.0.0.1:{port}/callback?state={state}&{query}");
        redirect(&url)
    }

    fn state(self) -> String {
        BASE64URL_NOPAD.encode(&self.challenge)
    }
}

/// Sends the browser to the console. The code is in the fragment, which browsers do not send.
pub(super) fn redirect_to_console(server_url: &str, code: &str) -> Response {
    redirect(&format!("{server_url}/console#/sign-in?code={code}"))
}

fn redirect(url: &str) -> Response {
    ([(header::CACHE_CONTROL, "no-store")], Redirect::to(url)).into_response()
}

fn parse_challenge(text: &str) -> Option<[u8; 32]> {
    let bytes = BASE64URL_NOPAD.decode(text.as_bytes()).ok()?;
    bytes.try_into().ok()
}
