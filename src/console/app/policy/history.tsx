// Stored versions of the policy, and the return to one of them.

import { call } from '../api';
import { type DryRun, dryRun } from '../dry_run';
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
      Version: (version: Version) => [
        <strong>Version {version.version} </strong>,
        version === versions[0] && <Badge tone="good">Current</Badge>,
      ],
      Comment: (version: Version) => version.comment,
      Author: (version: Version) => version.author,
      Saved: (version: Version) => <Time at={version.updatedAt} />,
    };
    const actions = (version: Version) => (
      <>
        {version !== versions[0] && (
          <Button label={`Compare version ${version.version}`} onClick={() => compare(version.version, current)}>
            Compare
          </Button>
        )}{' '}
        {(version !== versions.at(-1) || version.version === 1) && (
          <Button label={`Changes in version ${version.version}`} onClick={() => showChanges(version, versions)}>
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
        id={(version) => version.version}
        empty="No policy has been saved yet."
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
    `Changes in version ${shown.version}`,
    content.then((content) => ({ content })),
  );
}

/** Shows the effect of a return to a version. */
async function compare(version: number, current: Stored) {
  const title = `Roll back to version ${version}`;
  const texts = { title, before: current.text, after: textOf(version) };
  if (!canEditPolicy()) return openReview({ ...texts, preview: previewAsReader });
  const request = 'POST /v1/policy/rollback';
  await openReview({
    ...texts,
    submit: 'Roll back',
    preview: () => dryRun(request, { body: { version } }),
    save: (_, shown) => change(request, { version }, { ifMatch: current.etag, shown }),
  });
}

/** A dry run would need the right to change the policy. */
const previewAsReader = async (policy: string) =>
  (await call<{ dryRun: DryRun }>('POST /v1/policy/preview', { body: { policy } })).dryRun;
