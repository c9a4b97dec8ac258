// Rows of settings, each with its description, its origin and its control.

import type { ComponentChildren } from 'preact';
import { type DialogProps, openDialog } from '../form';
import { byTailnet, can, read } from '../live';
import type { ClusterStatus } from '../types';
import { Badge, Status } from '../ui';
import './rows.css';

export const Setting = (props: {
  title: string;
  about: ComponentChildren;
  origin?: string;
  children: ComponentChildren;
}) => (
  <div class="setting">
    <div>
      <strong>{props.title}</strong> {props.origin && <Origin of={props.origin} />}
      <small>{props.about}</small>
    </div>
    <div class="buttons">{props.children}</div>
  </div>
);

export const OnOff = ({ isOn }: { isOn: boolean }) => (
  <Status tone={isOn ? 'good' : 'plain'}>{isOn ? 'On' : 'Off'}</Status>
);

interface SwitchProps {
  /** Name of the setting within a sentence. */
  name: string;
  isOn: boolean;
  /** Scope that a change needs. */
  scope: string;
  /** Returns the dialog that changes the setting to this state. */
  dialog: (isOn: boolean) => Omit<DialogProps, 'title'>;
}

/** Switch that asks before it changes a setting of the whole tailnet. */
export function Switch({ name, isOn, scope, dialog }: SwitchProps) {
  if (!can(scope)) return <OnOff isOn={isOn} />;
  const submit = isOn ? 'Turn off' : 'Turn on';
  const ask = () => openDialog({ title: `${submit} ${name}`, submit, ...dialog(!isOn) });
  return (
    <>
      <span class="quiet">{isOn ? 'On' : 'Off'}</span>
      <button type="button" role="switch" aria-label={name} aria-checked={isOn} onClick={ask} />
    </>
  );
}

/** Returns the keys of the configuration file that the API has overridden, once the session knows them. */
export function readOverrides() {
  const status = can('cluster:read') ? read<ClusterStatus>('/v1/cluster/status').data : undefined;
  return status && (status.overriddenKeys ?? []);
}

/** Place from which the value for a key of the configuration file comes. */
export function Origin({ of }: { of: string }) {
  const keys = readOverrides();
  return keys ? (
    <Badge>{keys.includes(of) ? 'Overrides the configuration file' : 'From the configuration file'}</Badge>
  ) : null;
}

export const resetLabel = () => byTailnet('Use configuration file', 'Use defaults');
