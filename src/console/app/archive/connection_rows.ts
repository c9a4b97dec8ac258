// Summaries of connections as text. Pure.

import type { ConnectionRow as Row } from '../openapi';

export const portOf = ({ perPeer, protocol, port }: Row) =>
  perPeer ? 'All traffic' : port == null ? protocol : `${protocol}:${port}`;

export const CSV_COLUMNS: Record<string, (row: Row) => unknown> = {
  User: (row) => row.source.user,
  Tags: (row) => row.source.tags.join(', '),
  Device: (row) => row.source.node,
  Destination: (row) => row.destination,
  Protocol: (row) => row.protocol,
  Port: (row) => row.port,
  Connections: (row) => (row.perPeer ? '' : row.connections),
  'Bytes sent': (row) => row.bytesSent,
  'Bytes received': (row) => row.bytesReceived,
  First: (row) => row.first,
  Last: (row) => row.last,
  'Reported by': (row) => row.reporter.node,
  'Per peer': (row) => (row.perPeer ? 'yes' : ''),
};
