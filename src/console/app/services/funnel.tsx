// What the policy allows for Funnel, and the machines that are public.

import { chips } from '../keys/tables';
import { can, isLimited, read } from '../live';
import { diagnose } from '../machines/diagnosis';
import { machineName, readFound } from '../machines/list';
import type { GetFunnelResponse, ListPolicyNamesResponse } from '../openapi';
import { Setting } from '../settings/rows';
import type { Machine } from '../types';
import { Loaded, Message, Notice, Section, Status } from '../ui';
import { readPolicyNames } from '../users/list';

export function Funnel() {
  function show({ funnel: allowed, funnelIngresses: tags }: ListPolicyNamesResponse) {
    const ingresses = tags.length > 0 ? (readFound({ q: `managedby:${tags}` }).data ?? []) : [];
    const none = <span class="quiet">None</span>;
    return (
      <div class="card">
        {can('devices:core:read') && <Published />}
        <Setting
          title="Allowed to use Funnel"
          about="Nodes with the funnel attribute in the nodeAttrs section of the policy."
        >
          {allowed.length > 0 ? chips(allowed) : none}
        </Setting>
        <Setting
          title="Ingresses"
          about="Nodes with the funnel-ingress attribute. They accept connections from the internet."
        >
          {tags.length > 0 ? chips(tags) : none}
          {ingresses.map((machine) => (
            <Ingress key={machine.id} machine={machine} />
          ))}
        </Setting>
      </div>
    );
  }
  return (
    <Section title="Funnel" summary="Publish a port on the internet, even from a node with no public address.">
      {can('devices:core:read') && <FunnelProblems />}
      <Loaded from={readPolicyNames()} show={show} />
    </Section>
  );
}

function Ingress({ machine }: { machine: Machine }) {
  const obstacle = diagnose(machine).find((check) => check.tone === 'bad');
  const state = obstacle?.state.toLowerCase() ?? (machine.online ? 'connected' : 'offline');
  return (
    <Status tone={machine.online && !obstacle ? 'good' : 'bad'}>
      <a href={`#/nodes/${machine.id}`}>{machine.givenName}</a> {state}
    </Status>
  );
}

const readFunnel = () => read<GetFunnelResponse>('/v1/funnel');

const link = (id: string) => (
  <a key={id} href={`#/nodes/${id}`}>
    {machineName(id)}
  </a>
);

function Published() {
  function show({ nodeIds, problems }: GetFunnelResponse) {
    const working = nodeIds.filter((id) => !problems.some((problem) => problem.nodeId === id));
    return working.length === 0 ? <span class="quiet">None</span> : working.map(link);
  }
  return (
    <Setting title="Using Funnel" about="Nodes that anyone on the internet can reach through an ingress.">
      <Loaded from={readFunnel()} show={show} />
    </Setting>
  );
}

/** Reasons why machines with Funnel on are not reachable: those of one machine, or of all. */
export function FunnelProblems({ of }: { of?: string }) {
  if (isLimited() || !can('devices:core:read')) return null;
  const problems = (readFunnel().data?.problems ?? []).filter((problem) => !of || problem.nodeId === of);
  const notice = (message: string) => {
    const ids = problems.filter((problem) => problem.message === message).map((problem) => problem.nodeId);
    return (
      <Notice key={message} tone="warn">
        <strong>Funnel does not work{!of && [' for ', ids.map((id, index) => [index > 0 && ', ', link(id)])]}.</strong>
        {'\n'}
        <Message text={message} />
      </Notice>
    );
  };
  return <>{[...new Set(problems.map((problem) => problem.message))].map(notice)}</>;
}
