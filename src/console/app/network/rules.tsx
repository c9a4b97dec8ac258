// Rules behind one cell of the matrix.

import { readMachine } from '../machines/list';
import { conditionsOf, serviceName } from '../policy/access';
import type { Rule } from '../policy/summary';
import { hostNames } from '../policy/review';
import { useRedraw } from '../redraw';
import { withoutControls } from '../text';
import type { AccessEntry, AccessList } from '../types';
import { Facts } from '../ui';
import type { Cell } from './cells';

/** Number of machines up to which their owners are compared. Among more, two probably have the same one. */
const COMPARED_MAX = 200;

function machinesOf(list: AccessList, { owners, src, dst }: AccessEntry) {
  const ids = owners === 'other' ? [src, dst].flatMap(({ hosts }) => list.hosts[hosts].nodes) : [];
  return ids.length > COMPARED_MAX ? [] : ids.flatMap((id) => readMachine(id).data ?? []);
}

export function CellRules({ cell, list, rules }: { cell: Cell; list: AccessList; rules: Rule[] }) {
  useRedraw();
  const show = (entry: AccessEntry) => {
    const { line, services, isIdle, needsRequest } = entry;
    const [rule, ...others] = rules.filter((rule) => rule.line === line);
    const facts = {
      Ports: services.map(serviceName).join(', '),
      From: !isIdle && hostNames(list, entry.src),
      To: !isIdle && hostNames(list, entry.dst),
      Condition: conditionsOf(list, entry, machinesOf(list, entry)),
      Request: needsRequest && `Applies only after a request for ${entry.src.selector} is approved.`,
      Nodes: isIdle && 'None yet. The rule applies once both sides have nodes or routes.',
    };
    return (
      <div class="cell-rule">
        {line > 0 ? <a href={`#/policy?line=${line}`}>Line {line} of the policy</a> : 'Default: all access is allowed'}
        {rule && others.length === 0 && (
          <pre>{withoutControls(`${rule.comment && `// ${rule.comment}\n`}${rule.text}`)}</pre>
        )}
        <Facts facts={facts} />
      </div>
    );
  };
  return <>{cell.entries.map(show)}</>;
}
