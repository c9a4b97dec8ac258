// Stored versions of the policy, and the return to one of them.

import { call } from '../api';
import { openLater } from '../form';
import { canEditPolicy, change, read } from '../live';
import type { GetPolicyVersionResponse, ListPolicyVersionsResponse, PolicyVersion as Version } from '../openapi';
import { Table } from '../table';
import { Badge, Button, Loaded, Time } from '../ui';
import { NO_POLICY, type Stored } from './draft';
import { Diff } from './editor';
import { withLineFeeds } from './hujson';
import { failure, openReview } from './review';

export function History({ current }: { current: Stored }) {
  const show = ({ versions }: ListPolicyVersionsResponse) => {
    const columns = {
      Version: (it: Version) => [
        <strong>Version {it.version} </strong>,
        it === versions[0] && <Badge tone="good">In force</Badge>,
      ],
      Comment: (it: Version) => it.comment,
      Author: (it: Version) => it.author,
      Saved: (it: Version) => <Time at={it.updatedAt} />,
    };
    const actions = (it: Version) => (
      <>
        {it !== versions[0] && (
          <Button label={`Compare version ${it.version}`} onClick={() => compare(it.version, current)}>
            Compare
          </Button>
        )}{' '}
        {(it !== versions.at(-1) || it.version === 1) && (
          <Button label={`Changes of version ${it.version}`} onClick={() => showChanges(it, versions)}>
            Changes
          </Button>
        )}
      </>
    );
    return (
      <Table
        rows={versions}
        columns={columns}
        actions={actions}
        id={(it) => it.version}
        empty="No policy was saved yet."
      />
    );
  };
  return <Loaded from={read<ListPolicyVersionsResponse>('/v1/policy/history')} show={show} />;
}

const textOf = async (version: number) =>
  withLineFeeds((await call<GetPolicyVersionResponse>(`GET /v1/policy/history/${version}`)).policy);

/** Shows the difference of a version from the one before it. */
async function showChanges(shown: Version, versions: Version[]) {
  const previous = versions[versions.indexOf(shown) + 1];
  const content = Promise.all([previous ? textOf(previous.version) : NO_POLICY.text, textOf(shown.version)]).then(
    ([before, after]) => <Diff before={before} after={after} />,
    failure,
  );
  await openLater(
    `Changes of version ${shown.version}`,
    content.then((content) => ({ content })),
  );
}

/** Shows the effect of a return to a version. */
async function compare(version: number, current: Stored) {
  const title = `Return to version ${version}`;
  const rollBack = () => change('POST /v1/policy/rollback', { version }, { ifMatch: current.etag });
  const action = canEditPolicy() ? rollBack : undefined;
  await openReview({ title, before: current.text, after: textOf(version), submit: 'Roll back', action });
}
