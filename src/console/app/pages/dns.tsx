// DNS settings of the tailnet.

import { readStatus } from '../cluster/health';
import { Pencil, Trash2 } from 'lucide-preact';
import type { ComponentChildren } from 'preact';
import * as changes from '../dns/changes';
import { CONFIGURATION, type Configuration, PRESETS, type Resolver } from '../dns/changes';
import { readDomain } from '../dns/domain';
import { addresses } from '../dns/lists';
import { Profiles } from '../dns/profiles';
import { Records } from '../dns/records';
import { resolver } from '../dns/resolver';
import { DialogButton, type DialogProps, dialogItem } from '../form';
import { byTailnet, can, read } from '../live';
import { readSuggestions } from '../machines/list';
import { Menu } from '../menu';
import { readSettings } from '../settings/machines';
import { OnOff, Origin, Setting, Switch, readOverrides, resetLabel } from '../settings/rows';
import { Table } from '../table';
import { Copyable, Loaded, Page, Section } from '../ui';

/** Keys of the configuration file. */
const KEYS = {
  magic: 'dns.magic_dns',
  override: 'dns.override_local_dns',
  global: 'dns.nameservers.global',
  split: 'dns.nameservers.split',
  search: 'dns.search_domains',
};

export function Dns() {
  const show = (settings: Configuration) => (
    <>
      <General {...settings} />
      <NameServers {...settings} />
      <SplitDomains {...settings} />
      <SearchDomains {...settings} />
      <Profiles />
      <Records />
    </>
  );
  const configuration = read<Configuration>(CONFIGURATION);
  // The first rows also show these responses, and would move the others when they arrive.
  const others = [can('feature_settings:read') && readSettings(), can('cluster:read') && readStatus()];
  const isWaiting =
    readSuggestions().isLoading || others.some((resource) => resource && !resource.data && !resource.error);
  // A session that cannot see the overrides always gets the button.
  const isOverridden = !can('cluster:read') || Object.values(KEYS).some((key) => readOverrides()?.includes(key));
  const reset = can('dns') && isOverridden && <DialogButton dialog={changes.resetAll}>{resetLabel()}</DialogButton>;
  return (
    <Page title="DNS" summary="How nodes resolve names while they are connected." actions={reset}>
      <Loaded from={isWaiting ? {} : configuration} show={show} />
    </Page>
  );
}

function General({ preferences: { magicDNS, overrideLocalDNS }, nameservers }: Configuration) {
  const [domain, settings] = [readDomain(), can('feature_settings:read') && readSettings().data];
  return (
    <div class="card">
      <Setting
        title="Tailnet domain"
        about={`The suffix of every node and service name. ${byTailnet('Set by dns.base_domain in the configuration file.', 'It cannot be changed.')}`}
      >
        {domain ? <Copyable text={domain} /> : <span class="quiet">None</span>}
      </Setting>
      <Setting title="MagicDNS" about="Nodes reach each other by name." origin={KEYS.magic}>
        <Switch name="MagicDNS" isOn={!!magicDNS} scope="dns" dialog={changes.setMagicDns} />
      </Setting>
      <Setting
        title="Override local DNS"
        about="Nodes use the name servers below instead of their own. Requires at least one name server."
        origin={KEYS.override}
      >
        {overrideLocalDNS || nameservers.length > 0 ? (
          <Switch name="the local DNS override" isOn={!!overrideLocalDNS} scope="dns" dialog={changes.setOverride} />
        ) : (
          <OnOff isOn={false} />
        )}
      </Setting>
      {settings && (
        <Setting
          title="HTTPS certificates"
          about={`Nodes get certificates for their names. ${byTailnet('Set by dns.certificates in the configuration file.', 'A server operator sets this.')}`}
        >
          <OnOff isOn={settings.httpsEnabled} />
        </Setting>
      )}
    </div>
  );
}

interface ListProps {
  title: string;
  about: string;
  origin: string;
  /** Text and dialog of the button that adds a row. */
  add: [string, () => DialogProps];
  children: ComponentChildren;
}

const List = ({ title, about, origin, add: [label, dialog], children }: ListProps) => (
  <Section
    title={title}
    summary={[about, ' ', <Origin of={origin} />]}
    actions={can('dns') && <DialogButton dialog={dialog}>{label}</DialogButton>}
  >
    {children}
  </Section>
);

function rowMenu(name: string, edit: () => DialogProps, remove: Omit<DialogProps, 'title'>) {
  const items = [
    dialogItem('Edit', edit, { icon: Pencil }),
    dialogItem('Remove', () => ({ title: `Remove ${name}`, ...remove }), { icon: Trash2, isDestructive: true }),
  ];
  return can('dns') && <Menu label={`Actions for ${name}`} items={items} />;
}

const operatorOf = ({ address }: Resolver) => Object.entries(PRESETS).find(([, all]) => all.includes(address))?.[0];

const NameServers = ({ nameservers }: Configuration) => (
  <List
    title="Name servers"
    about="Used for names that MagicDNS and split DNS do not cover."
    origin={KEYS.global}
    add={['Add name servers', changes.addNameServers]}
  >
    <Table
      rows={nameservers}
      columns={{ Address: resolver, Provider: operatorOf }}
      id={(server) => server.address}
      actions={({ address }) =>
        rowMenu(address, () => changes.editNameServers(addresses(nameservers)), changes.removeNameServer(address))
      }
      empty="Nodes use their local name servers."
    />
  </List>
);

function SplitDomains({ splitDNS }: Configuration) {
  const actions = ([domain, resolvers]: [string, Resolver[]]) =>
    rowMenu(domain, () => changes.editSplit(domain, addresses(resolvers)), changes.removeSplit(domain));
  return (
    <List
      title="Split DNS"
      about="Domains that have their own name servers."
      origin={KEYS.split}
      add={['Add split domain', changes.addSplit]}
    >
      <Table
        rows={Object.entries(splitDNS)}
        columns={{ Domain: ([domain]) => domain, 'Name servers': ([, resolvers]) => resolvers.map(resolver) }}
        id={([domain]) => domain}
        actions={actions}
        empty="No split domains."
      />
    </List>
  );
}

const SearchDomains = ({ searchPaths }: Configuration) => (
  <List
    title="Search domains"
    about="Domains to try when resolving a short name."
    origin={KEYS.search}
    add={['Add search domain', changes.addSearchDomain]}
  >
    <Table
      rows={searchPaths}
      columns={{ Domain: (domain) => domain }}
      id={(domain) => domain}
      actions={(domain) =>
        rowMenu(domain, () => changes.editSearchDomains(searchPaths), changes.removeSearchDomain(domain))
      }
      empty="No additional search domains."
    />
  </List>
);
