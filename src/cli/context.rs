//! Context of a command: client configuration, API client and output.

use std::io::Write;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use hydrascale_api_types::Call;
use hydrascale_api_types::session::GET_SESSION;
use hydrascale_config::{ClientConfig, Config, Environment, OutputForm, find_config_file};
use hydrascale_net::http_client::Proxies;
use hydrascale_state::FIRST_TAILNET_NAME;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::args::GlobalArgs;
use crate::client::{ApiClient, Batch, Enforcers, Question, Review, WriteMode};
use crate::effects;
use crate::output::Output;
use crate::progress::Progress;
use crate::stored_login::Logins;
use crate::suggestions::TargetFlags;
use crate::value::Value;

/// Maximum time by which looking up the name of the tailnet delays a change.
const ANNOUNCE_TIMEOUT: Duration = Duration::from_secs(2);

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
    review: Review,
}

impl<'a, 'b> Context<'a, 'b> {
    /// Creates a context. `form` is the default form of the output, if the command has two.
    pub fn new(
        environment: &'a Environment,
        global: GlobalArgs,
        out: &'a mut Output<'b>,
        form: Option<OutputForm>,
    ) -> Self {
        let review = Review {
            mode: global.write_mode,
            enforcers: global.reports_enforcers.then(Arc::default),
            ..Review::default()
        };
        Self { environment, global, out, form, client: None, review }
    }

    /// Loads the whole configuration, for commands that work on a replica's data directory.
    pub fn config(&mut self) -> anyhow::Result<Config> {
        let config = Config::load(self.environment, self.global.config.as_deref())?;
        for notice in &config.notices {
            self.out.note(&format!("notice: {notice}"));
        }
        for mistake in &config.mistakes {
            self.out.note(&format!("warning: {mistake}"));
        }
        Ok(config)
    }

    /// Returns the path of the configuration file, if there is one.
    pub fn config_file(&self) -> Option<PathBuf> {
        find_config_file(self.environment, self.global.config.as_deref())
    }

    /// Loads the configuration of a server; `None` if there is only one for the command line.
    pub fn server_config(&self) -> anyhow::Result<Option<Config>> {
        let explicit = self.global.config.as_deref();
        let text = self.config_file().map(hydrascale_runtime::text::read);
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
        Logins::complete(self.client_config()?, self.environment, file)
    }

    /// Returns the API client. The first call creates it and sets the form of the output.
    pub fn api(&mut self) -> anyhow::Result<&ApiClient> {
        if self.client.is_none() {
            let config = self.api_config()?;
            self.review.target = TargetFlags::new(&self.global);
            self.out.set_target(self.review.target.clone());
            if let Some(form) = self.form {
                self.out.set_form(config.output_form.unwrap_or(form));
            }
            if !config.addresses.is_empty() {
                self.warn(Proxies::from_env().warnings());
            }
            self.client = Some(ApiClient::new(config)?);
        }
        let client = self.client.as_mut().context("the API client is missing")?;
        client.review = self.review.clone();
        client.shows_progress = self.out.shows_progress();
        Ok(client)
    }

    /// Returns the API client, the stream for a response that is not buffered, and the progress
    /// display.
    pub fn api_and_output(&mut self) -> anyhow::Result<(&ApiClient, &mut dyn Write, Progress<'_>)> {
        self.api()?;
        let client = self.client.as_ref().context("the API client is missing")?;
        let (out, progress) = self.out.raw();
        Ok((client, out, progress))
    }

    /// Names the tailnet that the command is about to change, if the user has several.
    pub(super) async fn announce_tailnet(&mut self) {
        if !self.out.is_text() {
            return;
        }
        // The command itself reports why the server cannot be used.
        let Ok(api) = self.api() else { return };
        let server = api.server_name();
        let lookup = Box::pin(api.call(GET_SESSION.call([])));
        let Ok(Ok(session)) = tokio::time::timeout(ANNOUNCE_TIMEOUT, lookup).await else { return };
        let logins = Logins::load(self.environment).unwrap_or_default();
        if session.sees_tailnets || logins.is_ambiguous() {
            let name = session.tailnet.as_deref().unwrap_or(FIRST_TAILNET_NAME);
            self.out.note(&format!("Tailnet: {name} ({server})"));
        }
    }

    /// Returns the nodes that must enforce the writes of the command; `None` if it has not asked.
    pub(super) async fn take_enforcers(&mut self) -> Option<Enforcers> {
        self.review.enforcers.take()?.lock().await.take()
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

    /// Returns `own`, or else `headscale` if scripts expect headscale's text.
    pub(super) fn wording(&self, own: String, headscale: &str) -> String {
        if self.is_headscale() { headscale.to_owned() } else { own }
    }

    /// Returns true if `--yes` or `--force` was given.
    pub const fn skips_prompts(&self) -> bool {
        self.global.skips_prompts()
    }

    /// Returns true if `--force` was given, which unlike `--yes` overrides safety checks.
    pub(super) const fn is_forced(&self) -> bool {
        self.global.force
    }

    /// Returns true if `--dry-run` was given.
    pub fn is_dry_run(&self) -> bool {
        self.review.mode == WriteMode::DryRun
    }

    /// Returns true if the command's write is previewed: in a dry run, or on a terminal.
    pub fn shows_preview(&self) -> bool {
        self.review.mode != WriteMode::Send
    }

    /// Starts the preview with a description of the response that the write would get.
    pub fn describe_response<R: DeserializeOwned + 'static>(&mut self, describe: fn(&R) -> String) {
        self.review.describe = Some(Arc::new(move |response: &serde_json::Value| {
            serde_json::from_value::<R>(response.clone()).ok().as_ref().map(describe)
        }));
    }

    /// Prints the effects of a write to the error stream, for a command with its own result.
    pub(super) async fn hint_effects<Q: Serialize, R>(
        &mut self,
        call: &Call<Q, R>,
        body: &Q,
    ) -> anyhow::Result<()> {
        let text = match self.api()?.dry_run(call, body).await {
            Ok(dry_run) => effects::render(&dry_run),
            Err(error) => effects::unknown(&error.to_string()),
        };
        self.out.hint(&format!("\n{text}"));
        Ok(())
    }

    /// Makes the client ask once before the routine changes of a command with many targets.
    pub(super) fn start_batch(&mut self, count: usize) -> Arc<Batch> {
        Arc::clone(self.review.batch.insert(Arc::new(Batch::new(count))))
    }

    /// Like [`Self::confirm`], but the user must type `name`, and another answer is an error.
    pub(super) fn confirm_name(&mut self, question: &str, name: &str) -> anyhow::Result<()> {
        if self.shows_preview() {
            self.review.question =
                Some(Question::Name { text: question.to_owned(), name: name.to_owned() });
        } else if !self.skips_prompts() {
            self.out.confirm_name(question, name)?;
        }
        Ok(())
    }

    /// Asks for confirmation, unless prompts are skipped. Prints `declined` if the answer is no.
    /// If the write is previewed, this returns true, and the client asks below the preview.
    pub fn confirm(&mut self, question: &str, declined: &str) -> anyhow::Result<bool> {
        if self.shows_preview() {
            self.review.question = Some(Question::YesOrNo {
                text: question.to_owned(),
                declined: declined.to_owned(),
            });
            return Ok(true);
        }
        if self.skips_prompts() || self.out.confirm(question)? {
            return Ok(true);
        }
        self.out.result(declined, &Value::object(&[("Result", declined)]))?;
        Ok(false)
    }
}
