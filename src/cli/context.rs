//! Context of a command: client configuration, API client and output.

use std::io::Write;
use std::path::PathBuf;

use anyhow::Context as _;
use hydrascale_config::{ClientConfig, Config, Environment, OutputForm, find_config_file};

use crate::args::GlobalArgs;
use crate::client::ApiClient;
use crate::output::Output;
use crate::progress::Progress;
use crate::stored_login::StoredLogin;
use crate::value::Value;

/// Environment, global flags, output and API client of the running command.
pub struct Context<'a, 'b> {
    /// Environment variables and host name.
    pub environment: &'a Environment,
    global: GlobalArgs,
    /// Streams of the command.
    pub out: &'a mut Output<'b>,
    /// Default form of the command's output; `None` if it has only one.
    form: Option<OutputForm>,
    client: Option<ApiClient>,
}

impl<'a, 'b> Context<'a, 'b> {
    /// Creates a context. `form` is the default form of the output, if the command has two.
    pub const fn new(
        environment: &'a Environment,
        global: GlobalArgs,
        out: &'a mut Output<'b>,
        form: Option<OutputForm>,
    ) -> Self {
        Self { environment, global, out, form, client: None }
    }

    /// Loads the whole configuration, for commands that work on a replica's data directory.
    pub fn config(&mut self) -> anyhow::Result<Config> {
        let config = Config::load(self.environment, self.global.config.as_deref())?;
        for notice in &config.notices {
            self.out.note(&format!("notice: {notice}"));
        }
        Ok(config)
    }

    /// Loads the configuration of a server; `None` if there is only one for the command line.
    pub fn server_config(&self) -> anyhow::Result<Option<Config>> {
        let explicit = self.global.config.as_deref();
        let text = find_config_file(self.environment, explicit).map(std::fs::read_to_string);
        let is_for_clients =
            text.is_none_or(|read| read.is_ok_and(|contents| !contents.contains("server_url")));
        match Config::load(self.environment, explicit) {
            Err(_) if is_for_clients => Ok(None),
            loaded => Ok(Some(loaded?)),
        }
    }

    /// Returns the data directory of this host's replica; `None` if the configuration is not a
    /// replica's.
    pub(super) fn data_dir(&self) -> Option<PathBuf> {
        let config = Config::load(self.environment, self.global.config.as_deref()).ok()?;
        Some(config.cluster.data_dir)
    }

    /// Returns the name of the user who runs the command, for the policy history; `None` if it is
    /// not in the environment.
    pub(super) fn user_name(&self) -> Option<String> {
        let name = ["SUDO_USER", "USER", "LOGNAME", "USERNAME"]
            .into_iter()
            .find_map(|name| self.environment.variable(name))?;
        Some(name.to_owned())
    }

    /// Loads the configuration of the command line.
    pub(super) fn client_config(&self) -> anyhow::Result<ClientConfig> {
        let (mut config, _) = ClientConfig::load(self.environment, self.global.config.as_deref())?;
        config.tailnet = self.global.tailnet.clone().or(config.tailnet);
        Ok(config)
    }

    /// Returns the configuration of the command line with the stored login, if that applies.
    pub fn api_config(&self) -> anyhow::Result<ClientConfig> {
        let file = self.global.config.as_deref();
        StoredLogin::complete(self.client_config()?, self.environment, file)
    }

    /// Returns the API client. The first call creates it and sets the form of the output.
    pub fn api(&mut self) -> anyhow::Result<&ApiClient> {
        if self.client.is_none() {
            let config = self.api_config()?;
            if let Some(form) = self.form {
                self.out.set_form(config.output_form.unwrap_or(form));
            }
            self.client = Some(ApiClient::new(config)?);
        }
        self.client.as_ref().context("the API client is missing")
    }

    /// Returns the API client, the stream for a response that is not buffered, and the progress
    /// display.
    pub fn api_and_output(&mut self) -> anyhow::Result<(&ApiClient, &mut dyn Write, Progress<'_>)> {
        self.api()?;
        let client = self.client.as_ref().context("the API client is missing")?;
        let (out, progress) = self.out.raw();
        Ok((client, out, progress))
    }

    /// Prints the warnings of a response, if it has any.
    pub(super) fn warn(&mut self, warnings: &[String]) {
        for warning in warnings {
            self.out.note(&format!("warning: {warning}"));
        }
    }

    /// Returns true if scripts expect headscale's results: the program has that name, or
    /// `cli.output_form` selects its form. Call [`Self::api`] first.
    pub(super) fn is_headscale(&self) -> bool {
        self.form == Some(OutputForm::Protobuf) || self.out.form() == OutputForm::Protobuf
    }

    /// Returns the tailnet that `--tailnet` or the addresses name.
    pub fn tailnet(&self) -> Option<String> {
        self.client_config().ok()?.tailnet
    }

    /// Makes the command apply to this tailnet, as `--tailnet` does.
    pub fn set_tailnet(&mut self, name: String) {
        (self.global.tailnet, self.client) = (Some(name), None);
    }

    /// Returns true if `--force` was given.
    pub const fn is_forced(&self) -> bool {
        self.global.force
    }

    /// Asks for confirmation, unless `--force` was given. Prints `declined` if the answer is no.
    pub fn confirm(&mut self, question: &str, declined: &str) -> anyhow::Result<bool> {
        if self.is_forced() || self.out.confirm(question)? {
            return Ok(true);
        }
        self.out.result(declined, &Value::object(&[("Result", declined)]))?;
        Ok(false)
    }
}
