//! Commands that are the same with and without the server, named as in headscale.

use clap::Subcommand;
use clap_complete::Shell;
use hydrascale_config::{ClientConfig, OutputForm};

use super::{Invocation, block_on, completion, version};
use crate::commands::access::AccessCommand;
use crate::commands::api::ApiArgs;
use crate::commands::apikeys::ApikeysCommand;
use crate::commands::apply::{self, ApplyArgs};
use crate::commands::audit::AuditCommand;
use crate::commands::auth::AuthCommand;
use crate::commands::certificate::CertificateCommand;
use crate::commands::connections::ConnectionsCommand;
use crate::commands::credentials::CredentialsCommand;
use crate::commands::debug::DebugCommand;
use crate::commands::dns::DnsCommand;
use crate::commands::federated_identities::FederatedIdentitiesCommand;
use crate::commands::groups::GroupsCommand;
use crate::commands::inventories::{self, InventoriesCommand};
use crate::commands::keys::KeysCommand;
use crate::commands::login::LoginArgs;
use crate::commands::nodes::NodesCommand;
use crate::commands::oauth_clients::OauthClientsCommand;
use crate::commands::oidc::OidcCommand;
use crate::commands::policy::PolicyCommand;
use crate::commands::preauthkeys::PreauthkeysCommand;
use crate::commands::reservations::ReservationsCommand;
use crate::commands::routes::RoutesCommand;
use crate::commands::services::ServicesCommand;
use crate::commands::sessions::SessionsCommand;
use crate::commands::settings::SettingsCommand;
use crate::commands::status::StatusArgs;
use crate::commands::undo::UndoArgs;
use crate::commands::users::UsersCommand;
use crate::commands::webhooks::WebhooksCommand;
use crate::commands::{
    access, api, apikeys, audit, auth, certificate, connections, credentials, debug, dns,
    federated_identities, groups, health, keys, login, nodes, oauth_clients, oidc, policy,
    preauthkeys, reservations, routes, services, sessions, settings, status, undo, users, webhooks,
};
use crate::{Context, Spelling};

// Commands that need no part of the server. clap would print a doc comment as the program's description.
#[derive(Debug, Subcommand)]
#[expect(missing_docs, reason = "the text would replace the description of the program")]
pub enum CommonCommand {
    /// Print the version of this program
    Version,
    /// Check the health of a replica
    Health,
    /// Show an overview of nodes, pending approvals and cluster health
    Status(StatusArgs),
    /// Log in with single sign-on
    Login(LoginArgs),
    /// Log out, and revoke the key of the login
    Logout {
        /// Tailnet name, host or URL of the login [default: the current login]
        login: Option<String>,
    },
    /// List your logins, or switch to another cluster or tailnet
    Switch {
        /// Tailnet name, host or URL of the login to use from now on
        login: Option<String>,
    },
    /// Show the identity and the permissions that commands use
    Whoami,
    /// Send an authenticated request to the REST API
    ///
    /// Fields are sent as a JSON object, or in the query with GET or --input. Changes are made
    /// without a confirmation.
    #[command(arg_required_else_help = true)]
    Api(ApiArgs),
    /// Manage users, who own nodes
    #[command(subcommand)]
    Users(UsersCommand),
    /// List groups and their members
    #[command(subcommand)]
    Groups(GroupsCommand),
    /// Manage users, with the table of headscale 0.22
    #[command(subcommand, hide = true)]
    Namespaces(UsersCommand),
    /// Manage pre-auth keys, which register nodes without an interactive login
    #[command(subcommand)]
    Preauthkeys(PreauthkeysCommand),
    /// Manage the nodes of the tailnet
    #[command(subcommand)]
    Nodes(NodesCommand),
    /// Manage nodes, with the table and the messages of headscale 0.22
    #[command(subcommand, hide = true)]
    Machines(NodesCommand),
    /// Manage subnet routes and exit nodes
    #[command(subcommand)]
    Routes(RoutesCommand),
    /// List, approve or reject pending node registrations and SSH logins
    #[command(subcommand)]
    Auth(AuthCommand),
    /// Manage the access policy
    #[command(subcommand)]
    Policy(PolicyCommand),
    /// Request and approve temporary access, and report and review who has access
    #[command(subcommand)]
    Access(AccessCommand),
    /// List the credentials of all kinds, with their owners, rights and last use
    #[command(subcommand)]
    Keys(KeysCommand),
    /// Manage keys for the REST API
    #[command(subcommand)]
    Apikeys(ApikeysCommand),
    /// Manage OAuth clients for API v2
    #[command(subcommand)]
    OauthClients(OauthClientsCommand),
    /// Manage federated identities, which let workloads log in without a stored secret
    #[command(subcommand)]
    FederatedIdentities(FederatedIdentitiesCommand),
    /// Show who created a credential or a node, and revoke stolen credentials
    #[command(subcommand)]
    Credentials(CredentialsCommand),
    /// Manage the names and addresses that are reserved for their previous owner
    #[command(subcommand)]
    Reservations(ReservationsCommand),
    /// Set up, show and test single sign-on, and manage its grace period
    #[command(subcommand)]
    Oidc(OidcCommand),
    /// Read, verify and stream the audit log
    #[command(subcommand)]
    Audit(AuditCommand),
    /// Show who has connected to servers, subnets and exit nodes
    #[command(subcommand)]
    Connections(ConnectionsCommand),
    /// List and replay recorded SSH sessions
    #[command(subcommand)]
    Sessions(SessionsCommand),
    /// Make the tailnet's configuration match a file, or print it as one
    Apply(ApplyArgs),
    /// Manage the providers and files from which nodes get posture attributes
    #[command(subcommand)]
    Inventories(InventoriesCommand),
    /// Undo a change, or all changes of a credential or a user since a time
    ///
    /// Shows a preview and asks. Changes of nodes, users, the policy, routes, DNS, services and
    /// settings can be undone for seven days.
    Undo(UndoArgs),
    /// Manage DNS settings and additional records
    #[command(subcommand)]
    Dns(DnsCommand),
    /// Show and change the settings of the tailnet
    #[command(subcommand)]
    Settings(SettingsCommand),
    /// Manage services, which have one address on several hosts
    #[command(subcommand)]
    Services(ServicesCommand),
    /// Manage webhooks, which receive events
    #[command(subcommand)]
    Webhooks(WebhooksCommand),
    /// Manage the certificate from Let's Encrypt or another ACME authority
    #[command(subcommand)]
    Certificate(CertificateCommand),
    /// Run commands for debugging and testing
    #[command(subcommand)]
    Debug(DebugCommand),
    /// Print a shell completion script
    Completion {
        /// Shell that the script is for
        shell: Shell,
        /// Ignored, accepted for scripts that were written for headscale
        #[arg(long = "no-descriptions", hide = true)]
        _no_descriptions: bool,
    },
}

impl CommonCommand {
    /// Runs the command.
    pub fn run(self, invocation: Invocation<'_, '_>) -> anyhow::Result<()> {
        let Invocation { global, mut tree, environment, out } = invocation;
        if let Self::Completion { shell, .. } = self {
            return completion::script(shell, &mut tree, out);
        }
        if let Self::Version = self {
            // The version is printed even if the configuration is invalid.
            let client = ClientConfig::load(environment, global.config.as_deref()).ok();
            let form = client.and_then(|(client, _)| client.output_form);
            return version::print(tree.get_name(), form, out);
        }
        let form = default_form(&self, tree.get_name());
        let is_change = global.is_change;
        let wait = global.enforcers_wait;
        let mut context = Context::new(environment, global, out, form);
        block_on(async {
            if is_change {
                context.announce_tailnet().await;
            }
            Box::pin(call(self, &mut context)).await?;
            Box::pin(crate::enforcement::report(wait, &mut context)).await
        })
    }
}

/// Returns the form of the command's output unless the configuration selects one. `None` for groups
/// that released versions of headscale lack or print only as text: no script expects another form.
fn default_form(command: &CommonCommand, program: &str) -> Option<OutputForm> {
    let has_forms = matches!(
        command,
        CommonCommand::Users(_)
            | CommonCommand::Preauthkeys(_)
            | CommonCommand::Nodes(_)
            | CommonCommand::Namespaces(_)
            | CommonCommand::Machines(_)
            | CommonCommand::Routes(_)
            | CommonCommand::Auth(_)
            | CommonCommand::Apikeys(_)
            | CommonCommand::OauthClients(_)
            | CommonCommand::FederatedIdentities(_)
            | CommonCommand::Debug(_)
            | CommonCommand::Health
    );
    let form = match program {
        "headscale" => OutputForm::Protobuf,
        _ => OutputForm::RestApi,
    };
    has_forms.then_some(form)
}

/// Runs a command that calls the API.
async fn call(command: CommonCommand, context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    match command {
        CommonCommand::Users(command) => users::run(command, Spelling::Current, context).await,
        CommonCommand::Namespaces(command) => users::run(command, Spelling::Old, context).await,
        CommonCommand::Groups(command) => groups::run(command, context).await,
        CommonCommand::Preauthkeys(command) => preauthkeys::run(command, context).await,
        CommonCommand::Nodes(command) => nodes::run(command, Spelling::Current, context).await,
        CommonCommand::Machines(command) => nodes::run(command, Spelling::Old, context).await,
        CommonCommand::Routes(command) => routes::run(command, context).await,
        CommonCommand::Auth(command) => auth::run(command, context).await,
        CommonCommand::Policy(command) => policy::run(command, context).await,
        CommonCommand::Apikeys(command) => apikeys::run(command, context).await,
        CommonCommand::FederatedIdentities(command) => {
            federated_identities::run(command, context).await
        }
        CommonCommand::OauthClients(command) => oauth_clients::run(command, context).await,
        CommonCommand::Credentials(command) => credentials::run(command, context).await,
        CommonCommand::Reservations(command) => reservations::run(command, context).await,
        CommonCommand::Access(command) => access::run(command, context).await,
        CommonCommand::Audit(command) => audit::run(command, context).await,
        CommonCommand::Connections(command) => connections::run(command, context).await,
        CommonCommand::Sessions(command) => sessions::run(command, context).await,
        CommonCommand::Apply(args) => apply::run(args, context).await,
        CommonCommand::Inventories(command) => inventories::run(command, context).await,
        CommonCommand::Undo(args) => undo::run(args, context).await,
        CommonCommand::Certificate(command) => certificate::run(command, context).await,
        CommonCommand::Dns(command) => dns::run(command, context).await,
        CommonCommand::Settings(command) => settings::run(command, context).await,
        CommonCommand::Services(command) => services::run(command, context).await,
        CommonCommand::Webhooks(command) => webhooks::run(command, context).await,
        CommonCommand::Debug(command) => debug::run(command, context).await,
        CommonCommand::Login(args) => login::login(args, context).await,
        CommonCommand::Oidc(command) => oidc::run(command, context).await,
        CommonCommand::Logout { login: name } => login::logout(name.as_deref(), context).await,
        CommonCommand::Switch { login: name } => login::switch(name.as_deref(), context),
        CommonCommand::Api(args) => api::run(args, context).await,
        CommonCommand::Status(args) => Box::pin(status::run(args, context)).await,
        CommonCommand::Keys(command) => keys::run(command, context).await,
        CommonCommand::Whoami => login::whoami(context).await,
        CommonCommand::Health => health::run(context).await,
        CommonCommand::Version | CommonCommand::Completion { .. } => {
            anyhow::bail!("this command does not call the API")
        }
    }
}
