/**
 * Moves the client away from a member that hangs or is partitioned. A client that only watches would otherwise take the
 * member's silence for an absence of changes. HTTP/2 pings are too slow for this: etcd allows only one in five seconds.
 *
 * A slow member is not a hung one, and probes and new connections would slow it down further. So a member that answers
 * calls is not probed. After a slow response, the client waits longer before it reports that no member serves, but it
 * still moves as soon as another member responds and its own does not.
 */
import { type Clock, sleep, within } from '@flotilla/base';
import type { Answer } from './caller.ts';
import type { Endpoint, Endpoints } from './endpoints.ts';
import { isPassing } from './errors.ts';

const probePeriodMs = 1000;
const probeTimeoutMs = { least: 750, most: 3000 };
/** A second probe may take this many times as long as the latest response did. */
const timeoutFactor = 4;

/** Probes the endpoint in use until the client is closed. Never rejects. */
export async function probeEndpoints(
  endpoints: Endpoints,
  clock: Clock,
  report: (isServing: boolean) => void,
  lastAnswer: () => Answer | undefined,
): Promise<void> {
  const { closed } = endpoints;
  let probed = { atMs: -Infinity, tookMs: 0 };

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
    const { least, most } = probeTimeoutMs;
    const timeoutMs = Math.min(Math.max(least, Math.ceil(timeoutFactor * tookMs)), most);
    const isWell = (await serves(suspect, least, closed)) || lastAnswer() !== answer;
    const serving = isWell ? suspect : await findServing(endpoints, suspect, { clock, timeoutMs });
    report(serving !== undefined);
    if (serving === suspect) probed = { atMs: clock.monotonicMs(), tookMs: clock.monotonicMs() - sentMs };
    else if (serving && !moved.aborted && lastAnswer() === answer)
      endpoints.moveTo(serving, `${suspect.name} does not serve`);
  }
}

/** Asks all members, and prefers the suspect. It is asked again, because a probe also times out if this process is busy. */
async function findServing(
  { all, closed }: Endpoints,
  suspect: Endpoint,
  { clock, timeoutMs }: { readonly clock: Clock; readonly timeoutMs: number },
): Promise<Endpoint | undefined> {
  const ask = async (endpoint: Endpoint): Promise<Endpoint> => {
    if (await serves(endpoint, timeoutMs, closed)) return endpoint;
    throw new Error(`${endpoint.name} does not serve`);
  };
  const own = ask(suspect);
  const first = Promise.any([own, ...all.filter((other) => other !== suspect).map(ask)]).catch(() => undefined);
  const quickly = own.catch(() => undefined);
  return (await within(quickly, { clock, signal: closed, timeoutMs: probeTimeoutMs.least })) ?? (await first);
}

/** A refusal, such as for missing credentials, also shows that the member responds. */
function serves({ cluster }: Endpoint, timeoutMs: number, signal: AbortSignal): Promise<boolean> {
  return cluster.MemberList({ linearizable: true }, { timeoutMs, signal, metadata: { hasleader: 'true' } }).then(
    () => true,
    (error: unknown) => !isPassing(error),
  );
}

/** Waits without keeping the process running. */
function idle(clock: Clock, delayMs: number): Promise<void> {
  return new Promise((resolve) => void clock.after(delayMs, resolve, { unref: true }));
}
