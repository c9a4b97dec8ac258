// Comparison of the sets of hosts in the server's list of access. Pure.

import type { Hosts } from '../openapi';

/** Puts all IPv6 addresses after the IPv4 addresses. */
const IPV6_START = 1n << 128n;

function numberOf(address: string) {
  if (!address.includes(':')) return address.split('.').reduce((sum, part) => (sum << 8n) + BigInt(part), 0n);
  const [head, tail = []] = address.split('::').map((half) => half.split(':').filter(Boolean));
  const parts: string[] = [...head, ...Array(8 - head.length - tail.length).fill('0'), ...tail];
  return IPV6_START + parts.reduce((sum, part) => (sum << 16n) + BigInt(`0x${part}`), 0n);
}

/** Returns the first and the last address of an address, a prefix or a range; nothing for `autogroup:internet`. */
function rangeOf(network: string) {
  const [, start, bits, end = start] = /^([\d.]+|[\da-f:]+)(?:\/(\d+)|-([\d.]+|[\da-f:]+))?$/.exec(network) ?? [];
  if (!start) return undefined;
  const size = bits ? 1n << BigInt((start.includes(':') ? 128 : 32) - Number(bits)) : 1n;
  return { first: numberOf(start), last: numberOf(end) + size - 1n };
}

/** Returns a test of whether all hosts of a set are among `outer`. The server has joined adjacent networks. */
export function within(outer: Hosts) {
  const nodes = new Set(outer.nodes);
  const ranges = outer.networks.flatMap((network) => rangeOf(network) ?? []);
  function hasNetwork(network: string) {
    const inner = rangeOf(network);
    if (!inner) return outer.networks.includes(network);
    return ranges.some(({ first, last }) => first <= inner.first && inner.last <= last);
  }
  return (hosts: Hosts) => hosts.nodes.every((id) => nodes.has(id)) && hosts.networks.every(hasNetwork);
}
