// The server's answer to whether a connection is allowed, and the test that keeps that answer. Pure.

export interface Explanation {
  src: string;
  /** Without the port. */
  dst: string;
  port: number | null;
  verdict: 'allowed' | 'denied' | 'mixed';
  unjudgedPairs: number;
  moreAnswers: number;
  answers: Answer[];
}

export interface Answer {
  allowed: boolean;
  pairs: { src: End; dst: End }[];
  morePairs: number;
  rules: CitedRule[];
  close: CitedRule[];
  logins: CitedRule[];
  notes: string[];
}

interface End {
  name: string;
  user: string;
  ipAddresses: string[];
}

export interface CitedRule {
  line: number;
  text: string;
  reason: string;
}

/** Returns an entry for `tests`; nothing if the question has no port or no single verdict. */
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
    value: { src, proto: proto || undefined, [verdict === 'allowed' ? 'accept' : 'deny']: [`${dst}:${port}`] },
    comment: isRenamed ? `${explanation.src} to ${explanation.dst}` : '',
  };
}
