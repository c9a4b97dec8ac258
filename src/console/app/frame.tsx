// Frame around every page: navigation, search and health.

import { BookOpen, LogOut, Menu as Bars, Search } from 'lucide-preact';
import { useEffect, useState } from 'preact/hooks';
import { decisionCount } from './access/requests';
import { Health } from './cluster/health';
import { EnforcementNotice } from './enforcement_notice';
import { can, live } from './live';
import { ManagedNotice } from './managed';
import { BlockedAccount, ClosedTailnet, HiddenActions, Unreadable, blockedUser } from './obstacles';
import { PAGES, type PageEntry, findPage, isReadable } from './pages';
import { waitingCount } from './pages/logins';
import { routerCount } from './pages/routes';
import { askAboutDraft } from './policy/leave';
import { hasReviews, reviewCount } from './reviews/list';
import { link, replacePage, route } from './route';
import { signOut } from './sign_in';
import { Switcher } from './switcher';
import { Button, Icon, Logo, Page } from './ui';
import { userName } from './users/name';

/** Numbers of things that wait for the session, by the page. */
const COUNTERS: Record<string, () => number> = {
  access: decisionCount,
  reviews: reviewCount,
  logins: waitingCount,
  routes: routerCount,
};

/** Anchors of the guides, by the page. */
const GUIDES: Record<string, string> = {
  me: 'manage-your-devices',
  nodes: 'manage-nodes',
  users: 'manage-users',
  groups: 'set-up-sso-use-groups-in-the-policy',
  services: 'run-services',
  routes: 'set-up-routes',
  dns: 'configure-dns',
  policy: 'write-a-policy',
  network: 'write-a-policy-find-out-why-a-connection-fails',
  access: 'grant-temporary-access',
  reviews: 'prepare-for-an-audit',
  logins: 'manage-nodes-require-approval-for-new-nodes',
  keys: 'use-the-api',
  cluster: 'troubleshoot-cluster',
  tailnets: 'run-several-tailnets',
  audit: 'read-the-audit-log',
  sessions: 'record-ssh-sessions',
  settings: 'set-up-sso',
};

export function Frame() {
  const [isMenuOpen, setMenuOpen] = useState(false);
  return (
    <div class={isMenuOpen ? 'frame with-menu' : 'frame'}>
      <header>
        <a class="skip button" href="#content" onClick={skipToContent}>
          Skip to content
        </a>
        <a class="brand" href="#/">
          <Logo />
          <span>Hydrascale</span>
        </a>
        <div class="top">
          {can('devices:core:read') && <Finder />}
          <Health />
          <a
            class="button ghost"
            href={`console/guides#${GUIDES[route().page] ?? ''}`}
            target="_blank"
            aria-label="Guide for this page"
          >
            <Icon of={BookOpen} />
            <span>Guide</span>
          </a>
          <button
            type="button"
            class="ghost toggle"
            aria-label="Pages"
            aria-expanded={isMenuOpen}
            onClick={() => setMenuOpen(!isMenuOpen)}
          >
            <Icon of={Bars} />
          </button>
        </div>
      </header>
      <Navigation onNavigate={() => setMenuOpen(false)} />
      <Main />
    </div>
  );
}

/** The fragment holds the route, so the browser must not follow the link. */
function skipToContent(event: Event) {
  event.preventDefault();
  document.querySelector('main')?.focus();
}

/** Opens the list of machines with a filter. */
function Finder() {
  function onSubmit(event: SubmitEvent) {
    event.preventDefault();
    const form = event.target as HTMLFormElement;
    location.hash = link('nodes', { q: String(new FormData(form).get('q')) });
    form.reset();
  }
  return (
    <form class="search" role="search" onSubmit={onSubmit}>
      <Icon of={Search} />
      <input
        name="q"
        type="search"
        aria-label="Find a node"
        placeholder="Find a node by name, address or user"
        autocapitalize="off"
        autocomplete="off"
        spellcheck={false}
      />
    </form>
  );
}

function Navigation({ onNavigate }: { onNavigate: () => void }) {
  const isListed = (entry: PageEntry) => isReadable(entry) && (entry.path !== 'reviews' || hasReviews());
  const parts = Object.entries(PAGES).map(([heading, pages]) => [heading, pages.filter(isListed)] as const);
  const { user, role, actor } = live.session!;
  const { page } = route();
  const entry = ({ path, title, icon }: PageEntry) => {
    const waiting = COUNTERS[path]?.() ?? 0;
    return (
      <a key={path} href={`#/${path}`} aria-current={path === page ? 'page' : undefined} onClick={onNavigate}>
        <Icon of={icon} />
        {title}
        {waiting > 0 && (
          <span class="counter" title="waiting for you">
            {waiting}
          </span>
        )}
      </a>
    );
  };
  return (
    <nav aria-label="Pages">
      <Switcher />
      {parts.map(([heading, pages]) => pages.length > 0 && [<p>{heading}</p>, pages.map(entry)])}
      <div class="account">
        <span>{user ? `${userName(user)} (${role})` : actor}</span>
        <Button kind="ghost" icon={LogOut} onClick={() => askAboutDraft('Sign out', signOut)}>
          Sign out
        </Button>
      </div>
    </nav>
  );
}

function Main() {
  const { page, id } = route();
  const entry = findPage(page);
  // A session that may not read the machines starts at another page.
  const first = location.hash.length <= 2 && !isReadable(entry!) && Object.values(PAGES).flat().find(isReadable);
  useEffect(() => void (first && first !== entry && replacePage(first.path)), [first]);
  const blocked = blockedUser();
  return (
    <main key={`${page}/${id}`} id="content" tabindex={-1}>
      {blocked ? <BlockedAccount user={blocked} /> : <Content entry={entry} />}
    </main>
  );
}

const Content = ({ entry }: { entry?: PageEntry }) => (
  <>
    <ClosedTailnet />
    <EnforcementNotice />
    {entry && isReadable(entry) && <ManagedNotice page={entry.path} />}
    {!entry && <Page title="Page not found" summary="Choose a page from the navigation." />}
    {entry && !isReadable(entry) && <Unreadable entry={entry} />}
    {entry && isReadable(entry) && <entry.Content />}
    {entry && isReadable(entry) && <HiddenActions entry={entry} />}
  </>
);
