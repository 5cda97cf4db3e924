/** Asks the Node processes of a cluster how much memory they really use, through the preloaded `heap-probe.cjs`. */
import { copyFileSync, mkdirSync, readFileSync, statSync } from 'node:fs';
import { connect } from 'node:net';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { fileURLToPath } from 'node:url';
import { errorCodeOf, timeoutSignal } from '@flotilla/base';
import type { Measurement } from './measurements.ts';

const probeTimeoutMs = 600_000;

export interface HeapProbes {
  /** The value of `NODE_OPTIONS` that loads the probe. */
  readonly nodeOptions: string;
  /**
   * Measures the live heap of each Flotilla daemon that appears in `measurements`.
   * @param snapshotPrefix if given, each daemon first writes a heap snapshot to a path that begins with it
   */
  measure(measurements: readonly Measurement[], snapshotPrefix?: string): Promise<readonly Measurement[]>;
}

/** @param directory the directory for the heap probes' sockets. It must have the same path on all test hosts. */
export function openHeapProbes(directory: string): HeapProbes {
  const probe = join(directory, 'heap-probe.cjs');
  mkdirSync(directory);
  copyFileSync(fileURLToPath(new URL('../../../test/chaos/soak/heap-probe.cjs', import.meta.url)), probe);
  return {
    nodeOptions: `--expose-gc --require ${probe}`,
    async measure(measurements, snapshotPrefix) {
      const heaps: Measurement[] = [];
      for (const { machine, process, quantity } of measurements) {
        if (quantity !== 'resident memory' || process?.name.startsWith('flotilla ') !== true) continue;
        const suffix = `${machine}-${process.name.replace(' ', '-')}-${process.pid}.heapsnapshot`;
        const value = await askProbe(
          directory,
          process.pid,
          snapshotPrefix === undefined ? '' : snapshotPrefix + suffix,
        );
        if (value !== undefined) heaps.push({ machine, process, quantity: 'live heap', value });
      }
      return heaps;
    },
  };
}

/**
 * Asks the probe that is preloaded into a process for the size of its live heap. Returns undefined if the process has
 * no probe, like the launcher of `flotilla up`, or has exited. `verdict.ts` reports a daemon's exit separately.
 */
async function askProbe(directory: string, pid: number, snapshotPath: string): Promise<number | undefined> {
  try {
    const [, innermostPid] = /^NSpid:.*\s(\d+)$/m.exec(readFileSync(`/proc/${pid}/status`, 'latin1')) ?? [];
    const path = join(directory, `${statSync(`/proc/${pid}/ns/pid`).ino}-${innermostPid}.sock`);
    const socket = connect({ path, signal: timeoutSignal(probeTimeoutMs) });
    socket.write(`${snapshotPath}\n`);
    const answer = await text(socket);
    return answer === '' ? undefined : Number(answer);
  } catch (error) {
    if (['ENOENT', 'ESRCH', 'ECONNREFUSED', 'ECONNRESET', 'EPIPE'].includes(errorCodeOf(error) ?? '')) return undefined;
    throw error;
  }
}
