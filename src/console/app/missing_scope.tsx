// Advice for a session that lacks a scope.

import { linkCommand } from './link_command';
import { can, live } from './live';
import { Code } from './ui';

/** Names the scopes that the session lacks. `what` is the subject of the sentence, such as "This page". */
export function MissingScope({ what, scopes }: { what: string; scopes: string[] }) {
  const missing = scopes.filter((scope) => !can(scope));
  if (missing.length === 0 || !live.session) return null;
  const { limitedTo, permissions, tailnet, tailnetState } = live.session;
  if (tailnetState) return <p>{`${what} is not available while the tailnet is ${tailnetState}.`}</p>;
  const names = `${missing.length > 1 ? 'scopes' : 'scope'} ${missing.join(', ')}`;
  // The command would also lift the limit from the scopes that the session has.
  if (limitedTo)
    return <p>{`${what} requires the ${names}, but this session is limited to ${limitedTo.join(', ')}.`}</p>;
  return (
    <div class="missing-scope">
      <p>
        {what} requires the {names}, which this session does not have. Ask an administrator, or run this command on a
        replica and open the link that it prints:
      </p>
      <Code text={linkCommand([...permissions, ...missing], tailnet)} />
    </div>
  );
}
