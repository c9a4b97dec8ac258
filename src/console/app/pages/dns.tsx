// DNS settings of the tailnet, and its additional records.

import { ApiError, call, path } from '../api';
import { Fragment, h } from '../dom';
import { DialogButton, type Field, type Values } from '../form';
import { can, change, read } from '../live';
import { words } from '../text';
import { Facts, Loaded, Section, Table } from '../ui';

const CONFIGURATION = '/v2/tailnet/-/dns/configuration';

interface Resolver {
  address: string;
  useWithExitNode: boolean;
}

interface Configuration {
  nameservers: Resolver[];
  splitDNS: Record<string, Resolver[]>;
  searchPaths: string[];
  preferences: { magicDNS: boolean; overrideLocalDNS: boolean };
}

interface DnsRecord {
  name: string;
  type: string;
  value: string;
  source: 'config' | 'file' | 'api';
}

export function Dns() {
  const settings = read<Configuration>(CONFIGURATION);
  const { data } = settings;
  const actions = data && [
    <DialogButton dialog={() => edit(data)}>Edit settings</DialogButton>,
    <DialogButton dialog={reset}>Use configuration file</DialogButton>,
  ];
  return (
    <>
      <Section title="Settings" actions={can('dns') && actions}>
        <Loaded from={settings} show={showSettings} />
      </Section>
      <Section
        title="Records"
        actions={
          can('dns') && (
            <DialogButton kind="primary" dialog={add}>
              Add record
            </DialogButton>
          )
        }
      >
        <Loaded from={read<{ records: DnsRecord[] }>('/v1/dns/record')} show={showRecords} />
      </Section>
    </>
  );
}

const addresses = (resolvers: Resolver[]) => resolvers.map((it) => it.address).join(' ');

const splitLines = ({ splitDNS }: Configuration) =>
  Object.entries(splitDNS).map(([domain, resolvers]) => `${domain} ${addresses(resolvers)}`.trim());

function showSettings(settings: Configuration) {
  const facts = {
    MagicDNS: settings.preferences.magicDNS ? 'on' : 'off',
    'Name servers': addresses(settings.nameservers) || 'none',
    'Override local DNS': settings.preferences.overrideLocalDNS ? 'on' : 'off',
    'Split DNS': splitLines(settings).join(', ') || 'none',
    'Search domains': settings.searchPaths.join(', ') || 'none',
  };
  return <Facts facts={facts} />;
}

function edit(settings: Configuration) {
  const { magicDNS, overrideLocalDNS } = settings.preferences;
  const hint = 'One domain per line, followed by its name servers.';
  const fields: Field[] = [
    { name: 'nameservers', label: 'Name servers', value: addresses(settings.nameservers), isOptional: true },
    {
      name: 'splitDNS',
      label: 'Split DNS',
      type: 'textarea',
      value: splitLines(settings).join('\n'),
      hint,
      isOptional: true,
    },
    { name: 'searchPaths', label: 'Search domains', value: settings.searchPaths.join(' '), isOptional: true },
    { name: 'magicDNS', label: 'MagicDNS', type: 'checkbox', value: magicDNS },
    { name: 'overrideLocalDNS', label: 'Override local DNS', type: 'checkbox', value: overrideLocalDNS },
  ];
  // A name server that stays keeps the option that this form does not show.
  const resolvers = (texts: string[], known: Resolver[] = []) =>
    texts.map((address) => known.find((it) => it.address === address) ?? { address });
  async function action(values: Values) {
    if (JSON.stringify(await call(`GET ${CONFIGURATION}`)) !== JSON.stringify(settings)) {
      throw new ApiError('another administrator has changed the settings; copy your input, and open them again');
    }
    const lines = values.splitDNS
      .split('\n')
      .map(words)
      .filter((line) => line.length > 0);
    const known = new Map(Object.entries(settings.splitDNS));
    return change(`POST ${CONFIGURATION}`, {
      nameservers: resolvers(words(values.nameservers), settings.nameservers),
      splitDNS: Object.fromEntries(lines.map(([domain, ...rest]) => [domain, resolvers(rest, known.get(domain))])),
      searchPaths: words(values.searchPaths),
      preferences: { magicDNS: 'magicDNS' in values, overrideLocalDNS: 'overrideLocalDNS' in values },
    });
  }
  const content = <p>On all replicas, these values then replace the values in the configuration file.</p>;
  return { title: 'DNS settings', content, submit: 'Save', fields, action };
}

const reset = () => ({
  title: 'Use the configuration file',
  content: <p>This discards the DNS settings that were made here or through the API.</p>,
  action: () => change(`DELETE ${CONFIGURATION}`),
});

function showRecords({ records }: { records: DnsRecord[] }) {
  const remove = ({ name, value }: DnsRecord) => ({
    title: `Delete ${name}`,
    isDestructive: true,
    action: () => change(path`DELETE /v1/dns/record/${name}?value=${value}`),
  });
  const columns = {
    Name: (it: DnsRecord) => it.name,
    Type: (it: DnsRecord) => it.type,
    Value: (it: DnsRecord) => it.value,
    Source: (it: DnsRecord) => it.source,
    ...(can('dns') && {
      Actions: (it: DnsRecord) =>
        it.source === 'api' && (
          <DialogButton about={it.name} dialog={() => remove(it)}>
            Delete
          </DialogButton>
        ),
    }),
  };
  return <Table rows={records} columns={columns} empty="There is no record beside the names of the machines." />;
}

const add = () => ({
  title: 'Add a DNS record',
  fields: [
    { name: 'name', label: 'Name', hint: 'Such as grafana.example.com.' },
    { name: 'value', label: 'Address', hint: 'IPv4 or IPv6.' },
  ],
  action: ({ name, value }: Values) => change('POST /v1/dns/record', { name: name.trim(), value: value.trim() }),
});
