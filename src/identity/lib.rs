//! Identity providers: single sign-on with OpenID Connect, and provisioning with SCIM.

pub mod oidc;
pub mod scim;
