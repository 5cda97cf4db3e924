/**
 * Retries calls that the server refused as too many. Such a call was never started, so any call may be repeated. Like
 * client-go, it waits as long as the server asks, and gives up after some tries.
 */
import { ApiError } from '@flotilla/api';
import { type Clock, type Randomness, sleep } from '@flotilla/base';
import { isAborted, isTooManyRequests } from './errors.ts';
import type { CallOptions, Transport } from './transport.ts';

const triesMax = 10;

export function patientTransport(
  transport: Transport,
  { clock, randomness }: { readonly clock: Clock; readonly randomness: Randomness },
): Transport {
  const patiently = async <T>({ signal }: CallOptions, call: () => Promise<T>): Promise<T> => {
    for (let tries = 1; ; tries++) {
      try {
        return await call();
      } catch (error) {
        const seconds = waitOf(error);
        if (seconds === 0 || tries === triesMax || isAborted(signal)) throw error;
        // Add jitter, so that calls that were refused together are not retried together.
        await sleep(clock, seconds * 1_000 * (1 + randomness.next() / 2), signal);
        if (isAborted(signal)) throw error;
      }
    }
  };
  const { createMany } = transport;
  return {
    ...transport,
    get: (ref, options) => patiently(options, () => transport.get(ref, options)),
    list: (ref, options) => patiently(options, () => transport.list(ref, options)),
    create: (ref, object, options) => patiently(options, () => transport.create(ref, object, options)),
    ...(createMany && {
      createMany: (creations, options) => patiently(options, () => createMany(creations, options)),
    }),
    update: (ref, object, options) => patiently(options, () => transport.update(ref, object, options)),
    patch: (ref, patch, options) => patiently(options, () => transport.patch(ref, patch, options)),
    delete: (ref, body, options) => patiently(options, () => transport.delete(ref, body, options)),
  };
}

/**
 * Returns the seconds to wait. 0: the server does not ask for a retry, as when a disruption budget blocks an eviction.
 */
function waitOf(error: unknown): number {
  if (!(error instanceof ApiError) || !isTooManyRequests(error)) return 0;
  return error.status.details?.retryAfterSeconds ?? 0;
}
