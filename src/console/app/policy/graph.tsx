// Picture of who can reach whom. A box is a selector of the policy, so its size does not depend on the machines.

import { type Box, Diagram } from '../diagram';
import { h } from '../dom';
import { link, parameter } from '../route';
import { count } from '../text';
import type { AccessEnd, AccessList } from '../types';
import { services } from './review';

export function Graph({ list }: { list: AccessList }) {
  const size = ({ hosts }: AccessEnd) => {
    const { nodes, networks } = list.hosts[hosts];
    const parts = [
      nodes.length && count(nodes.length, 'machine'),
      networks.length && count(networks.length, 'network'),
    ];
    return parts.filter(Boolean).join(', ');
  };
  const arrows = list.entries.map((it) => ({
    from: box(it.src, size(it.src)),
    to: box(it.dst, `${services(it)} on ${it.owners === 'same' ? 'own machines' : size(it.dst)}`),
  }));
  return <Diagram label="Sources and their destinations" arrows={arrows} hint="Choose a machine, user, tag or port." />;
}

const box = ({ selector }: AccessEnd, note: string): Box => ({
  title: selector === '*' ? 'everything (*)' : selector,
  note,
  href: link('network', { of: selector, port: parameter('port') }),
});
