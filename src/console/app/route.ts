// Location within the console. It is in the fragment, as in `#/machines/7?q=os:linux`.

import { redraw } from './redraw';

export function route() {
  const [path, ...query] = location.hash.slice(2).split('?');
  const [page, id] = path.split('/');
  // Older links have the word `machines`.
  return { page: !page || page === 'machines' ? 'nodes' : page, id, query: new URLSearchParams(query.join('?')) };
}

/** Returns the additional tailnet whose console this is, from a path such as `/t/acme/console`. */
export const tailnetOfPage = () => /\/t\/([^/]+)\/console$/.exec(location.pathname)?.[1];

export const parameter = (name: string) => route().query.get(name) ?? '';

export function link(page: string, parameters: Record<string, string>) {
  const query = new URLSearchParams(Object.entries(parameters).filter(([, value]) => value)).toString();
  return `#/${page}${query && '?'}${query}`;
}

/** Changes parameters without a new entry in the history. */
export function setParameters(parameters: Record<string, string>) {
  const { page, id, query } = route();
  history.replaceState(null, '', link(id ? `${page}/${id}` : page, { ...Object.fromEntries(query), ...parameters }));
  redraw();
}

/** Shows another page in place of this one. Unlike a navigation, it leaves a dialog open. */
export function replacePage(page: string) {
  history.replaceState(null, '', link(page, {}));
  redraw();
}
