//! Import and export of the whole tailnet.

pub mod document;
pub mod report;

use hydrascale_core::rights::Area::Secrets;

use self::document::Document;
use self::report::Report;
use crate::Method::{Get, Post};
use crate::Permission::Operate;
use crate::parameter::Kind::Flag;
use crate::parameter::query;
use crate::{Endpoint, NoBody};

pub const IMPORT_TAILNET: Endpoint<Document, Report> =
    Endpoint::v1(Post, "/import", Operate(Secrets), "tailnet.import")
        .openapi("importTailnet", "Import a tailnet; can be repeated")
        .parameters(&[query("dryRun", Flag, "True to get the report alone.")])
        .expensive();

pub const EXPORT_TAILNET: Endpoint<NoBody, Document> =
    Endpoint::v1(Get, "/export", Operate(Secrets), "tailnet.export")
        .openapi("exportTailnet", "Export the tailnet with its secrets")
        .expensive();
