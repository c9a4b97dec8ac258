// Fields of the API's responses that the console uses. /api/v1/docs describes them.

export interface Session {
  actor: string;
  user: User | null;
  role: string | null;
  permissions: string[];
}

export interface User {
  id: string;
  name: string;
  displayName: string;
  email: string;
  createdAt: string;
  role?: string;
  groups?: string[];
  suspendedBy?: string[];
  suspensionReason?: string;
  /** End of the grace period. */
  mustLogInBy?: string;
}

export interface Machine {
  id: string;
  name: string;
  givenName: string;
  user: User | null;
  tags: string[];
  ipAddresses: string[];
  online: boolean;
  lastSeen: string;
  createdAt: string;
  expiry: string | null;
  awaitsApproval?: boolean;
  availableRoutes: string[];
  approvedRoutes: string[];
  /** Routes for which the machine is the primary. */
  subnetRoutes: string[];
  /** Added by the console, once API v2 has answered. */
  device?: Device;
}

export interface Device {
  id: string;
  name: string;
  os: string;
  clientVersion: string;
  isEphemeral: boolean;
  sshEnabled: boolean;
  clientConnectivity: { endpoints: string[]; derp: string; latency: Record<string, { latencyMs: number }> };
}

export interface AccessList {
  entries: AccessEntry[];
  hosts: { nodes: string[]; networks: string[] }[];
  complete: boolean;
}

export interface AccessEntry {
  line: number;
  src: AccessEnd;
  dst: AccessEnd;
  services: string[];
  owners: 'any' | 'same' | 'other';
}

export interface AccessEnd {
  selector: string;
  hosts: number;
}

export interface ClusterStatus {
  replicaId: number;
  leader: number | null;
  term: number;
  committedIndex: number;
  quorum: boolean;
  toleratedFailures: number;
  members: Member[];
  upgrade: { phase: string; featureLevel: number | null; safe: boolean; heldBy: string[]; next: string };
  warnings: string[];
}

export interface Member {
  id: number;
  name: string;
  addr: string;
  voter: boolean;
  nonVoting: boolean;
  leaving: boolean;
  reachable: boolean;
  appliedIndex: number | null;
  certificate: { expiry: string; renewing: boolean } | null;
  announced: { version: string; regionId: number | null; streams: number; homes: number; drained: boolean } | null;
}

export interface AuditPage {
  records: AuditRecord[];
  next?: string;
}

export interface AuditRecord {
  id: string;
  time: string;
  actor: string;
  source: string;
  replica: string;
  action: string;
  target: string;
  result: 'done' | 'requested' | 'refused';
  reason: string;
  count: number;
  changes: { object: string; field: string; before: string; after: string }[];
  moreChanges: boolean;
}
