// Edits of lists of name servers and of domains. Pure.

import { withEdit } from '../edits';
import type { Resolver } from '../openapi';

export const addresses = (resolvers: Resolver[]) => resolvers.map((resolver) => resolver.address);

/** Returns the resolvers with these addresses. Each keeps the option for exit nodes of the one that it is or replaces. */
export function resolversAt(list: string[], known: Resolver[] = []): Resolver[] {
  const replaced = (index: number) => (list.includes(known[index]?.address) ? undefined : known[index]);
  return list.map((address, index) => ({
    ...(known.find((resolver) => resolver.address === address) ?? replaced(index)),
    address,
  }));
}

export const editedResolvers = (current: Resolver[], before: string[], after: string[]) =>
  resolversAt(withEdit(addresses(current), before, after), current);

const normal = (domain: string) => domain.replace(/^\.+|\.+$/g, '').toLowerCase();

/** Returns the spelling that a domain has in a list. Case and outer dots make no difference in DNS. */
export const findDomain = (domains: string[], domain: string) => domains.find((one) => normal(one) === normal(domain));
