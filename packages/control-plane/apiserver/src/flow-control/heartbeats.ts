/**
 * Gathers the Lease renewals of a large cluster. 5,000 nodes send one every 2 ms. Served one by one, each would wake the store, its disk,
 * its peers and every watcher, and that costs several times as much as the write itself. So once they come faster than `busyCount` in a
 * period, they wait for its end and are served together. A node has tens of seconds to renew its Lease.
 *
 * Bound: `maxWaitingHeartbeats` in a period. Further renewals do not wait, and go on to priority and fairness at once.
 */
import type { Clock } from '@flotilla/base';
import type { Attributes } from '../request/attributes.ts';

const periodMs = 100;
const busyCount = 5;
/** Twenty times what 5,000 nodes send in a period. A larger batch would save nothing more. */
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

/** Gathers the renewals that reach one server. */
export class HeartbeatBatcher {
  readonly #clock: Clock;
  /** Undefined while no renewals arrive, so that an idle server has no timer. */
  #period: Period | undefined;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Counts a renewal. Returns a promise if it has to wait. */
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
