// A fixed hour of a cluster: the leader b fails for four minutes, and a takes over.
const SAMPLES = 120;
const [FAILED, RETURNED] = [70, 78];

function createHistory() {
  const now = Date.now();
  const time = (index) => new Date(now - (SAMPLES - index) * 30_000).toISOString();
  const sample = (_, index) => {
    const isOutage = index >= FAILED && index < RETURNED;
    const replicas = ['a', 'b', 'c'].map((name, position) => {
      const share = !isOutage ? 1 : name === 'b' ? 0 : 1.5;
      return {
        id: position + 1,
        name,
        reachable: share > 0,
        leader: name === (index < FAILED ? 'b' : 'a'),
        streams: Math.round(share * (70 + index / 5)),
        relayedBytes: Math.round(share * 1e7 * (3 + 2 * Math.sin(index / 9 + position) + Math.sin(index / 2) / 2)),
      };
    });
    return { from: time(index), to: time(index + 1), replicas };
  };
  const events = [
    { time: time(FAILED), kind: 'down', replica: 2, text: 'b stopped responding' },
    { time: time(FAILED), kind: 'leader', replica: 1, text: 'a became the leader' },
    { time: time(RETURNED), kind: 'up', replica: 2, text: 'b came back online' },
  ];
  return { time: time(SAMPLES), samples: Array.from({ length: SAMPLES }, sample), events };
}

module.exports = { createHistory };
