// Start of the console.

import './styles/base.css';
import './styles/frame.css';
import './styles/controls.css';
import './styles/content.css';
import './styles/guides.css';
import './styles/print.css';
import { render } from 'preact';
import { useLayoutEffect } from 'preact/hooks';
import { storedKey } from './api';
import { NoQuorum } from './cluster/no_quorum';
import { OpenQuestion } from './effects';
import { OpenDialog, closeDialog } from './form';
import { Frame } from './frame';
import { live, startProbes } from './live';
import { blockedUser } from './obstacles';
import { Outage } from './outage';
import { redraw, useRedraw } from './redraw';
import { route } from './route';
import { areSettingsOld, loadSettings, refreshSettings } from './settings';
import { SignIn, SigningIn, adoptSignIn, finishSignIn } from './sign_in';
import { joinTabs } from './tabs';

const isSignedIn = () => storedKey() !== null && !live.refusal;

function App() {
  useRedraw();
  live.confirmedAt = Infinity;
  // A dialog can show a secret, which the next session must not see.
  useLayoutEffect(() => void (isSignedIn() || closeDialog()), [isSignedIn()]);
  // Another session can take the rights away that an open form needs.
  const isBlocked = !!(blockedUser() || live.session?.tailnetState);
  useLayoutEffect(() => void (isBlocked && closeDialog()), [isBlocked]);
  if (!isSignedIn()) return <SignIn />;
  // The outage is last, because it needs the age of the page's data.
  return (
    <>
      {live.session && <Frame />}
      {!live.session && live.outage?.replicas && (
        <main class="frameless">
          <NoQuorum replicas={live.outage.replicas} />
        </main>
      )}
      <OpenDialog />
      <OpenQuestion />
      <Outage />
    </>
  );
}

function followLocation() {
  let shown = route();
  addEventListener('hashchange', () => {
    // A link that is pasted into an open console does not load the page again.
    if (route().page === 'sign-in') return location.reload();
    const isNewPage = shown.page !== route().page || shown.id !== route().id;
    shown = route();
    closeDialog();
    redraw();
    if (!isNewPage) return;
    scrollTo(0, 0);
    queueMicrotask(() => document.querySelector('main')?.focus({ preventScroll: true }));
  });
}

async function start() {
  const root = document.getElementById('app')!;
  const settings = loadSettings();
  await joinTabs(isSignedIn, adoptSignIn);
  if (route().page === 'sign-in') {
    render(<SigningIn />, root);
    await finishSignIn();
  }
  followLocation();
  let hasSettings = false;
  startProbes((hasChanged) => hasSettings && (hasChanged || areSettingsOld()) && refreshSettings());
  await settings;
  hasSettings = true;
  render(<App />, root);
}

start();
