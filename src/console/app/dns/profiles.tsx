// DNS settings of groups and tags, and the settings that one machine gets.

import { Pencil, Trash2 } from 'lucide-preact';
import { ApiError, call, path } from '../api';
import { only } from '../edits';
import { DialogButton, type Field, type Values, dialogItem, showWarnings } from '../form';
import { can, read } from '../live';
import { Menu } from '../menu';
import type {
  DnsProfile,
  GetNodeDnsResponse,
  ListDnsProfilesResponse,
  Resolver,
  SetDnsProfileResponse,
} from '../openapi';
import { type Request, previewed } from '../preview';
import { Table } from '../table';
import { count } from '../text';
import { Badge, Chip, Facts, Loaded, Message, Notice, Section } from '../ui';
import { bodyOf, textsOf } from './profile_form';
import { resolver } from './resolver';

const PROFILES = '/v1/dns/profile';
const PRIORITY_MAX = 2 ** 32 - 1;
const EMPTY = { priority: '100', nameservers: '', splitDNS: '', searchPaths: '' };

const split = (domains: Record<string, Resolver[]>) =>
  Object.entries(domains).map(([domain, resolvers]) => (
    <div>
      {domain} {resolvers.map(resolver)}
    </div>
  ));

const COLUMNS = {
  For: ({ target, warnings }: DnsProfile) => (
    <>
      <Chip text={target} /> {warnings.length > 0 && <Badge tone="warn">No effect</Badge>}
    </>
  ),
  Priority: (profile: DnsProfile) => String(profile.priority),
  'Name servers': (profile: DnsProfile) => profile.nameservers.map(resolver),
  'Split DNS': (profile: DnsProfile) => split(profile.splitDNS),
  'Search domains': (profile: DnsProfile) => profile.searchPaths.join(', '),
};

export function Profiles() {
  const show = ({ profiles }: ListDnsProfilesResponse) => (
    <>
      {profiles
        .flatMap((profile) => profile.warnings)
        .map((text) => (
          <Notice key={text} tone="warn">
            <Message text={text} />
          </Notice>
        ))}
      <Table
        rows={profiles}
        columns={COLUMNS}
        id={(profile) => profile.target}
        actions={actions}
        empty="No DNS profiles."
      />
    </>
  );
  return (
    <Section
      title="Profiles"
      summary="DNS settings for a group or tag. Profiles take precedence over the settings above, in the order listed."
      actions={can('dns') && <DialogButton dialog={add}>Add profile</DialogButton>}
    >
      <Loaded from={read<ListDnsProfilesResponse>(PROFILES)} show={show} />
    </Section>
  );
}

function actions(profile: DnsProfile) {
  const { target } = profile;
  const remove = () => ({
    title: `Delete the profile for ${target}`,
    ...previewed(() => [path`DELETE /v1/dns/profile/${target}`]),
  });
  const items = [
    dialogItem('Edit', () => edit(profile), { icon: Pencil }),
    dialogItem('Delete', remove, { icon: Trash2, isDestructive: true }),
  ];
  return can('dns') && <Menu label={`Actions for ${target}`} items={items} />;
}

const fields = (texts: typeof EMPTY): Field[] => [
  {
    name: 'nameservers',
    label: 'Name servers',
    value: texts.nameservers,
    hint: 'Addresses, separated by commas. They replace the global and local name servers.',
    isOptional: true,
  },
  {
    name: 'splitDNS',
    label: 'Split DNS',
    type: 'textarea',
    value: texts.splitDNS,
    hint: 'A domain and its name servers on each line, such as corp.example.com 10.0.0.53.',
    isOptional: true,
  },
  { name: 'searchPaths', label: 'Search domains', value: texts.searchPaths, isOptional: true },
  {
    name: 'priority',
    label: 'Priority',
    type: 'number',
    max: PRIORITY_MAX,
    value: texts.priority,
    hint: 'If a node has several profiles, the lowest number takes precedence.',
  },
];

const load = async (target: string) =>
  (await call<ListDnsProfilesResponse>(`GET ${PROFILES}`)).profiles.find((profile) => profile.target === target);

const request = (target: string, texts: Values, old?: DnsProfile): Request => [
  path`PUT /v1/dns/profile/${target}`,
  bodyOf(texts, old),
];

const warn = ({ profile }: SetDnsProfileResponse) =>
  showWarnings('The profile is saved, with a warning', profile.warnings);

const add = () => ({
  title: 'Add a DNS profile',
  fields: [{ name: 'target', label: 'Group or tag', hint: 'For example, group:dev or tag:web.' }, ...fields(EMPTY)],
  ...previewed(async ({ target, ...texts }) => {
    if (await load(target))
      throw new ApiError(`${target} already has a profile. Edit that profile instead.`, 409, 'target');
    return request(target, texts);
  }, warn),
});

/** The fields that the user has not changed keep the values that they have at the time of the request. */
const edit = (shown: DnsProfile) => ({
  title: `Profile for ${shown.target}`,
  submit: 'Save',
  isEdit: true,
  fields: fields(textsOf(shown)),
  ...previewed(async (values, edited) => {
    const current = (await load(shown.target)) ?? shown;
    return request(shown.target, { ...textsOf(current), ...only(values, edited) }, current);
  }, warn),
});

export function DnsOfMachine({ id }: { id: string }) {
  const some = <T,>(items: T[]) => items.length > 0 && items;
  function show(dns: GetNodeDnsResponse) {
    if (!dns.hasAccess) return <p class="empty">The node gets no DNS settings while it has no access.</p>;
    const records = Object.entries(dns.records).map(([name, addresses]) => (
      <div>
        {name} <code>{addresses.join(', ')}</code>
      </div>
    ));
    const facts = {
      Profiles: dns.profiles.join(', ') || 'None',
      'Name servers': dns.overrideLocalDNS ? dns.nameservers.map(resolver) : 'Local name servers',
      'Split DNS': some(split(dns.splitDNS)),
      'Search domains': dns.searchPaths.join(', '),
      Records: records.length > 0 && (
        <details>
          <summary>{count(records.length, 'name')}</summary>
          {records}
        </details>
      ),
    };
    return <Facts facts={facts} />;
  }
  return (
    <Section title="DNS">
      <Loaded from={read<GetNodeDnsResponse>(path`/v1/dns/node/${id}`)} show={show} />
    </Section>
  );
}
