// CPU time of a page's main thread by the kind of work, from a trace of Chromium.

const CATEGORIES = ['devtools.timeline', 'disabled-by-default-devtools.timeline', 'v8', 'v8.execute'];

/** Names of trace events. An event that none matches belongs to the event around it. */
const KINDS = {
  script: /^(FunctionCall|RunMicrotasks|EvaluateScript|v8\.(compile|evaluate)Module)$/,
  style: /^UpdateLayoutTree$/,
  layout: /^Layout$/,
  paint: /^(PrePaint|Paint|Layerize|Commit)$/,
  'garbage collection': /^M(in|aj)orGC$/,
  other: /^RunTask$/,
};

/** Returns a text with the milliseconds of each kind, divided by `steps`. */
function summarise(events, steps = 1) {
  const { pid, tid } = events.findLast((event) => event.name === 'Layout');
  const own = events.filter((event) => event.pid === pid && event.tid === tid && event.tdur);
  const microseconds = Object.fromEntries(Object.keys(KINDS).map((kind) => [kind, 0]));
  const around = [];
  for (const { name, ts, dur, tdur } of own.sort((a, b) => a.ts - b.ts || b.dur - a.dur)) {
    const kind = Object.keys(KINDS).find((kind) => KINDS[kind].test(name));
    if (!kind) continue;
    while (around.at(-1)?.end <= ts) around.pop();
    if (around.length > 0) microseconds[around.at(-1).kind] -= tdur;
    microseconds[kind] += tdur;
    around.push({ kind, end: ts + dur });
  }
  return Object.entries(microseconds)
    .map(([kind, time]) => `${kind} ${(time / steps / 1000).toFixed(1)} ms`)
    .join(', ');
}

/** Returns the events of a page while `action` runs. */
async function trace(page, action) {
  const browser = page.context().browser();
  await browser.startTracing(page, { categories: CATEGORIES });
  await action();
  return JSON.parse(await browser.stopTracing()).traceEvents;
}

module.exports = { summarise, trace };
