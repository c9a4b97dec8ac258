// Live picture of the replicas, their clients, and the replication from the leader.

import type { ClusterStatus, Member } from '../types';
import { count, rate } from '../text';
import { readHistory } from './recent';
import { trafficOf } from './timeline';

const [WIDTH, HEIGHT, RADIUS, MARGIN] = [480, 300, 34, 62];

export function Picture({ status }: { status: ClusterStatus }) {
  const { members } = status;
  const placed = members.map((member, index) => ({ member, ...place(index, members.length) }));
  const leader = placed.find(({ member }) => member.id === status.leader && member.reachable && status.quorum);
  const clients = members.reduce((sum, member) => sum + streamsOf(member), 0);
  const history = readHistory().data;
  const relayed = ({ id, reachable }: Member) => {
    const last = reachable && history && trafficOf(history, id).at(-1);
    return last ? `, relaying ${rate(last.value)}` : '';
  };
  return (
    <svg
      class="picture card"
      viewBox={`0 0 ${WIDTH} ${HEIGHT}`}
      role="img"
      aria-label={`${count(members.length, 'replica')}; see the table below for details`}
    >
      {leader &&
        placed.map(
          ({ member, x, y }) =>
            member !== leader.member && (
              <line
                key={member.id}
                class={member.reachable ? 'flowing' : 'broken'}
                x1={leader.x}
                y1={leader.y}
                x2={x}
                y2={y}
              />
            ),
        )}
      {placed.map(({ member, x, y }) => (
        <g
          key={member.id}
          class={!member.reachable ? 'down' : member === leader?.member ? 'leader' : 'up'}
          transform={`translate(${x} ${y})`}
        >
          <circle class="body" r={RADIUS} />
          <circle
            class="share"
            r={RADIUS + 6}
            pathLength={1}
            style={{ strokeDasharray: `${clients && streamsOf(member) / clients} 1` }}
          />
          <text class="name" y={-1}>
            {member.name.length > 8 ? `…${member.name.slice(-7)}` : member.name}
          </text>
          <text y={15}>
            {!member.reachable ? 'down' : member === leader?.member ? 'leader' : member.voter ? 'voter' : 'non-voting'}
          </text>
          <text y={y < HEIGHT / 2 ? -RADIUS - 14 : RADIUS + 23}>
            {count(streamsOf(member), 'client') + relayed(member)}
          </text>
        </g>
      ))}
    </svg>
  );
}

const streamsOf = (member: Member) => (member.reachable && member.announced?.streams) || 0;

/** Spreads the replicas over an ellipse that fills the picture. */
function place(index: number, total: number) {
  if (total === 1) return { x: WIDTH / 2, y: HEIGHT / 2 };
  const angle = (at: number) => (2 * Math.PI * at) / total;
  const lowest = -Math.cos(angle(Math.floor(total / 2)));
  const part = (1 - Math.cos(angle(index))) / (1 + lowest);
  return {
    x: WIDTH / 2 + (WIDTH / 2 - MARGIN - 30) * Math.sin(angle(index)),
    y: MARGIN + 6 + (HEIGHT - 2 * MARGIN - 12) * part,
  };
}
