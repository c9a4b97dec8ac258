// Page of one service, with its hosts.

import { Ban, Check, RotateCcw, Server } from 'lucide-preact';
import { History } from '../audit/history';
import { readDomain } from '../dns/domain';
import { dialogItem } from '../form';
import { chips } from '../keys/tables';
import { can, change } from '../live';
import { Menu } from '../menu';
import { link } from '../route';
import { hasCertificates } from '../settings/machines';
import { Table } from '../table';
import { count } from '../text';
import { Code, Copyable, Empty, Facts, Loaded, Message, Page, Section, Status } from '../ui';
import { readPolicyNames } from '../users/list';
import { serviceActions } from './actions';
import { serveCommand } from './command';
import { type Host, type Service, readHosts, servicePath } from './list';

const APPROVALS: Record<string, string> = {
  'approved:manual': 'By an administrator',
  'approved:auto': 'By the policy',
  'not-approved': 'None',
};

export function Availability({ service }: { service: Service }) {
  const hosts = readHosts(service).data?.hosts;
  if (!hosts) return null;
  if (hosts.length === 0) return <Status tone="plain">No host</Status>;
  const healthy = hosts.filter((host) => !host.problem).length;
  return (
    <Status tone={healthy === hosts.length ? 'good' : healthy > 0 ? 'warn' : 'bad'}>
      {healthy} of {count(hosts.length, 'host')} healthy
    </Status>
  );
}

export function ServicePage({ service }: { service: Service }) {
  const { name, comment, addrs, ports, tags } = service;
  const domain = readDomain();
  const uses = readPolicyNames().data?.services[name] ?? [];
  const facts = {
    State: <Availability service={service} />,
    'DNS name': domain && <Copyable text={`${name.replace('svc:', '')}.${domain}`} />,
    Addresses: addrs.map((address, index) => [index > 0 && <br />, <Copyable text={address} />]),
    Ports: ports.join(', '),
    Tags: tags.length > 0 && chips(tags),
    'Policy references':
      uses.length > 0 &&
      uses.map((line, index) => [index > 0 && ', ', <a href={link('policy', { line: `${line}` })}>line {line}</a>]),
  };
  const actions = (
    <Menu label={`Actions for ${name}`} items={serviceActions(service)}>
      Actions
    </Menu>
  );
  return (
    <Page title={name} summary={comment} back={['Services', '#/services']} actions={actions}>
      <Section title="Details">
        <Facts facts={facts} />
      </Section>
      <Section title="Hosts" summary="Each client uses one healthy host, and moves to another one when it fails.">
        <Loaded from={readHosts(service)} show={({ hosts }) => <Hosts service={service} hosts={hosts} />} />
      </Section>
      <Section title="Add a host" summary="Run this on a tagged node where your application listens on port 8000.">
        <Code text={serveCommand(name, ports, hasCertificates())} />
      </Section>
      {can('logs:configuration:read') && <History target={name} />}
    </Page>
  );
}

const HOST_COLUMNS = {
  Host: (host: Host) => <a href={`#/nodes/${host.nodeId}`}>{host.name}</a>,
  Approval: (host: Host) => APPROVALS[host.approvalLevel],
  State: ({ problem }: Host) => (
    <>
      <Status tone={problem ? 'warn' : 'good'}>{problem ? 'Not receiving traffic' : 'Healthy'}</Status>
      {problem && (
        <small>
          <Message text={problem} />
        </small>
      )}
    </>
  ),
};

function Hosts({ service, hosts }: { service: Service; hosts: Host[] }) {
  function items({ nodeId, name, approvalLevel, refused: isRefused }: Host) {
    const decide = (title: string, effect: string, method: string, body?: object) => () => ({
      title,
      content: <p>{effect}</p>,
      action: () => change(`${method} ${servicePath(service.name)}/device/${nodeId}/approved`, body),
    });
    const approve = decide(`Approve ${name}`, 'Changing the tags on the node revokes this approval.', 'POST', {
      approved: true,
    });
    const refuse = decide(`Refuse ${name}`, 'Its clients move to the other hosts, if there are any.', 'POST', {
      approved: false,
    });
    const reset = decide(
      `Reset ${name}`,
      'The autoApprovers section of the policy will decide whether this host is approved.',
      'DELETE',
    );
    return [
      approvalLevel !== 'approved:manual' && dialogItem('Approve', approve, { icon: Check }),
      (approvalLevel === 'approved:manual' || isRefused) &&
        dialogItem('Let the policy decide', reset, { icon: RotateCcw }),
      !isRefused && dialogItem('Refuse', refuse, { icon: Ban, isDestructive: true }),
    ];
  }
  return (
    <Table
      rows={hosts}
      columns={HOST_COLUMNS}
      id={(host) => host.nodeId}
      actions={(host) => can('services') && <Menu label={`Actions for ${host.name}`} items={items(host)} />}
      empty={<Empty icon={Server} title="No nodes advertise this service" />}
    />
  );
}
