/**
 * Measures the duration of a store member's event loop iterations ("turns"), as the delay of a 1 ms timer. The
 * benchmark preloads this module into the member with `--import`. On SIGUSR2, it writes the statistics to a file and
 * resets them.
 */
import { renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { monitorEventLoopDelay } from 'node:perf_hooks';

/** The event loop delay statistics that a member writes to its file on SIGUSR2. */
export interface Turns {
  readonly longestMs: number;
  readonly p99Ms: number;
}

/** Returns the path of the file to which the member with the given process ID writes its statistics. */
export function turnsFile(directory: string, pid: number): string {
  return join(directory, `${pid}.json`);
}

const directory = new URL(import.meta.url).searchParams.get('directory');
if (directory !== null) {
  const delays = monitorEventLoopDelay({ resolution: 1 });
  delays.enable();
  process.on('SIGUSR2', () => {
    const turns: Turns = { longestMs: delays.max / 1e6, p99Ms: delays.percentile(99) / 1e6 };
    delays.reset();
    const file = turnsFile(directory, process.pid);
    // Write to a temporary name and then rename, so that the benchmark, which polls for the final name, never reads a
    // partial file.
    writeFileSync(`${file}.new`, JSON.stringify(turns));
    renameSync(`${file}.new`, file);
  });
}
