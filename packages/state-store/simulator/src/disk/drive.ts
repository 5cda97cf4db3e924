/** Simulates the drive under a volume: its latency, and whether it is stalled, full or failing. */
import type { Chance } from '../environment/chance.ts';
import type { Process } from '../environment/process.ts';
import type { Scheduler } from '../environment/scheduler.ts';

export interface DriveSpeed {
  readonly writeMs: number;
  readonly syncMs: number;
}

/** The minimum and maximum duration of an operation, as factors of the drive's usual duration. */
const quickest = 0.5;
const slowest = 2;

export class Drive {
  readonly #scheduler: Scheduler;
  readonly #chance: Chance;
  readonly speed: DriveSpeed;
  slowness = 1;
  #isFull = false;
  /** The number of times that the drive has become full. */
  timesFull = 0;
  /**
   * An extra slowdown factor that applies only to syncs. Reads and writes are unaffected, because they use the page
   * cache.
   */
  syncSlowness = 1;
  /** If true, the next sync fails with EIO, and the flag is reset. */
  failsNextSync = false;
  /** The number of failed syncs. `rejections` is the number of disk-full errors. */
  failures = 0;
  rejections = 0;
  #stalledUntilMs = 0;
  #busyUntilMs = 0;

  constructor(options: { readonly scheduler: Scheduler; readonly chance: Chance; readonly speed: DriveSpeed }) {
    this.#scheduler = options.scheduler;
    this.#chance = options.chance;
    this.speed = options.speed;
  }

  get isFull(): boolean {
    return this.#isFull;
  }

  fill(): void {
    if (!this.#isFull) this.timesFull++;
    this.#isFull = true;
  }

  makeSpace(): void {
    this.#isFull = false;
  }

  /**
   * The simulated time at which all requests in flight will have finished. A request that began while the drive was
   * slow or stalled can outlast that fault.
   */
  get busyUntilMs(): number {
    return this.#busyUntilMs;
  }

  /** The maximum duration of a sync on this drive when no fault is active, in milliseconds. */
  get longestSyncMs(): number {
    return this.speed.syncMs * slowest;
  }

  /** Whether the drive has no fault and no request in flight. */
  get isAtRest(): boolean {
    const idle = Math.max(this.#busyUntilMs, this.#stalledUntilMs) <= this.#scheduler.nowMs;
    return idle && this.slowness * this.syncSlowness === 1 && !this.isFull && !this.failsNextSync;
  }

  stall(forMs: number): void {
    this.#stalledUntilMs = this.#scheduler.nowMs + forMs;
  }

  async write(process: Process): Promise<void> {
    await this.#take(process, this.speed.writeMs);
    if (this.#isFull) throw this.diskFull();
  }

  async sync(process: Process): Promise<void> {
    await this.#take(process, this.speed.syncMs * this.syncSlowness);
    if (!this.failsNextSync) return;
    this.failsNextSync = false;
    this.failures++;
    throw errnoError('EIO', 'i/o error');
  }

  async read(process: Process): Promise<void> {
    await this.#take(process, this.speed.writeMs);
  }

  /** Counts a rejected write and returns the ENOSPC error for it. */
  diskFull(): Error {
    this.rejections++;
    return errnoError('ENOSPC', 'no space left on device');
  }

  async #take(process: Process, usualMs: number): Promise<void> {
    const stalledMs = Math.max(0, this.#stalledUntilMs - this.#scheduler.nowMs);
    const takesMs = stalledMs + usualMs * this.slowness * this.#chance.between(quickest, slowest);
    this.#busyUntilMs = Math.max(this.#busyUntilMs, this.#scheduler.nowMs + takesMs);
    await process.wait(takesMs);
  }
}

export function errnoError(code: string, message: string): Error {
  return Object.assign(new Error(`${code}: ${message}`), { code });
}
