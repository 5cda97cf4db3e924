/** Tests when the probe moves a client to another member. */
import { createManualClock } from '@flotilla/base';
import { RpcError, StatusCode } from '@flotilla/wire';
import t from 'tap';
import type { Answer } from '../dist/caller.js';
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
    const report = (isServing: boolean) => reports.push(isServing);
    const probing = probeEndpoints(endpoints as unknown as Endpoints, clock, report, () => undefined);
    await clock.advance(1000);
    closing.abort();
    await probing;
    t.strictSame({ moves, reports }, { moves: expected, reports: [title !== 'stays if no member serves'] });
  });
}

t.test('a member is probed only a second after its latest response, and gets more time if that was slow', async (t) => {
  const [clock, closing] = [createManualClock(), new AbortController()];
  const startMs = clock.monotonicMs();
  const probes: [atMs: number, timeoutMs: number][] = [];
  const MemberList = async (_: unknown, { timeoutMs }: { timeoutMs: number }) =>
    void probes.push([clock.monotonicMs() - startMs, timeoutMs]);
  const endpoint = { cluster: { MemberList } } as unknown as Endpoint;
  const endpoints = { all: [endpoint, {}], current: () => endpoint, closed: closing.signal } as unknown as Endpoints;
  let answer: Answer | undefined;
  const reports: boolean[] = [];
  const report = (isServing: boolean) => reports.push(isServing);
  const probing = probeEndpoints(endpoints, clock, report, () => answer);
  for (let call = 0; call < 5; call++) {
    await clock.advance(600);
    answer = { endpoint, atMs: clock.monotonicMs(), tookMs: 600 };
  }
  await clock.advance(2000);
  closing.abort();
  await probing;
  t.strictSame(probes, [
    [4000, 2400],
    [5000, 750],
  ]);
  t.strictSame(new Set(reports), new Set([true]));
});
