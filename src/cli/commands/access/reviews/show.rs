//! Output of access reviews.

use std::collections::BTreeMap;

use anyhow::Context as _;
use hydrascale_api_types::reviews::{
    ReviewDetails, ReviewGrantJson, ReviewItemJson, ReviewJson, ReviewState,
};

use super::super::usage;
use crate::columns::{self, Column, variant};
use crate::context::Context;
use crate::table::TableStyle;
use crate::{counted, time};

const REVIEWS: [Column<ReviewJson>; 11] = [
    ("ID", |review| vec![review.id.clone()]),
    ("Name", |review| vec![review.name.clone()]),
    ("Subjects", |review| review.subjects.clone()),
    ("Reviewers", reviewers),
    ("State", |review| variant(review.state)),
    ("Started", |review| vec![time::shown(review.started_at)]),
    ("Due", |review| vec![time::shown(review.due_at)]),
    ("Items", |review| vec![review.item_count.to_string()]),
    ("Undecided", |review| vec![review.undecided_count.to_string()]),
    ("To remove", |review| vec![review.open_removal_count.to_string()]),
    ("Next review", |review| vec![time::shown(review.next_at)]),
];

#[derive(Clone, Copy)]
struct Row<'a> {
    review: &'a ReviewJson,
    grant: &'a ReviewGrantJson,
    item: &'a ReviewItemJson,
}

fn item_columns<'a>() -> [Column<Row<'a>>; 10] {
    [
        ("Item", |row| vec![row.item.number.to_string()]),
        ("User", |row| vec![row.item.user.clone()]),
        ("Basis", |row| vec![row.item.basis.clone()]),
        ("New", |row| Vec::from_iter(row.item.is_new.then(|| "yes".to_owned()))),
        ("Decision", |row| variant(row.item.decision)),
        ("Decided by", |row| vec![row.item.decided_by.clone()]),
        ("Decided at", |row| vec![time::shown(row.item.decided_at)]),
        ("Comment", |row| vec![row.item.comment.clone()]),
        ("Access ended", |row| vec![time::shown(row.item.gone_at)]),
        ("To do", |row| Vec::from_iter(row.item.removal.iter().map(|open| open.step.clone()))),
    ]
}

fn usage_column<'a>() -> Column<Row<'a>> {
    (usage::HEADING, |row| usage::cell(row.item.usage))
}

/// Columns with what the text output has above its tables.
fn heading_columns<'a>() -> [Column<Row<'a>>; 11] {
    [
        ("Subject", |row| vec![row.grant.subject.clone()]),
        ("Source", |row| vec![row.grant.source.clone()]),
        ("Access", |row| row.grant.access.clone()),
        ("New access", |row| row.grant.added.clone()),
        ("Review ID", |row| vec![row.review.id.clone()]),
        ("Review", |row| vec![row.review.name.clone()]),
        ("State", |row| variant(row.review.state)),
        ("Started by", |row| vec![row.review.started_by.clone()]),
        ("Started at", |row| vec![time::shown(row.review.started_at)]),
        ("Finished by", |row| vec![row.review.finished_by.clone()]),
        ("Finished at", |row| vec![time::shown(row.review.finished_at)]),
    ]
}

pub(super) fn list(reviews: &[ReviewJson], context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    if reviews.is_empty() {
        return context.out.result("There are no reviews", &reviews);
    }
    let mut table = columns::table(&REVIEWS, reviews);
    table.wide_only(&["Subjects", "Started"]);
    context.out.list(&table, reviews)
}

pub(super) fn details(
    details: &ReviewDetails,
    as_csv: bool,
    context: &mut Context<'_, '_>,
) -> anyhow::Result<()> {
    let ReviewDetails { review, grants, items } = details;
    context.warn(&review.warnings);
    let mut rows = Vec::new();
    for item in items {
        let grant = grants.get(item.grant).context("the response lacks the access of an item")?;
        rows.push(Row { review, grant, item });
    }
    if as_csv {
        let mut columns = [item_columns().as_slice(), &heading_columns()].concat();
        columns.extend(items.iter().any(|item| item.usage.is_some()).then(usage_column));
        return context.out.bytes(columns::csv(&columns, &rows).as_bytes());
    }
    let mut by_grant = BTreeMap::<usize, Vec<Row<'_>>>::new();
    for row in rows {
        by_grant.entry(row.item.grant).or_default().push(row);
    }
    let mut text = context.out.add_target_flags(&format!("Review {}\n", summary(review)));
    for rows in by_grant.values() {
        text += &section(rows[0].grant, rows, context.out.table_style());
    }
    context.out.text_or(&text, details)
}

fn section(grant: &ReviewGrantJson, rows: &[Row<'_>], style: TableStyle) -> String {
    let mut text = format!("\n{}", grant.subject);
    if grant.source != grant.subject {
        text += &format!(", through {}", grant.source);
    }
    text += if grant.access.is_empty() { " gives no access.\n" } else { ". These users can:\n" };
    for phrase in &grant.access {
        let mark = if grant.added.contains(phrase) { " (new)" } else { "" };
        text += &format!("  {phrase}{mark}\n");
    }
    let mut columns = item_columns().to_vec();
    // Reviewers read it before they decide.
    columns.insert(3, usage_column());
    text += &(columns::table(&columns, rows).render(style) + "\n");
    let own = rows.iter().filter(|row| row.item.is_own && row.review.is_reviewer);
    for row in own.filter(|row| row.review.state != ReviewState::Finished) {
        text += &format!("Item {} is your own access, for another reviewer.\n", row.item.number);
    }
    text
}

/// Describes a review, starting with its ID.
pub(super) fn summary(review: &ReviewJson) -> String {
    let by = |at, person: &str| format!("{} by {person}", time::format(at));
    let overdue = if review.state == ReviewState::Overdue { " (overdue)" } else { "" };
    let facts = [
        ("Subjects", Some(review.subjects.join(", "))),
        ("Reviewers", Some(reviewers(review).join(", "))),
        ("Started", Some(by(review.started_at, &review.started_by))),
        ("Due", Some(time::format(review.due_at) + overdue)),
        ("Finished", review.finished_at.map(|at| by(at, &review.finished_by))),
        ("Next review", review.next_at.map(time::format)),
    ];
    let lines =
        facts.into_iter().filter_map(|(label, text)| Some(format!("  {label}: {}\n", text?)));
    format!("{}: {}\n{}{}", review.id, review.name, String::from_iter(lines), next_step(review))
}

pub(super) fn next_step(review: &ReviewJson) -> String {
    let ReviewJson { id, undecided_count, open_removal_count, .. } = review;
    let items = counted(review.item_count, "item");
    match (review.state, undecided_count, open_removal_count) {
        (ReviewState::Finished, _, 0) => "No removal is open.".to_owned(),
        (ReviewState::Finished, _, count) => {
            format!("Open removals: {count}. An administrator runs `access reviews apply {id}`.")
        }
        (ReviewState::Open | ReviewState::Overdue, 0, _) => {
            format!("No item is undecided. To finish, run `access reviews finish {id}`.")
        }
        (ReviewState::Open | ReviewState::Overdue, count, _) => {
            format!("Undecided: {count} of {items}.")
        }
    }
}

fn reviewers(review: &ReviewJson) -> Vec<String> {
    review.reviewers.iter().map(|reviewer| reviewer.name.clone()).collect()
}
