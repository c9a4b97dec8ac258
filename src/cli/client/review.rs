//! Review of changes. Every write passes through here, so no command implements `--dry-run` or the
//! question before a risky change.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use hydrascale_api_types::dry_run::DryRun;
use hydrascale_api_types::{Call, NoBody};
use hyper::StatusCode;
use serde::{Deserialize, Serialize};
use tokio::sync::Mutex;

use super::{ApiClient, ApiRequest, ApiResponse, ClientError, Enforcers};
use crate::lockout::LOCKOUT_ANSWER;
use crate::suggestions::TargetFlags;
use crate::{Output, effects, lockout};

/// Time that `--dry-run` gets in addition to `cli.timeout`: a replica's own limit for a request.
const DRY_RUN_TIME: Duration = Duration::from_secs(30);

const DECLINED: &str = "Nothing was changed";

/// What the client does with a write.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum WriteMode {
    /// Sends it.
    #[default]
    Send,
    /// Previews it, and asks on the terminal if it is risky or if the command has a question.
    Ask,
    /// Previews it, and stops the command.
    DryRun,
}

/// Question before a change.
#[derive(Clone)]
pub(crate) enum Question {
    /// `declined` is the result of the command if the answer is no.
    YesOrNo { text: String, declined: String },
    /// The user must type `name`. Another answer is an error.
    Name { text: String, name: String },
}

/// Command with many targets. Those that have no question of their own share one.
pub(crate) struct Batch {
    count: usize,
    is_accepted: OnceLock<bool>,
}

impl Batch {
    pub(crate) const fn new(count: usize) -> Self {
        Self { count, is_accepted: OnceLock::new() }
    }

    pub(crate) fn is_declined(&self) -> bool {
        self.is_accepted.get() == Some(&false)
    }

    fn ask_once(&self) -> Result<(), ClientError> {
        if self.is_accepted.get().is_some() {
            return Ok(());
        }
        let question = format!("This command changes {} objects. Continue?", self.count);
        let answer = Output::with_standard_streams(|out| out.confirm(&question));
        self.is_accepted.get_or_init(|| matches!(answer, Ok(true)));
        require_yes(answer, DECLINED)
    }
}

type Describe = dyn Fn(&serde_json::Value) -> Option<String> + Send + Sync;

/// How the running command wants its write to be reviewed.
#[derive(Clone, Default)]
pub(crate) struct Review {
    pub(crate) mode: WriteMode,
    /// Question that is asked even if the change is not risky.
    pub(crate) question: Option<Question>,
    pub(crate) batch: Option<Arc<Batch>>,
    /// Describes the response that the write would get.
    pub(crate) describe: Option<Arc<Describe>>,
    /// Flags for the commands that a preview suggests.
    pub(crate) target: TargetFlags,
    /// Collects the enforcers of the writes, if the command reports them.
    pub(crate) enforcers: Option<Arc<Mutex<Option<Enforcers>>>>,
}

/// What is known about a change before it is sent.
enum Forecast {
    Known(Box<DryRun>),
    /// The replica cannot compute the effects now, for this reason.
    Unknown(String),
    /// The replica refuses the change. The real request reports why.
    Refused,
}

/// Body of the refusal of a change whose effects differ from the confirmed ones.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct EffectsChanged {
    dry_run: Box<DryRun>,
}

impl ApiClient {
    /// Returns what a write would do, without changing anything.
    pub async fn dry_run<Q: Serialize, R>(
        &self,
        call: &Call<Q, R>,
        body: &Q,
    ) -> Result<DryRun, ClientError> {
        self.require_dry_run(&ApiRequest::with_body(call, body)?).await
    }

    /// Like [`Self::dry_run`], for an endpoint that takes no body.
    pub(crate) async fn preview<R>(&self, call: Call<NoBody, R>) -> Result<DryRun, ClientError> {
        self.require_dry_run(&ApiRequest::new(&call)).await
    }

    /// Returns a client that sends writes at once.
    pub(crate) fn without_review(&self) -> Self {
        let review = Review { enforcers: self.review.enforcers.clone(), ..Review::default() };
        Self { review, ..self.clone() }
    }

    /// Reviews as a whole a change that needs several requests, and returns the client for these.
    pub(crate) async fn review_whole<Q: Serialize, R>(
        &self,
        call: &Call<Q, R>,
        body: &Q,
    ) -> Result<Self, ClientError> {
        if self.review.mode != WriteMode::Ask {
            return Ok(self.clone());
        }
        let request = ApiRequest::with_body(call, body)?;
        let mut confirmed = self.review.ask_if_needed(self.forecast(&request).await?)?;
        while let Some(fingerprint) = confirmed.take()
            && let Forecast::Known(current) = self.forecast(&request).await?
            && current.fingerprint != fingerprint
        {
            confirmed = self.review.ask_again(*current)?;
        }
        Ok(self.without_review())
    }

    /// Handles a write as the mode says.
    pub(super) async fn write(&self, request: &ApiRequest<'_>) -> Result<ApiResponse, ClientError> {
        match self.review.mode {
            WriteMode::Send => self.deliver(request).await,
            WriteMode::Ask => self.ask_and_deliver(request).await,
            WriteMode::DryRun => {
                let dry_run = Box::new(self.require_dry_run(request).await?);
                Err(ClientError::Previewed { text: self.review.render(&dry_run), dry_run })
            }
        }
    }

    async fn ask_and_deliver(&self, request: &ApiRequest<'_>) -> Result<ApiResponse, ClientError> {
        let mut confirmed = self.review.ask_if_needed(self.forecast(request).await?)?;
        while let Some(fingerprint) = confirmed {
            let conditional = ApiRequest { if_effects: Some(&fingerprint), ..request.clone() };
            let response = self.deliver(&conditional).await?;
            confirmed = match (response.status, serde_json::from_slice(&response.body)) {
                (StatusCode::PRECONDITION_FAILED, Ok(EffectsChanged { dry_run })) => {
                    self.review.ask_again(*dry_run)?
                }
                (StatusCode::TOO_MANY_REQUESTS, _) => {
                    self.review.ask_if_needed(Forecast::Unknown(response.problem()))?
                }
                _ => return Ok(response),
            };
        }
        self.deliver(request).await
    }

    /// A preview that fails must not prevent the change, which may be an urgent revocation.
    async fn forecast(&self, request: &ApiRequest<'_>) -> Result<Forecast, ClientError> {
        let response = match self.deliver_dry_run(request).await {
            Err(ClientError::Unavailable(reason)) => return Ok(Forecast::Unknown(reason)),
            result => result?,
        };
        if response.status.is_client_error() && response.status != StatusCode::TOO_MANY_REQUESTS {
            return Ok(Forecast::Refused);
        }
        Ok(response
            .decode()
            .map_or_else(|error| Forecast::Unknown(error.to_string()), Forecast::Known))
    }

    async fn require_dry_run(&self, request: &ApiRequest<'_>) -> Result<DryRun, ClientError> {
        self.waiting_longer(DRY_RUN_TIME).deliver_dry_run(request).await?.decode_for(request)
    }

    async fn deliver_dry_run(&self, request: &ApiRequest<'_>) -> Result<ApiResponse, ClientError> {
        let dry_run = ApiRequest { uri: &request.dry_run_uri, ..request.clone() };
        match Box::pin(self.deliver(&dry_run)).await {
            Err(ClientError::Unknown { address, reason }) => {
                Err(ClientError::Unavailable(format!("{address}: {reason}")))
            }
            result => result,
        }
    }
}

impl Review {
    /// Returns the fingerprint of the effects that the user has confirmed, if any were shown.
    fn ask_if_needed(&self, forecast: Forecast) -> Result<Option<String>, ClientError> {
        match forecast {
            Forecast::Known(dry_run) if self.question.is_some() || dry_run.effects.is_risky() => {
                self.ask(&format!("{}\n\n", self.render(&dry_run)), lockout::warning(&dry_run))?;
                return Ok(Some(dry_run.fingerprint));
            }
            Forecast::Unknown(reason) => {
                self.ask(&format!("{}\n", effects::unknown(&reason)), None)?
            }
            Forecast::Refused if self.question.is_some() => self.ask("", None)?,
            Forecast::Known(_) => self.batch.as_ref().map_or(Ok(()), |batch| batch.ask_once())?,
            Forecast::Refused => {}
        }
        Ok(None)
    }

    fn ask_again(&self, dry_run: DryRun) -> Result<Option<String>, ClientError> {
        let text = self.render(&dry_run);
        let preview =
            format!("\nNothing was applied, because the effects have changed:\n\n{text}\n\n");
        self.ask(&preview, lockout::warning(&dry_run))?;
        Ok(Some(dry_run.fingerprint))
    }

    /// Asks on the terminal of the process. Only a yes is not an error.
    fn ask(&self, preview: &str, lockout: Option<&str>) -> Result<(), ClientError> {
        let prompt = |text: &str| self.target.add_to(&format!("{preview}{text}"));
        let (text, declined) = match &self.question {
            Some(Question::Name { text, name }) => {
                return Output::with_standard_streams(|out| out.confirm_name(&prompt(text), name))
                    .map_err(|error| ClientError::Unanswered(error.into()));
            }
            Some(Question::YesOrNo { text, declined }) => (text.as_str(), declined.as_str()),
            None => ("Apply this change?", DECLINED),
        };
        let answer = Output::with_standard_streams(|out| match lockout {
            None => out.confirm(&prompt(text)),
            Some(warning) => {
                let question = format!("{text} {warning} Type \"{LOCKOUT_ANSWER}\" to continue:");
                Ok(out.ask(&prompt(&question))?.eq_ignore_ascii_case(LOCKOUT_ANSWER))
            }
        });
        require_yes(answer, declined)
    }

    fn render(&self, dry_run: &DryRun) -> String {
        let text = effects::render(dry_run);
        match self.describe.as_ref().and_then(|describe| describe(dry_run.response.as_ref()?)) {
            Some(response) => format!("{}\n\n{text}", response.trim_end()),
            None => text,
        }
    }
}

/// `declined` is the result of the command if the answer is no.
fn require_yes(answer: anyhow::Result<bool>, declined: &str) -> Result<(), ClientError> {
    match answer {
        Ok(true) => Ok(()),
        Ok(false) => Err(ClientError::Declined(declined.to_owned())),
        Err(error) => Err(ClientError::Unanswered(error.into())),
    }
}
