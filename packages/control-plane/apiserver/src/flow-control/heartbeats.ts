/**
 * Batches the node Lease renewals of a large cluster. With 5,000 nodes, one renewal arrives every 2 ms. Served
 * individually, each would wake the store, its disk, its peers and every watcher, which costs several times as much as
 * the write itself. So when more than `busyCount` renewals arrive in one period, they wait until the period ends and
 * are served together. The delay is harmless, because a node has tens of seconds to renew its Lease.
 *
 * At most `maxWaitingHeartbeats` renewals wait in each period. Further renewals go directly to priority and fairness.
 */
import type { Clock } from '@flotilla/base';
import type { Attributes } from '../request/attributes.ts';

const periodMs = 100;
const busyCount = 5;
/**
 * Maximum number of node Lease renewals that are held back until the end of a batching period. This is twenty times
 * what 5,000 nodes send in a period, and a larger batch would not save more work.
 */
const maxWaitingHeartbeats = 1_000;

interface Period {
  count: number;
  waiting: number;
  readonly followsBusyOne: boolean;
  readonly end: Promise<void>;
}

export function isHeartbeat(attributes: Attributes): boolean {
  if (attributes.type === 'path') return false;
  return attributes.namespace === 'kube-node-lease' && attributes.resource === 'leases' && attributes.verb === 'update';
}

/** Batches the node Lease renewals that reach one API server. */
export class HeartbeatBatcher {
  readonly #clock: Clock;
  /** The current batching period. Undefined while no renewals arrive, so that an idle server runs no timer. */
  #period: Period | undefined;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /**
   * Counts a Lease renewal. Returns a promise to await if the renewal must wait for the end of the current batching
   * period, and otherwise undefined.
   */
  gather(): Promise<void> | undefined {
    const period = (this.#period ??= this.#beginPeriod({ followsBusyOne: false }));
    const isBusy = ++period.count > busyCount || period.followsBusyOne;
    if (!isBusy || period.waiting >= maxWaitingHeartbeats) return undefined;
    period.waiting++;
    return period.end;
  }

  #beginPeriod({ followsBusyOne }: Pick<Period, 'followsBusyOne'>): Period {
    const end = new Promise<void>((resolve) => {
      this.#clock.after(periodMs, () => {
        this.#period = period.count > busyCount ? this.#beginPeriod({ followsBusyOne: true }) : undefined;
        resolve();
      });
    });
    const period = { count: 0, waiting: 0, followsBusyOne, end };
    return period;
  }
}
