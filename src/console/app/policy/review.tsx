// Effect of a policy before it is saved: its differences in text and in access.

import { call } from '../api';
import { Fragment, h, useMemo } from '../dom';
import { machineName } from '../machines/list';
import { some } from '../text';
import type { AccessEnd, AccessEntry, AccessList } from '../types';
import { Notice, Table } from '../ui';
import { diff } from './diff';

const CONTEXT_LINES = 2;
const NAMES_MAX = 6;
const OWNERS = { any: '', same: 'only machines of the same user', other: 'except machines of the same user' };

export interface Preview {
  gained: AccessList;
  lost: AccessList;
  warnings: string[];
}

export const preview = (policy: string) => call<Preview>('POST /v1/policy/preview', { body: { policy } });

export const Review = (props: { before: string; after: string; preview: Preview }) => (
  <>
    <h3>Text</h3>
    <Diff before={props.before} after={props.after} />
    {props.preview.warnings.length > 0 && <Notice tone="warn">{props.preview.warnings.join('\n')}</Notice>}
    <h3>Who gains access</h3>
    <AccessTable list={props.preview.gained} empty="No machine gains access." />
    <h3>Who loses access</h3>
    <AccessTable list={props.preview.lost} empty="No machine loses access." />
  </>
);

export function Diff({ before, after }: { before: string; after: string }) {
  const old = useMemo(() => before.split('\n'), [before]);
  const changes = useMemo(() => diff(old, after.split('\n')), [old, after]);
  if (changes.length === 0) return <p class="quiet">The texts are equal.</p>;
  const marked = (lines: string[], sign: string) => lines.map((line) => `${sign} ${line}\n`).join('');
  return (
    <pre class="diff">
      {changes.map(({ start, end, lines }, index) => (
        <div>
          <span class="quiet">{`line ${start + 1}\n`}</span>
          {marked(old.slice(Math.max(start - CONTEXT_LINES, changes[index - 1]?.end ?? 0), start), ' ')}
          <del>{marked(old.slice(start, end), '-')}</del>
          <ins>{marked(lines, '+')}</ins>
        </div>
      ))}
    </pre>
  );
}

export function AccessTable({ list, empty }: { list: AccessList; empty: string }) {
  const end = ({ selector, hosts }: AccessEnd) => {
    const { nodes, networks } = list.hosts[hosts];
    const names = nodes.map((id, index) => (index < NAMES_MAX ? machineName(id) : id));
    return (
      <>
        {selector}
        <small>{[some(names, NAMES_MAX), some(networks, NAMES_MAX)].filter(Boolean).join('; ')}</small>
      </>
    );
  };
  const columns = {
    From: (it: AccessEntry) => end(it.src),
    To: (it: AccessEntry) => [end(it.dst), it.owners !== 'any' && <small>{OWNERS[it.owners]}</small>],
    Ports: (it: AccessEntry) => services(it),
    Rule: (it: AccessEntry) => (it.line ? `line ${it.line}` : 'default'),
  };
  return (
    <>
      {!list.complete && <Notice tone="warn">The policy is too large to evaluate. This list is not reliable.</Notice>}
      {(list.complete || list.entries.length > 0) && <Table rows={list.entries} columns={columns} empty={empty} />}
    </>
  );
}

export const services = (entry: AccessEntry) => entry.services.map((it) => (it === '*' ? 'all' : it)).join(', ');
