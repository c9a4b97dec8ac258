// Items of an access review, and the decisions about them.

import { useMemo, useState } from 'preact/hooks';
import { usageColumn } from '../access/usage';
import { path } from '../api';
import { DialogButton, type DialogProps, openDialog } from '../form';
import { change, live } from '../live';
import { Menu } from '../menu';
import type { GetAccessReviewResponse as ReviewDetails, ReviewGrant as Grant, ReviewItem as Item } from '../openapi';
import { parameter, setParameters } from '../route';
import { Table } from '../table';
import { count, exactTime, some, words } from '../text';
import { Badge, Button, Message, Search, Status, type Tone } from '../ui';

/** Number of phrases about its access that a row shows. */
const PHRASES_MAX = 3;
const NAMES_MAX = 10;

const DECISIONS: Record<Item['decision'], [Tone, string]> = {
  undecided: ['warn', 'Undecided'],
  keep: ['good', 'Keep'],
  remove: ['bad', 'Remove'],
};

const FILTERS: Record<string, (item: Item, grant: Grant) => unknown> = {
  All: () => true,
  Undecided: (item) => item.decision === 'undecided' && !item.goneAt,
  New: (item, grant) => item.isNew || grant.added.length > 0,
  'To keep': (item) => item.decision === 'keep',
  'To remove': (item) => item.decision === 'remove',
  'Open removals': (item) => item.removal,
};

const New = () => <Badge tone="warn">New</Badge>;

export const personOf = ({ user, isNew }: Item) => [<strong>{user}</strong>, ' ', isNew && <New />];

/** Lists what a grant allows, the new part first. */
export function Phrases({ grant: { access, added }, max }: { grant: Grant; max?: number }) {
  const phrases = [...new Set([...added, ...access])].slice(0, max);
  if (phrases.length === 0) return <div>No rule gave it any access when the review started.</div>;
  return phrases.map((phrase, index) => (
    <div>
      Can {phrase} {index < added.length && <New />}
    </div>
  ));
}

function accessOf(item: Item, grant: Grant) {
  const showAll = () => openDialog({ title: `Access of ${item.user}`, content: <Phrases grant={grant} /> });
  return (
    <>
      <Phrases grant={grant} max={PHRASES_MAX} />
      {grant.access.length > PHRASES_MAX && <Button onClick={showAll}>Show all {grant.access.length}</Button>}
      <small>{item.basis}</small>
    </>
  );
}

export function decisionOf({ decision, decidedBy, decidedAt, comment, goneAt, removal }: Item) {
  const [tone, text] = decision === 'undecided' && goneAt ? (['plain', 'Not needed'] as const) : DECISIONS[decision];
  return (
    <>
      <Status tone={tone}>{text}</Status>
      {decidedAt && (
        <small>
          by {decidedBy}, {exactTime(decidedAt)}
        </small>
      )}
      {comment && <q>{comment}</q>}
      {goneAt && <small>The access was gone on {exactTime(goneAt)}.</small>}
      {removal && (
        <small>
          Open: <Message text={removal.step} />
        </small>
      )}
    </>
  );
}

const canDecide = (item: Item) => item.canDecide && !live.session?.tailnetState;

export function Items({ details }: { details: ReviewDetails }) {
  const { review, grants, items } = details;
  const [search, filter] = [parameter('q'), Object.hasOwn(FILTERS, parameter('show')) ? parameter('show') : 'All'];
  const found = useMemo(() => {
    const wanted = words(search.toLowerCase());
    const textOf = (item: Item) => `${item.user} ${grants[item.grant].subject} ${item.basis}`.toLowerCase();
    return items.filter(
      (item) => FILTERS[filter](item, grants[item.grant]) && wanted.every((word) => textOf(item).includes(word)),
    );
  }, [details, search, filter]);
  const [selected, setSelected] = useState(new Set<number>());
  // A decision never applies to an item that the filter hides.
  const decidable = found.filter(canDecide);
  const chosen = decidable.filter(({ number }) => selected.has(number));
  const select = (some: Item[]) => setSelected(new Set(some.map(({ number }) => number)));
  const nameOf = (item: Item) => `${grants[item.grant].subject} for ${item.user}`;
  const buttons = (some: Item[], about: string) => (
    <Buttons reviewId={review.id} items={some} about={about} onDone={() => some === chosen && select([])} />
  );
  function checkbox(item: Item) {
    const isOn = selected.has(item.number);
    const toggle = () => select(isOn ? chosen.filter((other) => other !== item) : [...chosen, item]);
    return <input type="checkbox" aria-label={`Select ${nameOf(item)}`} checked={isOn} onChange={toggle} />;
  }
  const actions = (item: Item) =>
    canDecide(item) ? buttons([item], nameOf(item)) : item.isOwn && <span class="quiet">Your own access</span>;
  return (
    <div class="review-items">
      <div class="toolbar">
        <Filters search={search} filter={filter} />
        {decidable.length > 0 && (
          <Button onClick={() => select(chosen.length > 0 ? [] : decidable)}>
            {chosen.length > 0 ? `Deselect ${chosen.length}` : 'Select all'}
          </Button>
        )}
        {chosen.length > 0 && buttons(chosen, count(chosen.length, 'item'))}
      </div>
      <Table
        rows={found}
        columns={{
          Person: { key: (item) => item.user, cell: (item) => [canDecide(item) && checkbox(item), personOf(item)] },
          Subject: { key: (item) => grants[item.grant].subject, cell: (item) => grants[item.grant].subject },
          Access: (item) => accessOf(item, grants[item.grant]),
          ...usageColumn(items),
          Decision: decisionOf,
        }}
        id={(item) => item.number}
        order={{ column: 'Person' }}
        actions={review.state === 'finished' || !review.isReviewer ? undefined : actions}
        empty={items.length > 0 ? 'No items match the filter.' : 'Nobody had this access when the review started.'}
      />
    </div>
  );
}

function Filters({ search, filter }: { search: string; filter: string }) {
  const filters = Object.keys(FILTERS).map((label) => ({ label, onSelect: () => setParameters({ show: label }) }));
  return (
    <>
      <Search
        label="Search"
        hint="Search by person, group, tag or role"
        value={search}
        onChange={(q) => setParameters({ q })}
      />
      <Menu label={`Show: ${filter}`} items={filters}>
        Show: {filter}
      </Menu>
    </>
  );
}

const EFFECTS: Record<Item['decision'], string> = {
  keep: 'These people keep this access',
  remove: 'These people lose this access when an administrator applies the removals',
  undecided: 'This deletes your decisions and comments about these people, so that any reviewer can decide',
};

const COMMENT = {
  name: 'comment',
  label: 'Comment',
  isOptional: true,
  hint: 'Optional. It is kept with the decision.',
};

/** Offers each decision that would change one of the items. */
function Buttons(props: { reviewId: string; items: Item[]; about: string; onDone: () => unknown }) {
  const { reviewId, items, about, onDone } = props;
  function button(label: string, decision: Item['decision']) {
    const dialog = (): DialogProps => ({
      title: `${label} ${about}`,
      content: (
        <p>
          {EFFECTS[decision]}: {some([...new Set(items.map((item) => item.user))], NAMES_MAX)}.
        </p>
      ),
      isDestructive: decision === 'remove',
      fields: decision === 'undecided' ? [] : [COMMENT],
      async action({ comment = '' }) {
        const body = { items: items.map(({ number }) => number), decision, comment };
        await change(path`POST /v1/access/review/${reviewId}/decide`, body);
        onDone();
      },
    });
    return (
      items.some((item) => item.decision !== decision) && (
        <DialogButton kind={decision === 'remove' ? 'destructive' : undefined} about={about} dialog={dialog}>
          {label}
        </DialogButton>
      )
    );
  }
  return (
    <div class="buttons">
      {button('Reset', 'undecided')}
      {button('Keep', 'keep')}
      {button('Remove', 'remove')}
    </div>
  );
}
