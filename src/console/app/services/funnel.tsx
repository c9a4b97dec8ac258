// What the policy allows for Funnel, and the machines that are public.

import { chips } from '../keys/tables';
import { can, read } from '../live';
import { machineName, readMachines } from '../machines/list';
import type { GetFunnelResponse } from '../openapi';
import { Setting } from '../settings/rows';
import { Loaded, Section, Status } from '../ui';
import { type Entry, inSection, propertyOf } from '../users/groups';
import { readEntries } from '../users/list';

const targetsOf = (entries: Entry[], attribute: string) => [
  ...new Set(
    inSection(entries, 'nodeAttrs')
      .filter((it) => propertyOf(it, 'attr').includes(attribute))
      .flatMap((it) => propertyOf(it, 'target')),
  ),
];

export function Funnel() {
  function show(entries: Entry[]) {
    const [allowed, tags] = [targetsOf(entries, 'funnel'), targetsOf(entries, 'funnel-ingress')];
    const machines = tags.length > 0 ? (readMachines().data ?? []) : [];
    const ingresses = machines.filter((machine) => machine.tags.some((it) => tags.includes(it)));
    const none = <span class="quiet">None</span>;
    return (
      <div class="card">
        {can('devices:core:read') && <Published />}
        <Setting title="May turn Funnel on" about="Targets of the attribute funnel in nodeAttrs of the policy.">
          {allowed.length > 0 ? chips(allowed) : none}
        </Setting>
        <Setting
          title="Ingresses"
          about="Machines with the attribute funnel-ingress, at which connections from the internet arrive."
        >
          {tags.length > 0 ? chips(tags) : none}
          {ingresses.map(({ id, givenName, online }) => (
            <Status key={id} tone={online ? 'good' : 'bad'}>
              <a href={`#/machines/${id}`}>{givenName}</a> {online ? 'connected' : 'offline'}
            </Status>
          ))}
        </Setting>
      </div>
    );
  }
  return (
    <Section title="Funnel" summary="A machine publishes one of its ports on the internet, without a public address.">
      <Loaded from={readEntries()} show={show} />
    </Section>
  );
}

function Published() {
  const show = ({ nodeIds }: GetFunnelResponse) =>
    nodeIds.length === 0 ? (
      <span class="quiet">None</span>
    ) : (
      nodeIds.map((id) => (
        <a key={id} href={`#/machines/${id}`}>
          {machineName(id)}
        </a>
      ))
    );
  return (
    <Setting title="Funnel is on" about="Machines that anyone on the internet can reach through an ingress.">
      <Loaded from={read<GetFunnelResponse>('/v1/funnel')} show={show} />
    </Setting>
  );
}
