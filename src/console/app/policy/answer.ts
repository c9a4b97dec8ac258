// The server's answer to whether a connection is allowed, and the test that keeps that answer. Pure.

import type { ExplainPolicyResponse } from '../openapi';

export type Explanation = Required<ExplainPolicyResponse>;
export type { CitedRule, ExplainedPairs as Answer } from '../openapi';

/** Returns an entry for `tests`; nothing if the question has no port or no single verdict. A test judges only the rules. */
export function testOf(explanation: Explanation, proto: string) {
  const { port, verdict, answers, unjudgedPairs } = explanation;
  if (port === null || verdict === 'mixed' || unjudgedPairs > 0) return undefined;
  // A policy does not know the names of machines, and writes a user with an at sign.
  const [src, dst] = (['src', 'dst'] as const).map((side) => {
    const [asked, end] = [explanation[side], answers[0]?.pairs[0]?.[side]];
    if (asked.toLowerCase().split('.')[0] === end?.name) return end.ipAddresses[0];
    return asked === end?.user && !asked.includes('@') ? `${asked}@` : asked;
  });
  const isRenamed = !src.startsWith(explanation.src) || !dst.startsWith(explanation.dst);
  return {
    value: { src, proto: proto || undefined, [verdict === 'denied' ? 'deny' : 'accept']: [`${dst}:${port}`] },
    comment: isRenamed ? `${explanation.src} to ${explanation.dst}` : '',
  };
}
