//! HTTP proxies in front of the replicas, with the configurations of `deploy/`.

use std::fs;

use anyhow::Result;
use tokio::process::Command;

use crate::cluster::Tls;
use crate::network::address::{BALANCER_IP, balancer_address};
use crate::process::Process;
use crate::program::Program;
use crate::runner::Context;

const NGINX: &str = include_str!("../../deploy/nginx.conf");

/// HTTP proxy that terminates TLS at the address of the balancer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReverseProxy {
    /// nginx with `deploy/nginx.conf`.
    Nginx,
    /// Like [`Self::Nginx`], with nginx's default timeouts.
    NginxWithDefaultTimeouts,
    /// Caddy with `deploy/Caddyfile`.
    Caddy,
    /// Traefik with `deploy/traefik.yaml`.
    Traefik,
}

impl ReverseProxy {
    /// Starts the proxy for a cluster with [`Tls::Balancer`], without waiting until it listens.
    pub fn start(self, context: &Context) -> Result<Process> {
        let dir = &context.scratch().to_string_lossy();
        let command = match self {
            Self::Nginx => nginx(dir, NGINX),
            Self::NginxWithDefaultTimeouts => {
                let lines = NGINX.lines().filter(|line| !line.contains("_timeout "));
                nginx(dir, &Vec::from_iter(lines).join("\n"))
            }
            Self::Caddy => caddy(dir),
            Self::Traefik => traefik(dir),
        };
        Process::start("proxy", command?, &context.scratch().join("proxy.log"))
    }
}

/// Replaces the example addresses of the replicas and the directory of the certificate.
fn adapt(configuration: &str, dir: &str) -> String {
    configuration.replace("192.0.2.", "10.99.0.").replace("/etc/ssl/hydrascale", dir)
}

fn nginx(dir: &str, configuration: &str) -> Result<Command> {
    let site =
        adapt(configuration, dir).replace("listen 443", &format!("listen {}", balancer_address()));
    let file = format!("{dir}/nginx.conf");
    let main = format!("daemon off; master_process off; pid {dir}/nginx.pid; events {{}}");
    fs::write(&file, format!("{main} http {{ access_log off;\n{site}}}"))?;
    let mut command = Command::new(Program::Nginx.path());
    command.args(["-e", "stderr", "-c", &file]);
    Ok(command)
}

fn caddy(dir: &str) -> Result<Command> {
    let url = Tls::Balancer.url();
    let tls = format!("{dir}/tls");
    let site = format!("{url} {{\nbind {BALANCER_IP}\ntls {tls}.crt {tls}.key");
    let site =
        adapt(include_str!("../../deploy/Caddyfile"), dir).replace("hs.example.com {", &site);
    let file = format!("{dir}/Caddyfile");
    fs::write(&file, format!("{{\nadmin off\n}}\n{site}"))?;
    let mut command = Command::new(Program::CaddyProxy.path());
    command.args(["run", "--config", &file]).env("HOME", dir);
    Ok(command)
}

fn traefik(dir: &str) -> Result<Command> {
    let routes = adapt(include_str!("../../deploy/traefik.yaml"), dir)
        .replace("hs.example.com", &BALANCER_IP.to_string());
    let file = format!("{dir}/hydrascale.yaml");
    fs::write(&file, routes)?;
    let address = balancer_address();
    let mut command = Command::new(Program::Traefik.path());
    command
        .arg(format!("--providers.file.filename={file}"))
        .arg(format!("--entryPoints.websecure.address={address}"))
        .arg("--global.checkNewVersion=false");
    Ok(command)
}
