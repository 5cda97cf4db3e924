/** Tests when the probe moves a client to another member. */
import { createManualClock, sleep } from '@flotilla/base';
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

t.test('a member is probed only a second after its latest response', async (t) => {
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
    [4000, 750],
    [5000, 750],
  ]);
  t.strictSame(new Set(reports), new Set([true]));
});

/** Probes two members that take these times to respond, after a response that took 2 s. Returns the first outcome. */
async function probeAfterSlowAnswer(...responseMs: readonly number[]) {
  const [clock, closing] = [createManualClock(), new AbortController()];
  const startMs = clock.monotonicMs();
  const all = responseMs.map((tookMs) => ({
    cluster: {
      async MemberList(_: unknown, { timeoutMs }: { timeoutMs: number }) {
        await sleep(clock, Math.min(tookMs, timeoutMs), closing.signal);
        if (tookMs > timeoutMs) throw new RpcError(silent, '');
      },
    },
  }));
  const outcome: { isServing?: boolean; movedAtMs?: number } = {};
  const moveTo = () => (outcome.movedAtMs ??= clock.monotonicMs() - startMs);
  const endpoints = { all, current: () => all[0], moveTo, moved: closing.signal, closed: closing.signal };
  const answer = { endpoint: all[0], atMs: startMs, tookMs: 2000 } as unknown as Answer;
  const report = (isServing: boolean) => (outcome.isServing ??= isServing);
  const probing = probeEndpoints(endpoints as unknown as Endpoints, clock, report, () => answer);
  await clock.advance(5000);
  closing.abort();
  await probing;
  return outcome;
}

t.test('after a slow response, a client leaves a hung member as fast as ever, but stays among slow ones', async (t) => {
  t.strictSame(await probeAfterSlowAnswer(Infinity, 1), { isServing: true, movedAtMs: 2500 });
  t.strictSame(await probeAfterSlowAnswer(2000, 2500), { isServing: true });
  t.strictSame(await probeAfterSlowAnswer(Infinity, Infinity), { isServing: false });
});
