// Finds the pages, buttons and fields of the console. These functions run in the page.

/** Counts the requests for data that have no complete response yet. */
function countRequests() {
  const send = window.fetch;
  window.openRequests = 0;
  window.fetch = (url, init) => {
    const response = send(url, init);
    // The console polls these.
    if (/\/(session|cluster\/(status|history))$/.test(url)) return response;
    window.openRequests += 1;
    const body = response.then((one) => one.clone().arrayBuffer());
    body.catch(() => {}).then(() => (window.openRequests -= 1));
    return response;
  };
}

/** Waits until the page has all its data. One response can lead to the next request, after the next frame. */
async function settled() {
  const isBusy = () =>
    window.openRequests > 0 ||
    !document.querySelector('h1') ||
    document.querySelector('.loading, form [aria-disabled=true]');
  for (let quietFrames = 0; quietFrames < 2; quietFrames = isBusy() ? 0 : quietFrames + 1)
    await new Promise((done) => requestAnimationFrame(() => setTimeout(done)));
}

/** Returns the locations of the navigation, or the tabs and the pages of details that belong to this one. */
function findLinks(within) {
  const pageOf = (hash) => hash.split(/[/?]/)[1];
  const isPart = ({ hash }) => pageOf(hash) === pageOf(location.hash) && !hash.includes('?');
  const links = [...document.querySelectorAll(`${within} a[href^="#/"]`)].filter(
    (link) => within === 'nav' || link.closest('.tabs') || isPart(link),
  );
  const isSample = (link) => Number(link.textContent.includes('sample'));
  return links.sort((a, b) => isSample(b) - isSample(a)).map((link) => link.hash.slice(2));
}

/**
 * Uses the first button or menu item that is not in `tried`, or the one with the key `again`. Returns its key. Those that
 * delete come last. The button of a form is marked instead, because the form must be filled first.
 */
async function useNext({ tried, again }) {
  /** The menus of further rows have the same items. */
  const MENUS_MAX = 8;
  const rendered = () => new Promise((done) => setTimeout(done));
  const all = (selector) => [...document.querySelectorAll(selector)];
  const isSample = (row) => row.textContent.includes('sample');
  // Other rows can be the session's own user or key.
  function isSafe(element) {
    const row = element.closest('tr');
    if (row?.textContent.includes('This session')) return false;
    return !row || isSample(row) || ![...row.parentElement.children].some(isSample);
  }
  const sectionOf = (button) => button.closest('section')?.querySelector('h2')?.textContent ?? '';
  function keyOf(button, item = button) {
    const text = (item.closest('.setting') && item.ariaLabel) || item.textContent;
    return `${sectionOf(button)}: ${text || item.ariaLabel}`.replace(/\d+/g, 'N');
  }
  async function toggle(button) {
    button.click();
    await rendered();
    return all('[role=menuitem]');
  }

  const describe = (button, item = button) => ({ key: keyOf(button, item), isLast: item.matches('.destructive') });
  /** Opening every menu again would take most of the time, so a row keeps its items while its text is the same. */
  async function itemsOf(button) {
    const row = button.closest('tr');
    const name = row && `menu of ${button.ariaLabel}: ${row.textContent}`;
    if (name && name in sessionStorage) return JSON.parse(sessionStorage[name]);
    const items = (await toggle(button)).map((item) => describe(button, item));
    await toggle(button);
    if (name) sessionStorage[name] = JSON.stringify(items);
    return items;
  }

  // A selection has its own buttons.
  for (const box of all('main tbody [type=checkbox]').filter(isSafe).slice(0, 2)) if (!box.checked) await toggle(box);
  const found = [];
  const menus = new Map();
  for (const button of all('main button:enabled:not(th *)').filter(isSafe)) {
    if (!button.checkVisibility() || /^Cop(y|ied)/.test(button.ariaLabel)) continue;
    const isMenu = button.ariaHasPopup === 'menu';
    if (
      isMenu &&
      menus.set(sectionOf(button), (menus.get(sectionOf(button)) ?? 0) + 1).get(sectionOf(button)) > MENUS_MAX
    )
      continue;
    found.push(...(isMenu ? await itemsOf(button) : [describe(button)]).map((item) => ({ ...item, button, isMenu })));
  }
  const next = found
    .filter(({ key }) => (again ? key === again : !tried.includes(key)))
    .sort((a, b) => a.isLast - b.isLast)[0];
  if (!next) return undefined;
  const { button, isMenu, key } = next;
  all('[data-found]').forEach((form) => form.removeAttribute('data-found'));
  if (button.type === 'submit' && button.form) return (button.form.toggleAttribute('data-found'), { key });
  const before = location.hash;
  const item = isMenu ? (await toggle(button)).find((one) => keyOf(button, one) === key) : button;
  if (!item) {
    for (const name of Object.keys(sessionStorage)) if (name.startsWith('menu of ')) delete sessionStorage[name];
    await toggle(button);
    return useNext({ tried, again });
  }
  await toggle(item);
  if (location.hash === before || document.querySelector('dialog')) return { key };
  location.replace(before);
  if (button.closest('tr, .page-heading')) return { key };
  // It is a filter, and so are the other items of its menu.
  return { key, alike: found.filter((other) => other.button === button).map((other) => other.key) };
}

/** Returns the open dialog, or the form that `useNext` has marked; nothing if there is neither. */
function describeOpen() {
  const root = document.querySelector('dialog') ?? document.querySelector('[data-found]');
  if (!root) return undefined;
  const form = root.matches('form') ? root : root.querySelector('form');
  const fields = [...(form?.querySelectorAll('label[for]') ?? [])].map(({ control, textContent }) => ({
    id: control.id,
    label: textContent,
    type: control.type,
    value: control.type === 'checkbox' ? control.checked : control.value,
    isMissing: control.validity.valueMissing,
    chosen: control.selectedOptions?.[0]?.text,
    options: [...(control.options ?? [])].map((option) => option.value),
  }));
  const prose = root.cloneNode(true);
  for (const code of prose.querySelectorAll('pre, code'))
    if (code.matches('pre') || code.textContent.startsWith('tailscale ')) code.remove();
  return {
    title: (root.closest('dialog, section')?.querySelector('h2') ?? document.querySelector('h1')).textContent,
    isDialog: root.matches('dialog'),
    submit: form?.querySelector('button:not([type=button])').textContent,
    fields,
    prose: prose.textContent,
    errors: [...root.querySelectorAll('.error, .notice.bad')].map((error) => error.textContent),
  };
}

function submitOpen() {
  const root = document.querySelector('dialog') ?? document.querySelector('[data-found]');
  root.querySelector('form button:not([type=button])').click();
}

const readDraft = () => Object.entries(sessionStorage).filter(([key]) => key.startsWith('hydrascale.draft'));

module.exports = { readDraft, submitOpen, countRequests, describeOpen, settled, findLinks, useNext };
