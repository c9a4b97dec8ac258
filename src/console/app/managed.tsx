// Parts of the configuration that `hydrascale apply` manages.

import { call } from './api';
import { isLimited, read } from './live';
import type { ListManagedSectionsResponse } from './openapi';
import { Notice } from './ui';

const ROUTE = '/v1/config/managed';
/** Sections of a file, with the page that shows each and the paths of the requests that change it. */
const SECTIONS = [
  { key: 'policy', name: 'the policy', pages: ['policy', 'groups'], paths: /\/(policy(\/rollback)?|acl)$/ },
  { key: 'settings', name: 'the settings', pages: ['settings'], paths: /^(\/v1|\/v2\/tailnet\/-)\/settings$/ },
  { key: 'dns', name: 'DNS', pages: ['dns'], paths: /^(\/v1|\/v2\/tailnet\/-)\/dns\// },
  { key: 'services', name: 'the services', pages: ['services'], paths: /-\/services(\/[^/]+)?$/ },
  { key: 'requestableGroups', name: 'the requestable groups', pages: ['access'], paths: /\/access\/group\// },
  { key: 'webhooks', name: 'the webhooks', pages: ['settings'], paths: /\/webhooks(\/\d+)?$/ },
  { key: 'logStreams', name: 'the log streams', pages: ['settings'], paths: /^\/v1\/log-stream/ },
  { key: 'federatedIdentities', name: 'the federated identities', pages: ['keys'], paths: /-\/keys(\/[^/]+)?$/ },
];

const warning = (file: string, name: string) =>
  `${file} manages ${name}. Make the change in that file too, or the next apply may revert it.`;

/** Returns a warning if a file manages what a request changes. A failed lookup must not prevent the change. */
export async function managedWarning(request: string, body: unknown) {
  const [path] = request.split(' ')[1].split('?');
  const section = SECTIONS.find(({ paths }) => paths.test(path));
  // Other keys share the routes of federated identities.
  const isOtherKey = section?.key === 'federatedIdentities' && !(body as { issuer?: string } | undefined)?.issuer;
  if (!section || isOtherKey || isLimited()) return undefined;
  const managed = await call<ListManagedSectionsResponse>(`GET ${ROUTE}`, { retryMs: 0 }).catch(() => undefined);
  const file = managed?.files[section.key];
  return file && warning(file, section.name);
}

export function ManagedNotice({ page }: { page: string }) {
  const sections = SECTIONS.filter(({ pages }) => pages.includes(page));
  const files = (sections.length > 0 && !isLimited() && read<ListManagedSectionsResponse>(ROUTE).data?.files) || {};
  const managed = sections.filter(({ key }) => files[key]);
  return managed.length === 0 ? null : (
    <Notice tone="plain">
      {managed.map(({ key, name }) => (
        <div>
          <code>{files[key]}</code> manages {name}.
        </div>
      ))}
    </Notice>
  );
}
