// Requests for access, and the decisions about them.

import type { ComponentChildren } from 'preact';
import { path } from '../api';
import { DialogButton } from '../form';
import { can, change, live, read } from '../live';
import type { AccessRequest as Request, ListAccessRequestsResponse } from '../openapi';
import { useRedraw } from '../redraw';
import { Table } from '../table';
import { shortDuration } from '../text';
import { Chip, Facts, Loaded, Notice, Status, Time, type Tone } from '../ui';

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
  Time: (request: Request) => shortDuration(request.durationMs),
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
  const button = (label: string, verb: string, content: ComponentChildren) => {
    const isDestructive = verb !== 'approve';
    const action = () => change(path`POST /v1/access/request/${id}/${verb}`);
    return (
      <DialogButton
        kind={isDestructive ? 'destructive' : undefined}
        about={`${group} for ${user}`}
        dialog={() => ({ title: `${label} ${group} for ${user}`, content, isDestructive, action })}
      >
        {label}
      </DialogButton>
    );
  };
  const details = <Details id={id} />;
  if (needsDecision(request)) return [button('Approve', 'approve', details), ' ', button('Deny', 'deny', null)];
  if (state === 'waiting') return isOwn && button('Withdraw', 'end', null);
  return state === 'active' && (isOwn || canDecide) && button('Revoke', 'end', details);
}

function Details({ id }: { id: string }) {
  useRedraw();
  const show = ({ reason, durationMs, warnings = [] }: Request) => (
    <>
      <Facts facts={{ Reason: reason, Time: `${shortDuration(durationMs)} from the approval` }} />
      {warnings.map((text) => (
        <Notice tone="warn">{text}.</Notice>
      ))}
    </>
  );
  return <Loaded from={read<Request>(path`/v1/access/request/${id}`)} show={show} />;
}
