/**
 * Retries calls that were throttled (429). The server never started such a call, so any call is safe to repeat. Like
 * client-go, it honors Retry-After and limits the attempts.
 */
import { ApiError } from '@flotilla/api';
import { type Clock, type Randomness, sleep } from '@flotilla/base';
import { isAborted, isTooManyRequests } from './errors.ts';
import type { CallOptions, Transport } from './transport.ts';

const triesMax = 10;

export function retryingTransport(
  transport: Transport,
  { clock, randomness }: { readonly clock: Clock; readonly randomness: Randomness },
): Transport {
  const withRetries = async <T>({ signal }: CallOptions, call: () => Promise<T>): Promise<T> => {
    for (let tries = 1; ; tries++) {
      try {
        return await call();
      } catch (error) {
        const seconds = waitOf(error);
        if (seconds === 0 || tries === triesMax || isAborted(signal)) throw error;
        // Jitter keeps calls that were throttled together from being retried together.
        await sleep(clock, seconds * 1_000 * (1 + randomness.next() / 2), signal);
        if (isAborted(signal)) throw error;
      }
    }
  };
  const { writeMany } = transport;
  return {
    ...transport,
    get: (ref, options) => withRetries(options, () => transport.get(ref, options)),
    list: (ref, options) => withRetries(options, () => transport.list(ref, options)),
    create: (ref, object, options) => withRetries(options, () => transport.create(ref, object, options)),
    ...(writeMany && { writeMany: (writes, options) => withRetries(options, () => writeMany(writes, options)) }),
    update: (ref, object, options) => withRetries(options, () => transport.update(ref, object, options)),
    patch: (ref, patch, options) => withRetries(options, () => transport.patch(ref, patch, options)),
    delete: (ref, body, options) => withRetries(options, () => transport.delete(ref, body, options)),
  };
}

/**
 * Returns the seconds to wait. 0: the server does not ask for a retry, as when a disruption budget blocks an eviction.
 */
function waitOf(error: unknown): number {
  if (!(error instanceof ApiError) || !isTooManyRequests(error)) return 0;
  return error.status.details?.retryAfterSeconds ?? 0;
}
