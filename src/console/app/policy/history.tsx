// Stored versions of the policy, and the return to one of them.

import { asError, call } from '../api';
import { h } from '../dom';
import { openDialog } from '../form';
import { can, change, read } from '../live';
import { Badge, Button, Loaded, Notice, Section, Table, Time } from '../ui';
import { Diff, Review, preview } from './review';

interface Version {
  version: number;
  author: string;
  updatedAt: string;
}

/** Text of a version, with its ETag. */
export interface Stored {
  text: string;
  etag: string;
}

export function History({ current }: { current: Stored }) {
  const show = ({ versions }: { versions: Version[] }) => {
    const columns = {
      Version: (it: Version) => it.version,
      Author: (it: Version) => it.author,
      Saved: (it: Version) => <Time at={it.updatedAt} />,
      Actions: (it: Version) =>
        it === versions[0] ? (
          <Badge tone="good">In force</Badge>
        ) : (
          <Button label={`Compare version ${it.version}`} onClick={() => compare(it.version, current)}>
            Compare
          </Button>
        ),
    };
    return <Table rows={versions} columns={columns} id={(it) => it.version} empty="No policy was saved yet." />;
  };
  return (
    <Section title="History">
      <Loaded from={read<{ versions: Version[] }>('/v1/policy/history')} show={show} />
    </Section>
  );
}

async function compare(version: number, current: Stored) {
  const title = `Return to version ${version}`;
  let policy;
  try {
    ({ policy } = await call<{ policy: string }>(`GET /v1/policy/history/${version}`));
    const content = <Review before={current.text} after={policy} preview={await preview(policy)} />;
    const action = () => change('POST /v1/policy/rollback', { version }, { ifMatch: current.etag });
    openDialog({ title, content, submit: 'Roll back', action: can('policy_file') ? action : undefined });
  } catch (error) {
    const difference = policy && <Diff before={current.text} after={policy} />;
    openDialog({ title, content: [<Notice tone="bad">{asError(error).message}</Notice>, difference] });
  }
}
