// Who can reach whom under the policy in force. Rows and columns are selectors, so machines do not add to their number.

import { Waypoints } from 'lucide-preact';
import { useMemo } from 'preact/hooks';
import { AccessOverTime } from '../access/history';
import { openDialog } from '../form';
import { can, read } from '../live';
import { type Cell, type Grid, arrange } from '../network/cells';
import { Legend, List, Matrix } from '../network/matrix';
import { CellRules } from '../network/rules';
import { NO_POLICY, type Stored, readPolicy } from '../policy/draft';
import { summarize } from '../policy/summary';
import { Incomplete } from '../policy/review';
import { parameter, setParameters } from '../route';
import { useSettled } from '../settled';
import type { AccessList } from '../types';
import { Button, Empty, Loaded, Notice, Page, Search } from '../ui';
import './network.css';

/** Number of cells beyond which a matrix is slow and cannot be read. */
const CELLS_MAX = 10_000;

export function Network() {
  const filters = { of: parameter('of').trim(), port: parameter('port').trim() };
  const query = useSettled(`${new URLSearchParams({ ...filters, idle: 'true' })}`);
  const access = read<AccessList>(`/v1/policy/access?${query}`);
  const policy = readPolicy();
  const grid = useMemo(() => arrange(access.data ?? { entries: [], hosts: [] }), [access.data]);
  const fits = grid.sources.length * grid.destinations.length <= CELLS_MAX;
  const isMatrix = fits && parameter('view') !== 'list';
  const show = (list: AccessList) => (
    <>
      {!list.complete && <Incomplete />}
      {grid.sources.length === 0 && <NoAccess isFiltered={!!(filters.of || filters.port)} />}
      {grid.sources.length > 0 && <Access list={list} grid={grid} policy={policy.data} isMatrix={isMatrix} />}
    </>
  );
  return (
    <Page title="Network" summary="Who can reach whom, and on which ports. Choose an entry to see its rules.">
      <div class="network">
        {policy.data === NO_POLICY && (
          <Notice tone="plain">
            No policy is set, so all nodes can reach each other. <a href="#/policy">Write a policy</a> to limit that.
          </Notice>
        )}
        <Filters isMatrix={isMatrix} fits={fits} />
        <Loaded from={access} show={show} />
      </div>
      {/^tag:\S+$/.test(filters.of) ? (
        <AccessOverTime
          summary={`Who could reach ${filters.of}, on any port, at any time in a period.`}
          query={{ destination: filters.of }}
        />
      ) : (
        can('logs:configuration:read') && (
          <p class="quiet">To see who could reach a tag in the past, filter by the tag.</p>
        )
      )}
    </Page>
  );
}

function Access({
  list,
  grid,
  policy,
  isMatrix,
}: {
  list: AccessList;
  grid: Grid;
  policy?: Stored;
  isMatrix: boolean;
}) {
  const onOpen = (cell: Cell) =>
    openDialog({
      title: `${cell.src} to ${cell.dst}`,
      content: <CellRules cell={cell} list={list} rules={summarize(policy?.text ?? '{}').rules} />,
      isWide: true,
    });
  return (
    <>
      {isMatrix && <Matrix grid={grid} onOpen={onOpen} />}
      <List grid={grid} onOpen={onOpen} />
      <Legend grid={grid} />
    </>
  );
}

const Filters = ({ isMatrix, fits }: { isMatrix: boolean; fits: boolean }) => (
  <div class="toolbar">
    <Search label="Node, user, group or tag" value={parameter('of')} onChange={(of) => setParameters({ of })} />
    <Search label="Port" value={parameter('port')} onChange={(port) => setParameters({ port })} />
    {fits && (
      <Button onClick={() => setParameters({ view: isMatrix ? 'list' : '' })}>
        Show as {isMatrix ? 'list' : 'matrix'}
      </Button>
    )}
  </div>
);

const NoAccess = ({ isFiltered }: { isFiltered: boolean }) =>
  isFiltered ? (
    <Empty icon={Waypoints} title="No rules match the filters" action={<a href="#/network">Clear the filters</a>} />
  ) : (
    <Empty icon={Waypoints} title="The policy has no rules" action={<a href="#/policy">Open the policy</a>}>
      No node can reach another one.
    </Empty>
  );
