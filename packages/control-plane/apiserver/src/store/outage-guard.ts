/**
 * Keeps requests from hanging on a store that is known to be down. After the readiness check has timed out twice in a
 * row, store calls fail immediately until the check passes again. Watches, and reads that a cache can serve, are not
 * affected.
 */
import { OperatingError, errorMessageOf } from '@flotilla/base';
import type { EtcdClient, Kv } from '@flotilla/store-client';

/**
 * The number of consecutive failed checks that count as an outage. A single timeout may be caused by a leader election
 * or by a pause of this process.
 */
const failuresOfAnOutage = 2;

export interface GuardedStore {
  /**
   * The guarded store client. During an outage, its reads and writes fail with `ETCD_UNAVAILABLE` without being sent.
   */
  readonly client: EtcdClient;
  /**
   * The readiness check, which reads from the store even during an outage. A check that is aborted through its signal
   * is not counted as a failure.
   */
  readonly check: (signal: AbortSignal) => Promise<void>;
}

export function guardAgainstOutage(client: EtcdClient): GuardedStore {
  let failures = 0;
  let reason = '';
  const guard =
    <Request, Limits, Response>(call: (request: Request, limits?: Limits) => Promise<Response>) =>
    (request: Request, limits?: Limits): Promise<Response> =>
      failures < failuresOfAnOutage
        ? call(request, limits)
        : Promise.reject(
            new OperatingError(
              'ETCD_UNAVAILABLE',
              `this API server is not ready, because the store does not answer: ${reason}`,
            ),
          );
  const { range, put, deleteRange, txn } = client.kv;
  const kv: Kv = {
    ...client.kv,
    range: guard(range),
    put: guard(put),
    deleteRange: guard(deleteRange),
    txn: guard(txn),
  };
  return {
    client: { ...client, kv },
    async check(signal) {
      try {
        await range({ key: '/registry/health', countOnly: true }, { signal });
        failures = 0;
      } catch (error) {
        if (!signal.aborted) [failures, reason] = [failures + 1, errorMessageOf(error)];
        throw error;
      }
    },
  };
}
