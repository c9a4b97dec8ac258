// Command that prints a sign-in link with more scopes. Pure.

import { shellWord } from './text';

/** Returns true if these permissions include a scope, such as `dns` or `dns:read`. */
export function includesScope(permissions: string[], scope: string) {
  const area = scope.replace(/:read$/, '');
  const areas = ['cluster:secrets', 'tailnets', 'recordings'].includes(area)
    ? [area, 'cluster:secrets']
    : [area, 'all'];
  const enough = area === scope ? areas : areas.flatMap((one) => [one, `${one}:read`]);
  return enough.some((one) => permissions.includes(one));
}

/** Leaves out the scopes that others include. `tailnet` is absent for the first tailnet. */
export function linkCommand(scopes: string[], tailnet?: string | null) {
  const all = [...new Set(scopes)];
  const others = (scope: string) => all.filter((other) => other !== scope);
  const needed = all.filter((scope) => !includesScope(others(scope), scope));
  return `sudo hydrascale apikeys link --scope ${needed.join(',')}${tailnet ? ` --tailnet ${shellWord(tailnet)}` : ''}`;
}
