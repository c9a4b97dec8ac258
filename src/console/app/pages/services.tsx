// List of services.

import { Boxes, Plus } from 'lucide-preact';
import { DialogButton } from '../form';
import { chips } from '../keys/tables';
import { can } from '../live';
import { Menu } from '../menu';
import { parameter, route, setParameters } from '../route';
import { createService, serviceActions } from '../services/actions';
import { Availability, ServicePage } from '../services/details';
import { Funnel } from '../services/funnel';
import { type Service, readServices } from '../services/list';
import { hasCertificates } from '../settings/machines';
import { Table } from '../table';
import { Copyable, Empty, Loaded, Page, Search } from '../ui';
import { readTags } from '../users/list';

/** Maximum number of rows for which the list shows the hosts: each row needs its own request. */
const ROWS_WITH_HOSTS_MAX = 25;

export function Services() {
  const [{ id }, services] = [route(), readServices()];
  if (!id) return <List />;
  const service = services.data?.vipServices.find(({ name }) =>
    [name, encodeURIComponent(name), name.slice('svc:'.length)].includes(id),
  );
  if (service) return <ServicePage service={service} />;
  return (
    <Page title="Service" back={['Services', '#/services']}>
      <Loaded from={services} show={() => <Empty icon={Boxes} title="This service does not exist or was deleted" />} />
    </Page>
  );
}

function List() {
  const [tags, hasHttps] = [readTags().data ?? [], hasCertificates()];
  const create = can('services') && (
    <DialogButton kind="primary" icon={Plus} dialog={() => createService(tags, hasHttps)}>
      Create service
    </DialogButton>
  );
  const show = ({ vipServices }: { vipServices: Service[] }) =>
    vipServices.length > 0 ? (
      <Found services={vipServices} />
    ) : (
      <Empty icon={Boxes} title="No services yet">
        Create a service for an application that must stay reachable when one of its nodes fails or is replaced.
      </Empty>
    );
  return (
    <Page
      title="Services"
      summary="A service gives an application a stable name and address, whichever nodes host it."
      actions={create}
    >
      <Loaded from={readServices()} show={show} />
      {can('policy_file:read') && <Funnel />}
    </Page>
  );
}

function Found({ services }: { services: Service[] }) {
  const query = parameter('q');
  const rows = services.filter((service) =>
    [service.name, service.comment, service.addrs, service.tags].join(' ').toLowerCase().includes(query.toLowerCase()),
  );
  const columns = {
    Service: {
      key: (service: Service) => service.name,
      cell: (service: Service) => (
        <>
          <a href={`#/services/${service.name}`}>{service.name}</a> <span class="quiet">{service.comment}</span>
        </>
      ),
    },
    Address: (service: Service) => service.addrs[0] && <Copyable text={service.addrs[0]} />,
    Ports: (service: Service) => service.ports.join(', '),
    Tags: (service: Service) => chips(service.tags),
    ...(rows.length <= ROWS_WITH_HOSTS_MAX && { Hosts: (service: Service) => <Availability service={service} /> }),
  };
  return (
    <>
      <div class="toolbar">
        <Search
          label="Search"
          hint="Search by name, address or tag"
          value={query}
          onChange={(q) => setParameters({ q })}
        />
      </div>
      <Table
        rows={rows}
        columns={columns}
        id={(group) => group.name}
        order={{ column: 'Service' }}
        actions={(service) => <Menu label={`Actions for ${service.name}`} items={serviceActions(service)} />}
        empty="No services match the search."
      />
    </>
  );
}
