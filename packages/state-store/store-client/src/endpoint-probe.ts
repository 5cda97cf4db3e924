/**
 * Moves the client away from a member that hangs or is partitioned. A client that only watches would otherwise take the
 * member's silence for an absence of changes. HTTP/2 pings are too slow for this: etcd allows only one in five seconds.
 *
 * A slow member is not a hung one, and probes and new connections would slow it down further. So a member that answers
 * calls is not probed, and a probe waits longer after a slow response.
 */
import { type Clock, sleep } from '@flotilla/base';
import { type Answer, isPassing } from './caller.ts';
import type { Endpoint, Endpoints } from './endpoints.ts';

const probePeriodMs = 1000;
const probeTimeoutMs = { least: 750, most: 3000 };
/** A probe may take this many times as long as the latest response did. */
const timeoutFactor = 4;

/** Probes the endpoint in use until the client is closed. Never rejects. */
export async function probeEndpoints(
  endpoints: Endpoints,
  clock: Clock,
  report: (isServing: boolean) => void,
  lastAnswer: () => Answer | undefined,
): Promise<void> {
  const { closed } = endpoints;
  const options = { timeoutMs: probeTimeoutMs.least, signal: closed, metadata: { hasleader: 'true' } };
  let probed = { atMs: -Infinity, tookMs: 0 };
  // A refusal, such as for missing credentials, also shows that the member responds.
  const isServing = ({ cluster }: Endpoint): Promise<boolean> =>
    cluster.MemberList({ linearizable: true }, options).then(
      () => true,
      (error: unknown) => !isPassing(error),
    );

  for (let delayMs = probePeriodMs; ;) {
    // A failover has moments without any connection, in which only this timer keeps the process running.
    await (endpoints.all.length > 1 ? sleep(clock, delayMs, closed) : idle(clock, delayMs));
    if (closed.aborted) return;
    const { moved } = endpoints;
    const suspect = endpoints.current();
    const [answer, sentMs] = [lastAnswer(), clock.monotonicMs()];
    const dueInMs = answer?.endpoint === suspect ? Math.floor(answer.atMs + probePeriodMs - sentMs) : 0;
    delayMs = dueInMs > 0 ? dueInMs : probePeriodMs;
    if (dueInMs > 0) {
      report(true);
      continue;
    }
    const { tookMs } = answer && answer.atMs > probed.atMs ? answer : probed;
    options.timeoutMs = Math.min(
      Math.max(probeTimeoutMs.least, Math.ceil(timeoutFactor * tookMs)),
      probeTimeoutMs.most,
    );
    if ((await isServing(suspect)) || lastAnswer() !== answer) {
      probed = { atMs: clock.monotonicMs(), tookMs: clock.monotonicMs() - sentMs };
      report(true);
      continue;
    }
    // The suspect is asked again, because the first probe also times out if this process was busy.
    const results = await Promise.all(endpoints.all.map(isServing));
    const serving = endpoints.all.filter((_, index) => results[index]);
    report(serving.length > 0);
    if (serving[0] && !serving.includes(suspect) && !moved.aborted) {
      endpoints.moveTo(serving[0], `${suspect.name} does not serve`);
    }
  }
}

/** Waits without keeping the process running. */
function idle(clock: Clock, delayMs: number): Promise<void> {
  return new Promise((resolve) => void clock.after(delayMs, resolve, { unref: true }));
}
