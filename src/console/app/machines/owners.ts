// Users and tags to which a session can give a node. The server refuses others. Pure.

import type { RestoredNode } from '../openapi';
import { includesScope } from '../link_command';
import type { Session, User } from '../types';

export const canGiveTag = ({ assignableTags }: Session, tag: string) => assignableTags?.includes(tag) ?? true;

/** A node has the access of its user's role, so the session needs that role. */
export function canGiveTo(session: Session, user: User) {
  const role = user.role ?? 'member';
  if (role === 'member' || user.id === session.user?.id) return true;
  // The server lists the roles only to a session that can change users.
  if (session.grantableRoles.length > 0) return session.grantableRoles.includes(role);
  return !session.role || session.role === role;
}

/** A restored node gets its user, its tags and its approved routes back. */
export function canRestore(session: Session, node: RestoredNode, users: User[]) {
  const owners = node.tags.length > 0 ? [] : users.filter((user) => [user.name, user.email].includes(node.user));
  return (
    node.tags.every((tag) => canGiveTag(session, tag)) &&
    (owners.length === 0 || owners.some((user) => canGiveTo(session, user))) &&
    (node.approvedRoutes.length === 0 || includesScope(session.permissions, 'devices:routes'))
  );
}
