// List of access reviews.

import { can, live, read } from '../live';
import type { AccessReview as Review, ListAccessReviewsResponse as AccessReviews } from '../openapi';
import { Table } from '../table';
import { count, grouped, some } from '../text';
import { Section, Status, Time, type Tone } from '../ui';

const STATES: Record<Review['state'], [Tone, string]> = {
  open: ['warn', 'Open'],
  overdue: ['bad', 'Overdue'],
  finished: ['good', 'Finished'],
};
/** Number of subjects or reviewers that a row shows. */
const NAMES_MAX = 3;

export const readReviews = () => read<AccessReviews>('/v1/access/review');

const ownReviews = () =>
  (live.session?.isPerson && readReviews().data?.reviews.filter((review) => review.isReviewer)) || [];

const unfinished = () => ownReviews().filter((review) => review.state !== 'finished');

/** Returns the number of open reviews that name the person who has signed in. */
export const reviewCount = () => unfinished().length;

/** Most members are never asked to review anything. */
export const hasReviews = () => can('logs:configuration:read') || ownReviews().length > 0;

export const reviewerNames = (review: Review) => review.reviewers.map(({ name }) => name);

export const State = ({ review: { state } }: { review: Review }) => (
  <Status tone={STATES[state][0]}>{STATES[state][1]}</Status>
);

export function progressOf({ state, itemCount, undecidedCount, openRemovalCount }: Review) {
  const all = count(itemCount, 'item');
  if (state !== 'finished') return `${grouped(undecidedCount)} of ${all} undecided`;
  return openRemovalCount > 0 ? `${all}, ${count(openRemovalCount, 'open removal')}` : all;
}

const COLUMNS = {
  Review: (review: Review) => [
    <a href={`#/reviews/${review.id}`}>{review.name}</a>,
    review.name !== review.subjects.join(', ') && <small>{some(review.subjects, NAMES_MAX)}</small>,
  ],
  State: (review: Review) => [<State review={review} />, <small>{progressOf(review)}</small>],
  Reviewers: (review: Review) => some(reviewerNames(review), NAMES_MAX),
  Started: ({ startedAt, nextAt }: Review) => [
    <Time at={startedAt} />,
    nextAt && (
      <small>
        repeats <Time at={nextAt} />
      </small>
    ),
  ],
  Due: ({ dueAt, finishedAt }: Review) => !finishedAt && <Time at={dueAt} />,
};

export const ReviewTable = ({ reviews }: { reviews: Review[] }) => (
  <Table rows={reviews} columns={COLUMNS} id={(review) => review.id} empty="" />
);

/** Part of the member's page. */
export const OwnReviews = () =>
  reviewCount() === 0 ? null : (
    <Section title="Waiting for your review" summary="Decide whether these people still need their access.">
      <ReviewTable reviews={unfinished()} />
    </Section>
  );
