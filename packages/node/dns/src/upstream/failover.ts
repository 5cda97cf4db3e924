/**
 * Queries the upstream DNS servers in order. The next server is queried when the previous one has failed or has not
 * responded for a while, but a late response is still accepted. A server that is down keeps its position in the order,
 * because it may resolve names that the other servers do not. Only the first query waits long for such a server.
 */
import { type Clock, type Logger, within } from '@flotilla/base';
import type { Protocol } from '../protocol/transports.ts';
import { parseNameServer } from './name-server.ts';
import { askServer } from './upstream.ts';

/** The total timeout of a query, the same as in the C library's resolver. */
const timeoutMs = 5000;
const nextServerMs = 1500;
/**
 * The shorter delay before the next server is tried, which applies if a server has failed to respond within the last
 * `silenceMemoryMs`.
 */
const nextServerAfterSilenceMs = 250;
const silenceMemoryMs = 30_000;

export interface FailoverOptions {
  readonly serverPort?: number;
  readonly clock: Clock;
  readonly logger: Logger;
}

/** Sends a query to the upstream servers and returns the first usable response, or undefined if there is none. */
export type Ask = (
  question: Buffer,
  upstream: { readonly servers: readonly string[]; readonly protocol: Protocol },
) => Promise<Buffer | undefined>;

export function createFailover({ serverPort: port = 53, clock, logger }: FailoverOptions): Ask {
  /**
   * Maps each server that recently did not respond to a monotonic time. Until that time, a query waits only briefly for
   * the server before it tries the next one.
   */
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
      const limit = { clock, signal, timeoutMs: wasSilent ? nextServerAfterSilenceMs : nextServerMs };
      const isSilent =
        !(await within(
          attempt.then(() => true),
          limit,
        )) && !signal.aborted;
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
