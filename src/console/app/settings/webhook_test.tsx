// Result of a webhook's test event.

import { useEffect, useState } from 'preact/hooks';
import { call } from '../api';
import type { Webhook } from '../openapi_v2';
import { Message, Notice } from '../ui';

const POLL_MS = 500;

/** Asks by itself, because a response that the page has kept can be older than the test. */
export function TestResult({ route }: { route: string }) {
  const [webhook, setWebhook] = useState<Webhook | undefined>(undefined);
  useEffect(() => {
    let isWanted = true;
    async function poll() {
      const current = await call<Webhook>(`GET ${route}`).catch(() => undefined);
      if (!isWanted) return;
      setWebhook(current);
      if (current?.queuedEvents !== 0) timer = setTimeout(poll, POLL_MS);
    }
    let timer = setTimeout(poll);
    return () => ((isWanted = false), clearTimeout(timer));
  }, []);
  if (webhook?.queuedEvents === 0) return <Notice tone="good">The endpoint has accepted the test event.</Notice>;
  const reason = webhook?.paused || webhook?.failure;
  if (!reason) return <p role="status">Waiting for the endpoint…</p>;
  return (
    <Notice tone="warn">
      The event was not delivered, and stays in the queue: <Message text={reason} />
    </Notice>
  );
}
