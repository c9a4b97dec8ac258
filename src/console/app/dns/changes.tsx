// Changes of the DNS settings. Each starts from the current values, and overrides as few keys of the file as it can.

import { ApiError, call } from '../api';
import { withEdit } from '../edits';
import type { DialogProps, Field, Picker } from '../form';
import type { GetDnsConfigurationResponse as Configuration, Resolver } from '../openapi_v2';
import { type Request, previewed } from '../preview';
import { words } from '../text';
import { Button } from '../ui';
import { addresses, editedResolvers, findDomain } from './lists';

const DNS = '/v2/tailnet/-/dns';
export const CONFIGURATION = `${DNS}/configuration`;

/** Addresses of public resolvers. */
export const PRESETS = {
  Cloudflare: ['1.1.1.1', '1.0.0.1', '2606:4700:4700::1111', '2606:4700:4700::1001'],
  Google: ['8.8.8.8', '8.8.4.4', '2001:4860:4860::8888', '2001:4860:4860::8844'],
  Quad9: ['9.9.9.9', '149.112.112.112', '2620:fe::fe', '2620:fe::9'],
};

export type { Configuration, Resolver };

const load = () => call<Configuration>(`GET ${CONFIGURATION}`);

/** Only the route for all settings accepts this option. */
const hasOption = (resolvers: Resolver[]) => resolvers.some((resolver) => resolver.useWithExitNode);

/** Returns a list with further items, and refuses those that it has. */
function extended(current: string[], added: string[], field: string) {
  const fresh = added.filter((item) => !findDomain(current, item));
  if (fresh.length === 0) throw new ApiError(`The list already has ${added.join(', ')}.`, 409, field);
  return [...new Set([...current, ...fresh])];
}

function nameServersRequest(current: Configuration, before: string[], after: string[]): Request {
  const nameservers = editedResolvers(current.nameservers, before, after);
  if (hasOption(nameservers)) return [`POST ${CONFIGURATION}`, { ...current, nameservers }];
  return [`POST ${DNS}/nameservers`, { dns: addresses(nameservers) }];
}

function splitRequest(current: Configuration, domain: string, resolvers: Resolver[]): Request {
  if (!hasOption(resolvers)) return [`PATCH ${DNS}/split-dns`, { [domain]: addresses(resolvers) }];
  return [`POST ${CONFIGURATION}`, { ...current, splitDNS: { ...current.splitDNS, [domain]: resolvers } }];
}

const searchRequest = (searchPaths: string[]): Request => [`POST ${DNS}/searchpaths`, { searchPaths }];

export const setMagicDns = (magicDNS: boolean) => previewed(() => [`POST ${DNS}/preferences`, { magicDNS }]);

export const setOverride = (overrideLocalDNS: boolean) =>
  previewed(async () => {
    const current = await load();
    return [`POST ${CONFIGURATION}`, { ...current, preferences: { ...current.preferences, overrideLocalDNS } }];
  });

export const resetAll = (): DialogProps => ({
  title: 'Reset all DNS settings',
  content: <p>Profiles and records are kept.</p>,
  isDestructive: true,
  ...previewed(() => [`DELETE ${CONFIGURATION}`]),
});

const pickPreset: Picker = (chosen, choose) => (
  <div class="buttons">
    {Object.entries(PRESETS).map(([name, preset]) => (
      <Button onClick={() => choose([...new Set([...chosen, ...preset])])}>{name}</Button>
    ))}
  </div>
);

const serversField = (known: string[] = []): Field => ({
  name: 'servers',
  label: 'Addresses',
  value: known.join(', '),
  hint: 'Name server addresses, separated by commas.',
});

const DOMAIN: Field = { name: 'domain', label: 'Domain', hint: 'For example, corp.example.com.' };
const EDIT = { submit: 'Save', isEdit: true };

export const addNameServers = (): DialogProps => ({
  title: 'Add name servers',
  fields: [{ ...serversField(), picker: pickPreset }],
  ...previewed(async ({ servers }) => {
    const current = await load();
    const before = addresses(current.nameservers);
    return nameServersRequest(current, before, extended(before, words(servers), 'servers'));
  }),
});

export const editNameServers = (before: string[]): DialogProps => ({
  ...EDIT,
  title: 'Edit name servers',
  fields: [serversField(before)],
  ...previewed(async ({ servers }) => nameServersRequest(await load(), before, words(servers))),
});

export const removeNameServer = (address: string) =>
  previewed(async () => nameServersRequest(await load(), [address], []));

export const addSplit = (): DialogProps => ({
  title: 'Add a split domain',
  fields: [DOMAIN, serversField()],
  ...previewed(async ({ domain, servers }) => {
    const current = await load();
    const known = findDomain(Object.keys(current.splitDNS), domain);
    if (known) throw new ApiError(`${known} is already a split domain. Edit that domain instead.`, 409, 'domain');
    return splitRequest(current, domain, editedResolvers([], [], words(servers)));
  }),
});

export const editSplit = (shown: string, before: string[]): DialogProps => ({
  ...EDIT,
  title: `Name servers for ${shown}`,
  fields: [serversField(before)],
  ...previewed(async ({ servers }) => {
    const current = await load();
    const domain = findDomain(Object.keys(current.splitDNS), shown);
    const resolvers = domain ? editedResolvers(current.splitDNS[domain], before, words(servers)) : [];
    // The server would delete a domain without name servers.
    if (!domain || resolvers.length === 0)
      throw new ApiError(`Another administrator has removed ${domain ? 'these name servers' : shown}.`, 409);
    return splitRequest(current, domain, resolvers);
  }),
});

export const removeSplit = (domain: string) => previewed(() => [`PATCH ${DNS}/split-dns`, { [domain]: null }]);

export const addSearchDomain = (): DialogProps => ({
  title: 'Add a search domain',
  fields: [DOMAIN],
  ...previewed(async ({ domain }) => searchRequest(extended((await load()).searchPaths, words(domain), 'domain'))),
});

const searchEdit = async (before: string[], after: string[]) =>
  searchRequest(withEdit((await load()).searchPaths, before, after));

export const editSearchDomains = (before: string[]): DialogProps => ({
  ...EDIT,
  title: 'Edit search domains',
  fields: [
    { name: 'searchPaths', label: 'Domains', value: before.join(', '), hint: 'In the order in which they are tried.' },
  ],
  ...previewed(({ searchPaths }) => searchEdit(before, words(searchPaths))),
});

export const removeSearchDomain = (domain: string) => previewed(() => searchEdit([domain], []));
