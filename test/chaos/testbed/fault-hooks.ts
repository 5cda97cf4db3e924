/**
 * Fault hooks that are preloaded into a store member (`NODE_OPTIONS=--import`) and into each of its threads. They can
 * offset the wall clock and slow down the disk. The current faults are read from the JSON file that `CHAOS_FAULTS`
 * names.
 *
 * A slow disk delays the syncs of the Raft log and of the witness file (a small file used to detect a damaged log), on
 * any thread. It also delays LevelDB's batches and compaction calls. LevelDB's reads and its own background writes are
 * not delayed.
 */
import fs from 'node:fs';
import { createRequire, syncBuiltinESMExports } from 'node:module';
import threads, { type WorkerOptions } from 'node:worker_threads';

export interface ProcessFaults {
  /** Milliseconds that are added to the wall clock. */
  readonly wallOffsetMs: number;
  /**
   * The delay before each sync of the log and each LevelDB write, in milliseconds. Log syncs and LevelDB writes do not
   * wait for each other.
   */
  readonly diskDelayMs: number;
}

/**
 * The write functions of LevelDB's native binding. All code in a process shares this binding, whether it is bundled or
 * not.
 */
interface LevelWrites {
  batch_do(...args: never[]): Promise<void>;
  db_compact_range(...args: never[]): Promise<void>;
}

const require = createRequire(import.meta.url);
const pollMs = 20;
let faults: ProcessFaults = { wallOffsetMs: 0, diskDelayMs: 0 };

function readFaults(file: string): ProcessFaults {
  return JSON.parse(fs.readFileSync(file, 'utf8')) as ProcessFaults;
}

/**
 * Patches `fs.fdatasync` and `fs.fdatasyncSync` so that they wait before syncing.
 * @param delayMs returns the delay for a sync that starts now
 */
function slowSyncs(delayMs: () => number): void {
  const { fdatasync, fdatasyncSync } = fs;
  const pause = new Int32Array(new SharedArrayBuffer(4));
  fs.fdatasyncSync = (fd) => {
    Atomics.wait(pause, 0, 0, delayMs());
    fdatasyncSync(fd);
  };
  fs.fdatasync = ((fd, done) => void setTimeout(() => fdatasync(fd, done), delayMs())) as typeof fdatasync;
}

/** A Worker that also preloads this module, and receives the path of the faults file. */
class SlowWorker extends threads.Worker {
  constructor(entryPoint: string | URL, options?: WorkerOptions) {
    super(entryPoint, { ...options, execArgv: [`--import=${import.meta.url}`], env: { CHAOS_FAULTS: path } });
  }
}

/** Wraps a LevelDB method so that each call is delayed by `diskDelayMs`. The calls keep their order. */
function slowed<Result>(method: (...args: never[]) => Promise<Result>): typeof method {
  return async (...args) => {
    const before = lastOfLevel;
    lastOfLevel = (async () => {
      await before;
      if (faults.diskDelayMs > 0) await new Promise((resolve) => setTimeout(resolve, faults.diskDelayMs));
    })();
    await lastOfLevel;
    return await method(...args);
  };
}

let lastOfLevel = Promise.resolve();

const path = process.env['CHAOS_FAULTS'];
if (path !== undefined && !threads.isMainThread) {
  // Read the faults file on every sync, because this thread does not run an event loop that could poll the file.
  slowSyncs(() => readFaults(path).diskDelayMs);
  syncBuiltinESMExports();
} else if (path !== undefined) {
  const poll = (): void => {
    faults = readFaults(path);
  };
  poll();
  setInterval(poll, pollMs).unref();
  const trueNow = Date.now;
  Date.now = () => trueNow() + faults.wallOffsetMs;
  slowSyncs(() => faults.diskDelayMs);
  threads.Worker = SlowWorker;
  syncBuiltinESMExports();
  // The store writes to LevelDB only through these two functions of the binding, so patching them delays all its
  // writes.
  const level = require('../../../packages/cli/dist/bundle/level-binding.cjs') as LevelWrites;
  level.batch_do = slowed(level.batch_do);
  level.db_compact_range = slowed(level.db_compact_range);
  // Exit when the parent process has exited.
  process.once('disconnect', () => process.exit(1));
  process.channel?.unref();
}
