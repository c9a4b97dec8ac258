// Requests for access, and the decisions about them.

import { path } from '../api';
import { DialogButton, type DialogProps, type Values } from '../form';
import { can, change, live, read } from '../live';
import type { AccessRequest as Request, ListAccessRequestsResponse } from '../openapi';
import { durationIn } from '../pickers';
import { useRedraw } from '../redraw';
import { Table } from '../table';
import { shortDuration } from '../text';
import { Chip, Facts, Loaded, Notice, Status, Time, type Tone } from '../ui';
import { blameTime } from './groups';

const STATES: Record<Request['state'], [Tone, string]> = {
  waiting: ['warn', 'Waiting'],
  active: ['good', 'Active'],
  denied: ['bad', 'Denied'],
  ended: ['plain', 'Ended'],
};

export const readRequests = () => read<ListAccessRequestsResponse>('/v1/access/request');

export const needsDecision = (request: Request) => request.state === 'waiting' && request.canDecide;

/** Returns the number of requests that the session can approve. */
export function decisionCount() {
  const requests = (live.session?.isPerson || can('policy_file')) && readRequests().data?.requests;
  return requests ? requests.filter(needsDecision).length : 0;
}

const COLUMNS = {
  User: (request: Request) => <strong>{request.user}</strong>,
  Group: (request: Request) => <Chip text={request.group} />,
  Duration: (request: Request) => shortDuration(request.durationMs),
  Reason: (request: Request) => request.reason,
  Requested: (request: Request) => <Time at={request.createdAt} />,
  State: ({ state, until, decidedBy, endedBy }: Request) => [
    <Status tone={STATES[state][0]}>{STATES[state][1]}</Status>,
    state === 'active' && (
      <small>
        ends <Time at={until!} />
      </small>
    ),
    decidedBy && <small>decided by {decidedBy}</small>,
    endedBy && <small>ended by {endedBy}</small>,
  ],
};

export const Requests = ({ requests, empty }: { requests: Request[]; empty: string }) => (
  <Table rows={requests} columns={COLUMNS} id={(request) => request.id} actions={actions} empty={empty} />
);

function actions(request: Request) {
  const { id, user, group, state, isOwn, canDecide } = request;
  const button = (label: string, dialog: Omit<DialogProps, 'title'>) => (
    <DialogButton
      kind={dialog.isDestructive ? 'destructive' : undefined}
      about={`${group} for ${user}`}
      dialog={() => ({ title: `${label} ${group} for ${user}`, ...dialog })}
    >
      {label}
    </DialogButton>
  );
  const send = (verb: string) => change(path`POST /v1/access/request/${id}/${verb}`);
  const sendTime = (verb: string, values: Values) =>
    change(path`POST /v1/access/request/${id}/${verb}`, { durationMs: durationIn(values, 'time') }).catch(blameTime);
  const content = <Details id={id} />;
  const requested = shortDuration(request.durationMs);
  const approve = {
    content,
    fields: [{ name: 'time', label: 'Approve for', value: requested, hint: 'You can shorten the requested time.' }],
    action: (values: Values) => (values.time === requested ? send('approve') : sendTime('approve-for', values)),
  };
  const shorten = {
    content,
    fields: [{ name: 'time', label: 'Remaining time', hint: 'Counted from now. For example, 15m.' }],
    action: (values: Values) => sendTime('shorten', values),
  };
  const deny = { isDestructive: true, action: () => send('deny') };
  const end = { isDestructive: true, action: () => send('end') };
  if (needsDecision(request)) return [button('Approve', approve), ' ', button('Deny', deny)];
  if (state === 'waiting') return isOwn && button('Withdraw', end);
  if (state !== 'active' || !(isOwn || canDecide)) return false;
  return [button('Shorten', shorten), ' ', button('Revoke', { ...end, content })];
}

function Details({ id }: { id: string }) {
  useRedraw();
  const show = ({ reason, durationMs, opens, warnings = [] }: Request) => (
    <>
      <Facts facts={{ Reason: reason, Duration: `${shortDuration(durationMs)}, starting at approval` }} />
      {opens && <Facts facts={{ 'Gives access to': opens.map((line) => <div>{line}</div>) }} />}
      {warnings.map((text) => (
        <Notice tone="warn">{text}.</Notice>
      ))}
    </>
  );
  return <Loaded from={read<Request>(path`/v1/access/request/${id}`)} show={show} />;
}
