// Access on request: the requests that wait, the groups, and the access of the last day.

import { Plus } from 'lucide-preact';
import { RequestableGroups, declare } from '../access/groups';
import { Requests, needsDecision, readRequests } from '../access/requests';
import { DialogButton } from '../form';
import { can, read } from '../live';
import type { ListAccessRequestsResponse, ListRequestableGroupsResponse } from '../openapi';
import { Loaded, Page, Section } from '../ui';
import { readPolicyNames } from '../users/list';

export function Access() {
  const [groups, requests] = [read<ListRequestableGroupsResponse>('/v1/access/group'), readRequests()];
  const waiting = requests.data?.requests.filter(needsDecision) ?? [];
  const names = (readPolicyNames().data?.groups ?? []).filter(
    (name) => !groups.data?.groups.some((group) => group.name === name),
  );
  const create = can('policy_file') && (
    <DialogButton icon={Plus} dialog={() => declare(names)}>
      Make a group requestable
    </DialogButton>
  );
  const others = (all: ListAccessRequestsResponse) => (
    <Requests requests={all.requests.filter((request) => !needsDecision(request))} empty="No requests." />
  );
  return (
    <Page title="Requests" summary="Temporary access, approved by another person." actions={create}>
      {waiting.length > 0 && (
        <Section title="Waiting for your decision">
          <Requests requests={waiting} empty="" />
        </Section>
      )}
      <Section title="Groups" summary="The policy defines what each group can reach.">
        <Loaded from={groups} show={({ groups }) => <RequestableGroups groups={groups} />} />
      </Section>
      <Section title="Open and recent requests" summary="Requests stay in this list for a day after they end.">
        <Loaded from={requests} show={others} />
      </Section>
    </Page>
  );
}
