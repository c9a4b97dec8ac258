// Dialogs that start, change and complete an access review.

import { call, path } from '../api';
import { type DryRun, dryRun } from '../dry_run';
import { withEdit } from '../edits';
import { Effects } from '../effects';
import { type DialogProps, type Field, type Picker, openLater } from '../form';
import { Warnings } from '../keys/lineage';
import { change } from '../live';
import type {
  AccessReview as Review,
  ApplyAccessReviewResponse as AppliedRemovals,
  GetAccessReviewResponse as ReviewDetails,
} from '../openapi';
import { pickFrom } from '../pickers';
import { Table } from '../table';
import { count, words } from '../text';
import type { User } from '../types';
import { Message } from '../ui';
import { refusal } from '../undo/review';
import { readGroups, readTags, readUsers } from '../users/list';
import { userName } from '../users/name';

const ROLES = words('owner admin network-admin it-admin billing-admin auditor').map((role) => `role:${role}`);
const DAY_MS = 86_400_000;
/** Number of names that a picker offers. Typing finds the others. */
const OFFERED_MAX = 24;

const routeOf = ({ id }: Review) => path`/v1/access/review/${id}`;

/** Offers the names whose labels contain the word that is being typed. */
const pickBySearch =
  (names: string[], label = (name: string) => name): Picker =>
  (chosen, choose) => {
    const typed = names.includes(chosen.at(-1)!) ? '' : (chosen.at(-1) ?? '').toLowerCase();
    const complete = typed ? chosen.slice(0, -1) : chosen;
    const found = names.filter((name) => label(name).toLowerCase().includes(typed)).slice(0, OFFERED_MAX);
    return pickFrom([...new Set([...found, ...complete])], label)(complete, choose);
  };

/** Returns the users by the word that stands for each in a field: the name if it is one unique word, or else the ID. */
function usersByWord(users: User[] = []) {
  const uses = new Map<string, number>();
  for (const { name } of users) uses.set(name, (uses.get(name) ?? 0) + 1);
  const isWord = (user: User) => uses.get(user.name) === 1 && /^[^\s,:]+$/.test(user.name);
  return new Map(users.map((user) => [isWord(user) ? user.name : `user:${user.id}`, user]));
}

const idsOf = (text: string) => {
  const users = usersByWord(readUsers().data?.users);
  return words(text).map((word) => users.get(word)?.id ?? word.replace('user:', ''));
};

function reviewersField(all: User[], ids: string[] = []): Field {
  const users = usersByWord(all);
  const active = [...users.keys()].filter((word) => !users.get(word)!.suspendedBy);
  return {
    name: 'reviewers',
    label: 'Reviewers',
    value: ids.map((id) => [...users].find(([, user]) => user.id === id)?.[0] ?? `user:${id}`).join(', '),
    hint: 'Reviewers need no role. Nobody decides about their own access, so name at least two.',
    picker: pickBySearch(active, (word) => (users.has(word) ? userName(users.get(word)!) : word)),
    check(text) {
      const unknown = words(text).find((word) => !users.has(word) && !/^user:\d+$/.test(word));
      return unknown && `No single user has the name ${unknown}. Choose one from the list.`;
    },
  };
}

const repeatsField = (value: boolean): Field => ({
  name: 'repeats',
  label: 'Repeat every quarter',
  type: 'checkbox',
  value,
  hint: 'The next review starts 91 days after this one, with the same reviewers.',
});

function readNewFields() {
  const { data, error } = readUsers();
  const subjects = [...ROLES, ...(readGroups().data ?? []).map(({ name }) => name), ...(readTags().data ?? [])];
  const fields = (users: User[]): Field[] => [
    { name: 'name', label: 'Name', placeholder: 'Production access', isOptional: true },
    {
      name: 'subjects',
      label: 'Groups, tags and roles',
      hint: 'The review covers the members of a group, the people who can reach a tag, and the holders of a role.',
      picker: pickBySearch(subjects),
    },
    reviewersField(users),
    { name: 'durationMs', label: 'Days until it is due', type: 'number', value: '14', min: 1, max: 91 },
    repeatsField(false),
  ];
  return { data: data && fields(data.users), error };
}

export const start = (): DialogProps => ({
  title: 'Start an access review',
  readFields: readNewFields,
  async action(values) {
    const { id } = await change<Review>('POST /v1/access/review', {
      name: values.name,
      subjects: words(values.subjects),
      reviewers: idsOf(values.reviewers),
      durationMs: Number(values.durationMs) * DAY_MS,
      repeats: 'repeats' in values,
    });
    location.hash = `#/reviews/${id}`;
  },
});

const reviewerIds = (review: Review) => review.reviewers.map(({ id }) => id);

export const editReviewers = (review: Review): DialogProps => ({
  title: `Reviewers of ${review.name}`,
  content: <p>The decisions of a former reviewer stay, and the others can change them.</p>,
  submit: 'Save',
  isEdit: true,
  readFields() {
    const { data, error } = readUsers();
    return { data: data && [reviewersField(data.users, reviewerIds(review))], error };
  },
  async action(values) {
    const current = reviewerIds((await call<ReviewDetails>(`GET ${routeOf(review)}`)).review);
    const reviewers = withEdit(current, reviewerIds(review), idsOf(values.reviewers));
    await change(`PATCH ${routeOf(review)}`, { reviewers });
  },
});

export const editSchedule = (review: Review): DialogProps => ({
  title: `Schedule of ${review.name}`,
  submit: 'Save',
  isEdit: true,
  fields: [repeatsField(!!review.nextAt)],
  action: (values) => change(`PATCH ${routeOf(review)}`, { repeats: 'repeats' in values }),
});

export const cancel = (review: Review): DialogProps => ({
  title: `Delete ${review.name}`,
  content: <p>This cancels the review, and deletes its decisions and its schedule. This cannot be undone.</p>,
  async action() {
    await change(`DELETE ${routeOf(review)}`);
    location.hash = '#/reviews';
  },
});

export const finish = (review: Review): DialogProps => ({
  title: `Finish ${review.name}`,
  content: (
    <p>
      The decisions become final.
      {review.openRemovalCount > 0 &&
        ` This does not take any access away: an administrator then applies the ${count(review.openRemovalCount, 'removal')}.`}
    </p>
  ),
  action: () => change(`POST ${routeOf(review)}/finish`),
});

const Steps = ({ title, steps }: { title: string; steps: string[] }) =>
  steps.length > 0 ? <Table rows={steps} columns={{ [title]: (step) => <Message text={step} /> }} empty="" /> : null;

const describe = ({ response }: DryRun<AppliedRemovals>) => (
  <>
    <Warnings texts={response!.warnings} />
    <Steps title="Will be done" steps={response!.done} />
    <Steps title="Stays open until someone does it" steps={response!.open} />
  </>
);

/** Shows what the removals would do, and applies them if the user agrees. */
export function apply(review: Review) {
  const request = `POST ${routeOf(review)}/apply`;
  function confirm(shown: DryRun<AppliedRemovals>): Partial<DialogProps> {
    if (shown.response!.done.length === 0) return { content: [<p>Nothing would change.</p>, describe(shown)] };
    return {
      submit: 'Apply',
      isDestructive: true,
      content: [
        describe(shown),
        <Effects of={shown} />,
        <p>You can undo this for seven days, except for the revocation of temporary access.</p>,
      ],
      action: () => change(request, undefined, { shown, describe }),
    };
  }
  void openLater(`Apply the removals of ${review.name}`, dryRun<AppliedRemovals>(request).then(confirm, refusal));
}
