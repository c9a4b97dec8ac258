//! Access reviews.

use hydrascale_policy::explain::Usage;
use hydrascale_state::rights::Area::{Audit, Policy};
use hydrascale_types::Timestamp;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::Method::{Delete, Get, Patch, Post};
use crate::Permission::{ReadOwn, Write, WriteOwn};
use crate::parameter::Kind::Id;
use crate::parameter::{Parameter, path};
use crate::schema::{AccessUsage, Time};
use crate::{Empty, Endpoint, IdText, NoBody};

const ID: Parameter = path("reviewId", Id, "");

pub const LIST_REVIEWS: Endpoint<NoBody, Reviews> =
    Endpoint::v1(Get, "/access/review", ReadOwn(Some(Audit)), "review.list")
        .openapi("listAccessReviews", "List access reviews, the newest first");

pub const START_REVIEW: Endpoint<NewReview, ReviewJson> =
    Endpoint::v1(Post, "/access/review", Write(Policy), "review.start")
        .sentence("started", "start %")
        .openapi("startAccessReview", "Start a review of groups, tags or roles")
        .validated_field("body")
        .expensive();

pub const GET_REVIEW: Endpoint<NoBody, ReviewDetails, 1> =
    Endpoint::v1(Get, "/access/review/{id}", ReadOwn(Some(Audit)), "review.get")
        .openapi("getAccessReview", "Show a review with its items and decisions")
        .parameters(&[ID])
        .expensive();

pub const UPDATE_REVIEW: Endpoint<ReviewChanges, ReviewJson, 1> =
    Endpoint::v1(Patch, "/access/review/{id}", Write(Policy), "review.update")
        .sentence("changed", "change %")
        .openapi("updateAccessReview", "Replace the reviewers, or change whether a review repeats")
        .parameters(&[ID])
        .validated_field("body.reviewers");

pub const CANCEL_REVIEW: Endpoint<NoBody, Empty, 1> =
    Endpoint::v1(Delete, "/access/review/{id}", Write(Policy), "review.cancel")
        .sentence("canceled", "cancel %")
        .openapi("cancelAccessReview", "Delete a review that is not finished")
        .parameters(&[ID]);

pub const DECIDE_REVIEW: Endpoint<Decisions, ReviewJson, 1> =
    Endpoint::v1(Post, "/access/review/{id}/decide", WriteOwn(None), "review.decide")
        .sentence("decided", "decide in %")
        .openapi("decideAccessReview", "Keep or remove the access of some items, as a reviewer")
        .parameters(&[ID])
        .validated_field("body.comment");

pub const FINISH_REVIEW: Endpoint<NoBody, ReviewJson, 1> =
    Endpoint::v1(Post, "/access/review/{id}/finish", WriteOwn(Some(Policy)), "review.finish")
        .sentence("finished", "finish %")
        .openapi("finishAccessReview", "Make the decisions of a review final")
        .parameters(&[ID]);

pub const APPLY_REVIEW: Endpoint<NoBody, AppliedRemovals, 1> =
    Endpoint::v1(Post, "/access/review/{id}/apply", Write(Policy), "review.apply")
        .sentence("applied", "apply the removals of %")
        .openapi("applyAccessReview", "Remove the access that a finished review has rejected")
        .parameters(&[ID])
        .with_dry_run_response()
        .expensive();

#[derive(Clone, Default, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", default, deny_unknown_fields)]
pub struct NewReview {
    /// By default, the subjects.
    pub name: String,
    /// Such as `group:ops`, `tag:db` or `role:admin`.
    pub subjects: Vec<String>,
    /// IDs of users. They need no role.
    pub reviewers: Vec<IdText>,
    /// Time until the review is overdue: 14 days by default, at most 91.
    pub duration_ms: Option<u64>,
    /// True if another review starts every 91 days.
    pub repeats: bool,
}

#[derive(Clone, Default, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct ReviewChanges {
    /// IDs of users. Decisions of former reviewers stay.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reviewers: Option<Vec<IdText>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub repeats: Option<bool>,
}

#[derive(Clone, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = ReviewDecisions)]
pub struct Decisions {
    /// Numbers of the items. Either all or none of them change.
    pub items: Vec<u64>,
    pub decision: Decision,
    #[serde(default)]
    pub comment: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
#[schema(as = ReviewDecision)]
pub enum Decision {
    Undecided,
    Keep,
    Remove,
}

#[derive(Clone, Serialize, Deserialize, ToSchema)]
#[schema(as = AccessReviews)]
pub struct Reviews {
    /// Without the permission `logs:configuration:read`, only those that name the caller as a reviewer.
    pub reviews: Vec<ReviewJson>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum ReviewState {
    Open,
    Overdue,
    Finished,
}

#[derive(Clone, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
#[schema(as = AccessReview)]
pub struct ReviewJson {
    pub id: String,
    pub name: String,
    pub subjects: Vec<String>,
    pub reviewers: Vec<ReviewerJson>,
    pub state: ReviewState,
    #[schema(value_type = Time)]
    pub started_at: Timestamp,
    pub started_by: String,
    #[schema(value_type = Time)]
    pub due_at: Timestamp,
    /// Start of the review that follows this one; null if none is scheduled.
    #[schema(value_type = Option<Time>)]
    pub next_at: Option<Timestamp>,
    #[schema(value_type = Option<Time>)]
    pub finished_at: Option<Timestamp>,
    pub finished_by: String,
    pub item_count: usize,
    /// Items that need a decision before the review can be finished.
    pub undecided_count: usize,
    /// Items with the decision `remove` whose access still exists.
    pub open_removal_count: usize,
    /// True if the caller is one of the reviewers.
    pub is_reviewer: bool,
    /// Contradicting decisions in an open review, and reasons why its reviewers cannot finish it.
    pub warnings: Vec<String>,
}

#[derive(Clone, Serialize, Deserialize, ToSchema)]
#[schema(as = Reviewer)]
pub struct ReviewerJson {
    /// ID of the user.
    pub id: String,
    pub name: String,
}

#[derive(Clone, Serialize, Deserialize, ToSchema)]
pub struct ReviewDetails {
    pub review: ReviewJson,
    pub grants: Vec<ReviewGrantJson>,
    pub items: Vec<ReviewItemJson>,
}

/// What a group, a role or one source of a rule gave when the review started.
#[derive(Clone, Serialize, Deserialize, ToSchema)]
#[schema(as = ReviewGrant)]
pub struct ReviewGrantJson {
    pub subject: String,
    /// The subject itself, or for a tag, the source of the rules that open it.
    pub source: String,
    /// Phrases that continue "The user can", such as `connect to tag:db on tcp:5432`.
    pub access: Vec<String>,
    /// The part of `access` that is new since the last review.
    pub added: Vec<String>,
}

/// One user's share in one grant.
#[derive(Clone, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
#[schema(as = ReviewItem)]
pub struct ReviewItemJson {
    pub number: u64,
    pub user_id: String,
    pub user: String,
    /// Index in `grants`.
    pub grant: usize,
    /// Why the user has it, such as `member of group:ops in the policy`.
    pub basis: String,
    /// True if the last finished review of the subject did not keep it; false in a first review.
    pub is_new: bool,
    /// True if it is the caller's own access.
    pub is_own: bool,
    /// True if the caller can set or change the decision now.
    pub can_decide: bool,
    pub decision: Decision,
    pub decided_by: String,
    #[schema(value_type = Option<Time>)]
    pub decided_at: Option<Timestamp>,
    pub comment: String,
    /// Time at which the access was found to have ended. Such an item needs no decision.
    #[schema(value_type = Option<Time>)]
    pub gone_at: Option<Timestamp>,
    /// Present while the decision is `remove` and the access exists.
    pub removal: Option<OpenRemoval>,
    /// Present while the review is open and connection logs are on, except for a role.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<AccessUsage>)]
    pub usage: Option<Usage>,
}

#[derive(Clone, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct OpenRemoval {
    /// True if applying the review ends the access. Otherwise someone must do it elsewhere.
    pub is_automatic: bool,
    /// What has to be done, such as `remove ann from ops at the identity provider`.
    pub step: String,
}

#[derive(Clone, Serialize, Deserialize, ToSchema)]
pub struct AppliedRemovals {
    /// Steps that were taken.
    pub done: Vec<String>,
    /// Steps that someone must take elsewhere. Their items close when the access is gone.
    pub open: Vec<String>,
    pub warnings: Vec<String>,
}
