/** Tests when the probe moves a client to another member. */
import { createManualClock } from '@flotilla/base';
import { RpcError, StatusCode } from '@flotilla/wire';
import t from 'tap';
import { probeEndpoints } from '../dist/endpoint-probe.js';
import type { Endpoint, Endpoints } from '../dist/endpoints.js';

const { DEADLINE_EXCEEDED: silent, UNAVAILABLE: leaderless, UNAUTHENTICATED: refused } = StatusCode;

/** Each case lists the failures with which three members respond before they succeed. The client starts on member 0. */
const cases: readonly [string, StatusCode[][], string[]][] = [
  ['leaves a hung member for one that serves', [[silent, silent], [leaderless], []], ['2']],
  ['stays after a single timeout', [[silent], [], []], []],
  ['stays if no member serves', [[leaderless, leaderless], [leaderless], [silent]], []],
  ['stays with a member that asks for a login', [[refused, refused], [], []], []],
];

for (const [title, failures, expected] of cases) {
  t.test(`the endpoint probe ${title}`, async (t) => {
    const [clock, closing, moves] = [createManualClock(), new AbortController(), [] as string[]];
    const reports: boolean[] = [];
    const respond = (status?: StatusCode) => (status ? Promise.reject(new RpcError(status, '')) : Promise.resolve());
    const all = failures.map((statuses, i) => ({
      name: String(i),
      cluster: { MemberList: () => respond(statuses.shift()) },
    }));
    const moveTo = ({ name }: Endpoint) => moves.push(name);
    const endpoints = { all, current: () => all[0], moveTo, moved: closing.signal, closed: closing.signal };
    const probing = probeEndpoints(endpoints as unknown as Endpoints, clock, (isServing) => reports.push(isServing));
    await clock.advance(1000);
    closing.abort();
    await probing;
    t.strictSame({ moves, reports }, { moves: expected, reports: [title !== 'stays if no member serves'] });
  });
}
