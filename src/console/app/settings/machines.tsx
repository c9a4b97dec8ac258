// Settings that apply to all machines.

import { DialogButton, type DialogProps, type Field } from '../form';
import { can, change, read } from '../live';
import type { ListSettingsResponse, SettingJson } from '../openapi';
import type { GetSettingsResponse as Settings } from '../openapi_v2';
import { previewed } from '../preview';
import { exactDuration, parseDuration } from '../text';
import { Loaded, Section } from '../ui';
import { Setting, Switch, resetLabel } from './rows';

const SETTINGS = '/v2/tailnet/-/settings';
/** Has exact durations, and resets single settings. */
export const BY_KEY = '/v1/settings';
const EXPIRY = 'node.expiry';
const AUTO_UPDATE = 'auto_update.enabled';

export const readSettings = () => read<Settings>(SETTINGS);

/** Returns false also if the session may not know it. */
export const hasCertificates = () => can('feature_settings:read') && !!readSettings().data?.httpsEnabled;

/** Returns the dialog of a switch, with the effects of turning it on and off. */
const toggle = (name: keyof Settings, on: string, off: string) => (isOn: boolean) => ({
  content: <p>{isOn ? on : off}</p>,
  action: () => change(`PATCH ${SETTINGS}`, { [name]: isOn }),
});

export function MachineSettings() {
  function show({ settings }: ListSettingsResponse) {
    const find = (key: string) => settings.find((setting) => setting.key === key)!;
    return (
      <div class="card">
        <DeviceApproval isOn={find('device_approval').value === 'true'} />
        <KeyLifetime setting={find(EXPIRY)} />
        <AutoUpdates setting={find(AUTO_UPDATE)} />
        <MemberPage isOn={find('member_page').value === 'true'} />
      </div>
    );
  }
  return (
    <Section title="Nodes">
      <Loaded from={read<ListSettingsResponse>(BY_KEY)} show={show} />
    </Section>
  );
}

/** Button that discards the value that was set here or through the API. An operator's limit is not such a value. */
export function Reset(props: { name: string; setting: SettingJson; scope?: string }) {
  const { name, setting, scope = 'feature_settings' } = props;
  const { key, source, value, limit } = setting;
  const dialog = () => ({
    title: `Reset ${name}`,
    content: <p>The other settings keep their values.</p>,
    ...previewed(() => [`PATCH ${BY_KEY}`, { [key]: null }]),
  });
  return can(scope) && source === 'api' && value !== limit ? (
    <DialogButton about={`for ${name}`} dialog={dialog}>
      {resetLabel()}
    </DialogButton>
  ) : null;
}

export const DeviceApproval = ({ isOn }: { isOn: boolean }) => (
  <Setting title="Device approval" about="A new node has no access until an administrator approves it.">
    <Switch
      name="device approval"
      isOn={isOn}
      scope="feature_settings"
      dialog={toggle(
        'devicesApprovalOn',
        'New nodes wait for approval unless their pre-auth key is preapproved. Existing nodes keep their access.',
        'New nodes get access as soon as they have logged in.',
      )}
    />
  </Setting>
);

function editLifetime(value: string): DialogProps {
  const field: Field = {
    name: EXPIRY,
    label: 'Lifetime',
    value,
    hint: 'For example, 12h or 90d; 0 for keys that never expire. The change applies the next time each node logs in.',
    check: (text) => text !== '0' && parseDuration(text) === 0 && 'Enter a duration such as 12h or 90d, or 0.',
  };
  return {
    title: 'Key lifetime',
    submit: 'Save',
    isEdit: true,
    fields: [field],
    action: (values) => change(`PATCH ${BY_KEY}`, values),
  };
}

const KeyLifetime = ({ setting }: { setting: SettingJson }) => (
  <Setting title="Key lifetime" about="How long a user's node stays logged in." origin={EXPIRY}>
    {setting.value === '0' ? 'No expiry' : exactDuration(parseDuration(setting.value))}
    <Reset name="key lifetime" setting={setting} />
    {can('feature_settings') && (
      <DialogButton about="key lifetime" dialog={() => editLifetime(setting.value)}>
        Edit
      </DialogButton>
    )}
  </Setting>
);

const ONLY_DEFAULT = 'This changes the default. A client that already has its own setting keeps it.';

const AutoUpdates = ({ setting }: { setting: SettingJson }) => (
  <Setting
    title="Automatic updates"
    about="Clients install new versions of Tailscale, unless they have their own setting."
    origin={AUTO_UPDATE}
  >
    <Reset name="automatic updates" setting={setting} />
    <Switch
      name="automatic updates"
      isOn={setting.value === 'true'}
      scope="feature_settings"
      dialog={toggle('devicesAutoUpdatesOn', ONLY_DEFAULT, ONLY_DEFAULT)}
    />
  </Setting>
);

const MemberPage = ({ isOn }: { isOn: boolean }) => (
  <Setting title="Member page" about="Members can sign in to the console to manage their own nodes and request access.">
    <Switch
      name="the member page"
      isOn={isOn}
      scope="feature_settings"
      dialog={toggle(
        'memberPageOn',
        'Every user of the identity provider can sign in, and sees only their own nodes and what those nodes can reach.',
        'Users without a role can no longer sign in, request access or approve it. They keep any access they already have.',
      )}
    />
  </Setting>
);
