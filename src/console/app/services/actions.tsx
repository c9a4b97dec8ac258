// Changes of services.

import { Pencil, Trash2 } from 'lucide-preact';
import { call } from '../api';
import { only } from '../edits';
import { type Field, type Values, dialogItem } from '../form';
import { can, change } from '../live';
import { blame, tagsField } from '../pickers';
import { words } from '../text';
import { readTags } from '../users/list';
import { SERVICES, type Service, servicePath } from './list';

export function serviceActions(service: Service) {
  if (!can('services')) return [];
  const tags = readTags().data ?? [];
  return [
    dialogItem('Edit', () => edit(service, tags), { icon: Pencil }),
    dialogItem('Delete', () => remove(service), { icon: Trash2, isDestructive: true }),
  ];
}

const fields = (tags: string[], ports: string[], old?: Service): Field[] => [
  {
    name: 'ports',
    label: 'Ports',
    value: ports.join(', '),
    hint: 'Each host must serve all of them.',
  },
  { name: 'comment', label: 'Description', value: old?.comment, isOptional: true },
  tagsField(tags, 'The policy can refer to the service by these tags.', old?.tags),
];

const definition = ({ ports, comment, tags }: Values) => ({
  ports: words(ports),
  comment,
  tags: words(tags),
});

/** The server names no field for these errors. */
const atField = blame(({ message }) =>
  /\bports?\b/.test(message) ? 'ports' : /\btags?\b/.test(message) ? 'tags' : 'name',
);

export const createService = (tags: string[], hasCertificates: boolean) => ({
  title: 'Create a service',
  fields: [
    { name: 'name', label: 'Name', hint: 'Name in MagicDNS, such as wiki. You cannot change it later.' },
    ...fields(tags, [hasCertificates ? 'tcp:443' : 'tcp:80']),
  ],
  async action(values: Values) {
    const name = `svc:${values.name.replace(/^svc:/, '')}`;
    await change(`POST ${SERVICES}`, { name, ...definition(values) }).catch(atField);
    location.hash = `#/services/${name}`;
  },
});

const edit = (old: Service, tags: string[]) => ({
  title: `Edit ${old.name}`,
  submit: 'Save',
  isEdit: true,
  fields: fields(tags, old.ports, old),
  async action(values: Values, edited: Set<string>) {
    // A field that was not edited keeps its current value, which another administrator may have set.
    const current = await call<Service>(`GET ${servicePath(old.name)}`);
    await change(`PUT ${servicePath(old.name)}`, { ...current, ...only(definition(values), edited) }).catch(atField);
  },
});

const remove = ({ name }: Service) => ({
  title: `Delete ${name}`,
  content: <p>Clients can no longer reach the service. A new service with this name gets different addresses.</p>,
  async action() {
    await change(`DELETE ${servicePath(name)}`);
    location.hash = '#/services';
  },
});
