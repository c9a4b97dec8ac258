// Page of one machine. It begins with the reasons for which the machine cannot connect.

import './details.css';
import { Radio, SearchX } from 'lucide-preact';
import { useState } from 'preact/hooks';
import { AccessOverTime } from '../access/history';
import { AccessReport } from '../access/report';
import { asError, call, path } from '../api';
import { Connections } from '../archive/connections';
import { History } from '../audit/history';
import { DnsOfMachine } from '../dns/profiles';
import { DialogButton } from '../form';
import { can, isLimited } from '../live';
import { Menu } from '../menu';
import type { PingNodeResponse } from '../openapi';
import { FunnelProblems } from '../services/funnel';
import type { Machine } from '../types';
import { Button, Empty, Loaded, Message, Notice, Page, Status, type Tone } from '../ui';
import { actionItems, approve } from './actions';
import { type Check, diagnose } from './diagnosis';
import { Connectivity, General, Identity, OwnRoutes } from './facts';
import { isConnected } from './filter';
import { Labels, LastSeen } from './labels';
import { readMachine } from './list';
import { Posture } from './posture';
import { Reach } from './reach';
import { linkItems } from './table';

const BACK: [string, string] = ['Nodes', '#/nodes'];

export function Details({ id }: { id: string }) {
  const { data: machine, error } = readMachine(id);
  if (machine) return <Found machine={machine} />;
  const missing = () => <Empty icon={SearchX} title="This node does not exist or was removed." />;
  return (
    <Page title="Node" back={BACK}>
      <Loaded from={{ data: machine === null, error }} show={missing} />
    </Page>
  );
}

function Found({ machine }: { machine: Machine }) {
  const [pong, setPong] = useState<[Tone, string] | undefined>(undefined);
  async function ping() {
    setPong(['plain', 'Waiting for a response…']);
    try {
      const { latencyMs } = await call<PingNodeResponse>(path`POST /v1/node/${machine.id}/debug/ping`);
      setPong(['good', `The client answered the control server in ${latencyMs} ms.`]);
    } catch (error) {
      setPong(['bad', asError(error).message]);
    }
  }
  const summary = (
    <span class="machine-summary">
      <LastSeen machine={machine} />
      <Labels machine={machine} />
    </span>
  );
  const actions = (
    <>
      {machine.online && machine.device && (
        <Button icon={Radio} onClick={ping}>
          Ping
        </Button>
      )}
      <Menu label={`Actions for ${machine.givenName}`} items={[...linkItems(machine), ...actionItems([machine])]}>
        Actions
      </Menu>
    </>
  );
  return (
    <Page title={machine.givenName} back={BACK} summary={summary} actions={actions}>
      {can('devices:core:read') && <FunnelProblems of={machine.id} />}
      <Diagnosis machine={machine} />
      {pong && <Notice tone={pong[0]}>{pong[1]}</Notice>}
      <div class="columns machine-columns">
        <div>
          <General machine={machine} />
          <OwnRoutes machine={machine} />
          <Identity machine={machine} />
          {can('dns:read') && can('devices:core:read') && !isLimited() && <DnsOfMachine id={machine.id} />}
        </div>
        <div>
          {can('policy_file:read') && <Reach machine={machine} />}
          {machine.device && <Connectivity device={machine.device} />}
          {can('devices:posture_attributes:read') && <Posture machine={machine} />}
        </div>
      </div>
      <AccessReport title="Who has access" query={{ destination: `id:${machine.id}` }} />
      <AccessOverTime
        summary="Who could reach this node at any time in a period."
        query={{ destination: `id:${machine.id}` }}
      />
      <Connections of={{ node: machine.id }} />
      <History target={`node ${machine.id}`} />
    </Page>
  );
}

function Diagnosis({ machine }: { machine: Machine }) {
  const checks = diagnose(machine);
  const obstacle = checks.find((check) => check.tone === 'bad');
  const notice = (check: Check) =>
    check.problem && (
      <Notice key={check.name} tone={check.tone} actions={<Remedy machine={machine} check={check} />}>
        <strong>
          {check === obstacle && 'This node cannot connect. '}
          {check.problem[0]}
        </strong>
        {'\n'}
        <Message text={check.problem[1]} />
      </Notice>
    );
  return (
    <>
      {isConnected(machine) && (
        <Notice tone="good">
          <strong>This node is connected.</strong> The policy decides what it can reach.
        </Notice>
      )}
      {checks.map(notice)}
      <ul class="card checks">
        {checks.map(({ name, tone, state }) => (
          <li key={name}>
            <small>{name}</small>
            <Status tone={tone}>{state}</Status>
          </li>
        ))}
      </ul>
    </>
  );
}

function Remedy({ machine, check }: { machine: Machine; check: Check }) {
  if (check.name === 'Approval' && can('devices:core') && !isLimited())
    return <DialogButton dialog={() => approve([machine])}>Approve</DialogButton>;
  if (check.name === 'Owner' && can('users:read')) return <a href={`#/users/${machine.user!.id}`}>View user</a>;
  return null;
}
