/**
 * Asks the upstream servers in order. The next one is asked when a server has failed or stayed silent for a while; a
 * late answer still counts. A server that is down keeps its place, because it may know names that the others don't, but
 * only the first query waits long for it.
 */
import { type Clock, type Logger, sleep } from '@flotilla/base';
import type { Protocol } from '../protocol/transports.ts';
import { parseNameServer } from './name-server.ts';
import { askServer } from './upstream.ts';

/** As in the C library's resolver. */
const timeoutMs = 5000;
const nextServerMs = 1500;
/** For a server that was silent within `silenceMemoryMs`. */
const nextServerAfterSilenceMs = 250;
const silenceMemoryMs = 30_000;

export interface FailoverOptions {
  readonly serverPort?: number;
  readonly clock: Clock;
  readonly logger: Logger;
}

/** Resolves to undefined when nobody answers. */
export type Ask = (
  question: Buffer,
  upstream: { readonly servers: readonly string[]; readonly protocol: Protocol },
) => Promise<Buffer | undefined>;

export function createFailover({ serverPort: port = 53, clock, logger }: FailoverOptions): Ask {
  /** Server → the monotonic time until which it counts as silent. */
  const silent = new Map<string, number>();
  return async (question, { servers, protocol }) => {
    const over = new AbortController();
    const { signal } = over;
    const deadline = clock.after(timeoutMs, () => over.abort(), { unref: true });
    const attempts: Promise<void>[] = [];
    let answer: Buffer | undefined;
    for (const host of servers) {
      if (signal.aborted) break;
      const attempt = askServer(question, { host, port, ...parseNameServer(host), protocol }, signal).then((found) => {
        if (!found) return;
        silent.delete(host);
        answer ??= found;
        over.abort();
      });
      attempts.push(attempt);
      const wasSilent = (silent.get(host) ?? 0) > clock.monotonicMs();
      const waited = sleep(clock, wasSilent ? nextServerAfterSilenceMs : nextServerMs, signal);
      const isSilent = await Promise.race([attempt.then(() => false), waited.then(() => !signal.aborted)]);
      if (!isSilent || wasSilent) continue;
      silent.set(host, clock.monotonicMs() + silenceMemoryMs);
      logger.debug('upstream name server did not respond', { server: host });
    }
    await Promise.all(attempts);
    deadline.cancel();
    over.abort();
    return answer;
  };
}
