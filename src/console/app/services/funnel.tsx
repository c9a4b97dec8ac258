// What the policy allows for Funnel. The API does not tell which machines have turned it on.

import { chips } from '../keys/tables';
import { readMachines } from '../machines/list';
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
