/** Decides from the load how many processes an API server should have. */
import type { ResourceLimits } from '@flotilla/base';
import { processExtraBytes } from '../request/client-memory.ts';

/** The interval at which the load is measured, unless the server is idle. */
export const loadPeriodMs = 1_000;
/** A process is added when the average event loop has been busier than this in `busyPeriods` periods in a row. */
const busyLoad = 0.6;
/** A cluster's start keeps an API server busy for less than this. */
const busyPeriods = 3;
/** A process is removed when the others would be less busy than this, now and on average over `calmPeriods`. */
const calmLoad = 0.3;
const calmPeriods = 60;
const mostProcesses = 8;

export interface Capacity extends ResourceLimits {
  /** The resident memory of the primary, whose caches a worker would copy. */
  readonly ownBytes: number;
}

export interface Scaling {
  /**
   * Returns the number of processes that the server should have.
   * @param loads the share of the last period in which each serving process was busy
   */
  decide(loads: readonly number[], capacity: () => Capacity): number;
  /** Returns true if no decision depends on the next period, so that measuring can pause. */
  isSettled(): boolean;
}

/** Half of the cores are left for the store, the controllers and the pods. */
const maxProcessesFor = (cores: number): number => Math.max(1, Math.min(Math.floor(cores / 2), mostProcesses));

/** Free memory alone is not enough under a memory limit, because the running processes may yet fill their budgets. */
function hasRoomFor(count: number, { cores, availableBytes, memoryLimitBytes, ownBytes }: Capacity): boolean {
  const isFree = availableBytes > 2 * ownBytes + processExtraBytes;
  return count <= maxProcessesFor(cores) && isFree && count * (ownBytes + processExtraBytes) <= memoryLimitBytes;
}

const sumOf = (loads: readonly number[]): number => loads.reduce((sum, load) => sum + load, 0);

export function createScaling(): Scaling {
  let busy = 0;
  /** The total load in each of the last periods since a process was added. */
  let recent: readonly number[] = [];
  return {
    decide(loads, capacity) {
      const { length: count } = loads;
      const total = sumOf(loads);
      recent = [...recent, total].slice(-calmPeriods);
      busy = total > busyLoad * count ? busy + 1 : 0;
      const isCalm = Math.max(total, sumOf(recent) / calmPeriods) < calmLoad * (count - 1);
      if (isCalm && recent.length === calmPeriods) return count - 1;
      if (busy < busyPeriods) return count;
      [busy, recent] = [0, []];
      return hasRoomFor(count + 1, capacity()) ? count + 1 : count;
    },
    isSettled: () => busy === 0,
  };
}
