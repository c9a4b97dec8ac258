// Access reviews: their list, and the page of one.

import { CalendarClock, ClipboardCheck, Download, Plus, Printer, Trash2, Users } from 'lucide-preact';
import { path } from '../api';
import { Changes, Sentence } from '../audit/record';
import { DialogButton, dialogItem } from '../form';
import { Warnings } from '../keys/lineage';
import { can, live, read } from '../live';
import { Menu } from '../menu';
import type { ListAccessReviewsResponse as AccessReviews, GetAccessReviewResponse as ReviewDetails } from '../openapi';
import { Printable, exportCsv, factsOf } from '../reviews/export';
import { apply, cancel, editReviewers, editSchedule, finish, start } from '../reviews/forms';
import { Items } from '../reviews/items';
import { ReviewTable, readReviews } from '../reviews/list';
import '../reviews/reviews.css';
import { link, parameter, route } from '../route';
import { count } from '../text';
import type { AuditPage } from '../types';
import { Button, Empty, Facts, Icon, Loaded, Notice, Page, Section, Time } from '../ui';
import { UndoMenu } from '../undo/records';

const BACK: [string, string] = ['Reviews', '#/reviews'];

/** Reviewers are chosen from the list of users. */
const canAssign = () => can('policy_file') && can('users:read');

export function Reviews() {
  const { id } = route();
  if (!id) return <List />;
  const details = read<ReviewDetails>(path`/v1/access/review/${id}`);
  if (details.data && details.error?.status !== 404) {
    const Content = parameter('view') === 'print' ? Printable : Review;
    return <Content details={details.data} />;
  }
  return (
    <Page title="Review" back={BACK}>
      <Loaded from={details} show={() => null} />
    </Page>
  );
}

function List() {
  const create = canAssign() && (
    <DialogButton kind="primary" icon={Plus} dialog={start}>
      Start review
    </DialogButton>
  );
  const show = ({ reviews }: AccessReviews) =>
    reviews.length > 0 ? (
      <ReviewTable reviews={reviews} />
    ) : (
      <Empty icon={ClipboardCheck} title={can('logs:configuration:read') ? 'No reviews yet' : 'No review names you'}>
        An administrator starts a review of groups, tags or roles, and names the people who decide.
      </Empty>
    );
  return (
    <Page title="Reviews" summary="Reviewers confirm that people still need their access." actions={create}>
      <Loaded from={readReviews()} show={show} />
    </Page>
  );
}

function Review({ details }: { details: ReviewDetails }) {
  const { review } = details;
  const isOpen = review.state !== 'finished';
  const mayFinish = isOpen && (can('policy_file') || (review.isReviewer && !live.session?.tailnetState));
  const items = [
    isOpen && canAssign() && dialogItem('Change reviewers', () => editReviewers(review), { icon: Users }),
    dialogItem('Change schedule', () => editSchedule(review), { icon: CalendarClock }),
    isOpen && dialogItem('Cancel review', () => cancel(review), { icon: Trash2, isDestructive: true }),
  ];
  const actions = (
    <>
      <Button icon={Download} onClick={() => exportCsv(details)}>
        Export CSV
      </Button>
      <a class="button" href={link(`reviews/${review.id}`, { view: 'print' })}>
        <Icon of={Printer} />
        Printable page
      </a>
      <Menu label={`Actions for ${review.name}`} items={can('policy_file') ? items : []}>
        Actions
      </Menu>
      {mayFinish && review.undecidedCount === 0 && (
        <DialogButton kind="primary" dialog={() => finish(review)}>
          Finish review
        </DialogButton>
      )}
    </>
  );
  return (
    <Page title={review.name} back={BACK} actions={actions}>
      <Warnings texts={review.warnings} />
      {!isOpen && <OpenRemovals details={details} />}
      <section>
        <Facts facts={factsOf(review)} />
      </section>
      {!isOpen && can('logs:configuration:read') && <Applied id={review.id} />}
      <Section title="People" summary={isOpen && 'The review can be finished when every item has a decision.'}>
        <Items details={details} />
      </Section>
    </Page>
  );
}

function OpenRemovals({ details: { review, items } }: { details: ReviewDetails }) {
  const removals = items.flatMap(({ removal }) => removal ?? []);
  const automatic = removals.filter((removal) => removal.isAutomatic).length;
  const others = removals.length - automatic;
  const button = can('policy_file') && <Button onClick={() => apply(review)}>Apply removals</Button>;
  return (
    <>
      {automatic > 0 && (
        <Notice tone="warn" actions={button}>
          An administrator has yet to apply {count(automatic, 'removal')}.
        </Notice>
      )}
      {others > 0 && (
        <Notice tone="warn">
          {count(others, 'removal')} must be made by hand. An open item closes when its access is gone.{' '}
          <a href={link(`reviews/${review.id}`, { show: 'Open removals' })}>Show the open removals</a>
        </Notice>
      )}
    </>
  );
}

/** Audit records of the removals, with the way to undo them. */
function Applied({ id }: { id: string }) {
  const query = new URLSearchParams({ action: 'review.apply', target: `review ${id} (`, result: 'done' });
  const records = read<AuditPage>(`/v1/audit?${query}`).data?.records ?? [];
  return records.length === 0 ? null : (
    <Section title="Applied removals">
      <ol class="records card">
        {records.map((record) => (
          <li key={record.id}>
            <div>
              <Sentence record={record} />
              <Changes record={record} />
            </div>
            <Time at={record.time} />
            <UndoMenu record={record} />
          </li>
        ))}
      </ol>
    </Section>
  );
}
