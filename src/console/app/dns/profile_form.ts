// Conversion between a DNS profile and the texts of its form. Pure.

import type { DnsProfile, Resolver } from '../openapi';
import { words } from '../text';
import { addresses, resolversAt } from './lists';

const listed = (resolvers: Resolver[]) => addresses(resolvers).join(', ');

export const textsOf = ({ priority, nameservers, splitDNS, searchPaths }: DnsProfile) => ({
  priority: String(priority),
  nameservers: listed(nameservers),
  splitDNS: Object.entries(splitDNS)
    .map(([domain, resolvers]) => `${domain} ${listed(resolvers)}`.trim())
    .join('\n'),
  searchPaths: searchPaths.join(', '),
});

/** Returns the body of the request. A name server of `old` keeps its option for exit nodes. */
export function bodyOf(texts: Record<string, string>, old?: DnsProfile) {
  const [oldSplit, split] = [new Map(Object.entries(old?.splitDNS ?? {})), new Map<string, Resolver[]>()];
  for (const [domain, ...list] of texts.splitDNS.split('\n').map(words))
    if (domain) split.set(domain, [...(split.get(domain) ?? []), ...resolversAt(list, oldSplit.get(domain))]);
  return {
    priority: Number(texts.priority),
    nameservers: resolversAt(words(texts.nameservers), old?.nameservers),
    splitDNS: Object.fromEntries(split),
    searchPaths: words(texts.searchPaths),
  };
}
