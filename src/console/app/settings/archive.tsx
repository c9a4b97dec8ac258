// Settings of connection logs, and of the archive that also has the recorded sessions.

import { readArchive } from '../archive/connections';
import { DialogButton, type DialogProps, type Field } from '../form';
import { Warnings } from '../keys/lineage';
import { can, change, read } from '../live';
import type { ListSettingsResponse, SettingJson } from '../openapi';
import { exactDuration, parseDuration, size } from '../text';
import { Loaded, Section } from '../ui';
import { BY_KEY, Reset } from './machines';
import { Setting, Switch } from './rows';

const SCOPE = 'all';
const RETENTION = 'archive.max_age';
const DAY_MS = 86_400_000;

const SWITCHES = [
  {
    key: 'connection_logs.enabled',
    title: 'Connection logs',
    about: 'Agents on servers and routers report who connects to them.',
    on: 'Nodes that run the agent start to report. Members are told on their page.',
    off: 'The agents stop reporting. Earlier records are kept, and reports no longer tell which access is unused.',
  },
  {
    key: 'connection_logs.internet_destinations',
    title: 'Internet destinations',
    about: 'Agents on exit nodes also report where people connect on the internet.',
    on: 'While connection logs are on, they show which addresses each person visits through an exit node. Members are told on their page.',
    off: 'Exit nodes report only how much each person uses them. Earlier records are kept.',
  },
];

export function ArchiveSettings() {
  const archive = can('logs:configuration:read') ? readArchive().data : undefined;
  function show({ settings }: ListSettingsResponse) {
    // A replica of the previous version has none of them.
    const row = (key: string, Row: typeof Retention) =>
      settings.filter((setting) => setting.key === key).map((setting) => <Row key={key} setting={setting} />);
    return (
      <div class="card">
        {SWITCHES.map(({ key }) => row(key, Toggle))}
        {row(RETENTION, Retention)}
      </div>
    );
  }
  const summary =
    archive &&
    `Connection logs and recorded sessions use ${size(archive.usedBytes)} of ${size(archive.maxBytes)}, ` +
      (archive.inBucket ? 'in a bucket.' : 'on the disks of the replicas.');
  return (
    <Section title="Archive" summary={summary}>
      <Warnings texts={archive?.warnings ?? []} />
      <Loaded from={read<ListSettingsResponse>(BY_KEY)} show={show} />
    </Section>
  );
}

function Toggle({ setting }: { setting: SettingJson }) {
  const { key, title, about, on, off } = SWITCHES.find((one) => one.key === setting.key)!;
  const name = title.toLowerCase();
  const dialog = (isOn: boolean) => ({
    content: <p>{isOn ? on : off}</p>,
    action: () => change(`PATCH ${BY_KEY}`, { [key]: String(isOn) }),
  });
  return (
    <Setting title={title} about={about} origin={key}>
      <Reset name={name} setting={setting} scope={SCOPE} />
      <Switch name={name} isOn={setting.value === 'true'} scope={SCOPE} dialog={dialog} />
    </Setting>
  );
}

function editRetention(value: string): DialogProps {
  const field: Field = {
    name: RETENTION,
    label: 'Retention',
    value,
    hint: 'For example, 90d. Older connection logs and recordings are deleted, and cannot be restored.',
    check: (text) => parseDuration(text) < DAY_MS && 'Enter a duration of at least a day, such as 90d.',
  };
  return {
    title: 'Retention of the archive',
    submit: 'Save',
    isEdit: true,
    fields: [field],
    action: (values) => change(`PATCH ${BY_KEY}`, values),
  };
}

const Retention = ({ setting }: { setting: SettingJson }) => (
  <Setting title="Retention" about="How long connection logs and recorded sessions are kept." origin={RETENTION}>
    {exactDuration(parseDuration(setting.value))}
    <Reset name="retention" setting={setting} scope={SCOPE} />
    {can(SCOPE) && (
      <DialogButton about="retention" dialog={() => editRetention(setting.value)}>
        Edit
      </DialogButton>
    )}
  </Setting>
);
