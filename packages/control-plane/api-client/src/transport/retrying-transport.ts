/**
 * Retries calls that the server throttled with HTTP 429, or gave up with a ServerTimeout while its caches were behind.
 * Such a call had no effect, so even a write is safe to repeat.
 * As in client-go, Retry-After is honored and the number of attempts is limited.
 */
import { ApiError } from '@flotilla/api';
import { type Clock, type Randomness, retry } from '@flotilla/base';
import { isTooManyRequests } from './errors.ts';
import type { CallOptions, Transport } from './transport.ts';

const triesMax = 10;

export function retryingTransport(
  transport: Transport,
  { clock, randomness }: { readonly clock: Clock; readonly randomness: Randomness },
): Transport {
  const withRetries = async <T>({ signal }: CallOptions, call: () => Promise<T>): Promise<T> => {
    // Most calls succeed at once, and should not pay for a loop.
    try {
      return await call();
    } catch (first) {
      let last = first;
      const retries = (error: unknown): boolean => waitOf((last = error)) > 0;
      // Jitter prevents calls that were throttled at the same time from being retried at the same time.
      const delayAfter = (error: unknown): number => waitOf(error) * 1_000 * (1 + randomness.next() / 2);
      const attempt = (number: number): Promise<T> => (number === 1 ? Promise.reject(first as Error) : call());
      return await retry(attempt, { clock, signal, maxAttempts: triesMax, retries, delayAfter }).catch(() => {
        throw last;
      });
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
 * Returns the number of seconds that the server wants the client to wait before a retry. Returns 0 if the server does
 * not request a retry, for example when a PodDisruptionBudget blocks an eviction.
 */
function waitOf(error: unknown): number {
  if (!(error instanceof ApiError) || (error.reason !== 'ServerTimeout' && !isTooManyRequests(error))) return 0;
  return error.status.details?.retryAfterSeconds ?? 0;
}
