// Exports of an access review: a spreadsheet, and a page to print.

import { Printer } from 'lucide-preact';
import { useMemo } from 'preact/hooks';
import { usageColumn, usageCsv } from '../access/usage';
import { download } from '../download';
import { live } from '../live';
import { csvOf } from '../machines/csv';
import type {
  AccessReview as Review,
  GetAccessReviewResponse as ReviewDetails,
  ReviewGrant as Grant,
  ReviewItem as Item,
} from '../openapi';
import { Table } from '../table';
import { exactTime } from '../text';
import { Button, Facts, Page, Section } from '../ui';
import { Phrases, decisionOf, personOf } from './items';
import { State, progressOf, reviewerNames } from './list';

export function exportCsv({ review, grants, items }: ReviewDetails) {
  const columns: Record<string, (item: Item) => unknown> = {
    Review: () => review.name,
    Item: (item) => item.number,
    User: (item) => item.user,
    Subject: (item) => grants[item.grant].subject,
    Basis: (item) => item.basis,
    Access: (item) => grants[item.grant].access.join('; '),
    'New holder': (item) => item.isNew,
    'New access': (item) => grants[item.grant].added.join('; '),
    Decision: (item) => item.decision,
    'Decided by': (item) => item.decidedBy,
    'Decided at': (item) => item.decidedAt,
    Comment: (item) => item.comment,
    'Gone at': (item) => item.goneAt,
    'Open step': (item) => item.removal?.step,
    'Review finished by': () => review.finishedBy,
    'Review finished at': () => review.finishedAt,
    ...usageCsv(items),
  };
  download(`review-${review.id}.csv`, new Blob([csvOf(columns, items)], { type: 'text/csv' }));
}

export const factsOf = (review: Review) => ({
  State: [<State review={review} />, `, ${progressOf(review)}`],
  Subjects: review.subjects.join(', '),
  Reviewers: reviewerNames(review).join(', '),
  Started: `${exactTime(review.startedAt)} by ${review.startedBy}`,
  Due: exactTime(review.dueAt),
  Finished: review.finishedAt && `${exactTime(review.finishedAt)} by ${review.finishedBy}`,
  'Next review': review.nextAt && exactTime(review.nextAt),
});

const GRANT_COLUMNS = {
  Subject: ({ subject, source }: Grant) => [subject, source !== subject && <small>for {source}</small>],
  Access: (grant: Grant) => <Phrases grant={grant} />,
};

export function Printable({ details }: { details: ReviewDetails }) {
  const { review, grants, items } = details;
  const columns = {
    Person: { key: (item: Item) => item.user, cell: personOf },
    Subject: (item: Item) => [grants[item.grant].subject, <small>{item.basis}</small>],
    ...usageColumn(items),
    Decision: decisionOf,
  };
  // These tables can have 10,000 rows, and the page is redrawn every second.
  const tables = useMemo(
    () => (
      <>
        <Section title="Decisions">
          <Table rows={items} columns={columns} order={{ column: 'Person' }} empty="No items." showsAll />
        </Section>
        <Section title="Access when the review started">
          <Table rows={grants} columns={GRANT_COLUMNS} empty="No access." showsAll />
        </Section>
      </>
    ),
    [details],
  );
  const button = (
    <Button kind="primary" icon={Printer} onClick={() => print()}>
      Print
    </Button>
  );
  return (
    <Page
      title={`Access review ${review.id}: ${review.name}`}
      back={['Review', `#/reviews/${review.id}`]}
      actions={button}
    >
      <section>
        <Facts facts={{ Server: location.host, Tailnet: live.session?.tailnet, ...factsOf(review) }} />
      </section>
      {tables}
    </Page>
  );
}
