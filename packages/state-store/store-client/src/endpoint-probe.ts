/**
 * Moves the client away from a member that hangs or is partitioned. A client that only watches would otherwise take the
 * member's silence for an absence of changes. HTTP/2 pings are too slow for this: etcd allows only one in five seconds.
 */
import { type Clock, sleep } from '@flotilla/base';
import { isPassing } from './caller.ts';
import type { Endpoint, Endpoints } from './endpoints.ts';

const probePeriodMs = 1000;
const probeTimeoutMs = 750;

/** Probes the endpoint in use until the client is closed. Never rejects. */
export async function probeEndpoints(
  endpoints: Endpoints,
  clock: Clock,
  report: (isServing: boolean) => void,
): Promise<void> {
  const { closed } = endpoints;
  const options = { timeoutMs: probeTimeoutMs, signal: closed, metadata: { hasleader: 'true' } };
  // A refusal, such as for missing credentials, also shows that the member responds.
  const isServing = ({ cluster }: Endpoint): Promise<boolean> =>
    cluster.MemberList({ linearizable: true }, options).then(
      () => true,
      (error: unknown) => !isPassing(error),
    );

  for (;;) {
    // A failover has moments without any connection, in which only this timer keeps the process running.
    await (endpoints.all.length > 1 ? sleep(clock, probePeriodMs, closed) : idle(clock, probePeriodMs));
    if (closed.aborted) return;
    const { moved } = endpoints;
    const suspect = endpoints.current();
    if (await isServing(suspect)) {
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
