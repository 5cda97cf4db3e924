/**
 * Measures startup times of the embedded APIs. First, how long `startStore` of `flotilla/store` takes until an
 * in-process store is ready, with one and three members, in memory and on an empty directory. The first call in a
 * process also loads and warms up the code, so it is reported separately. Second, how long a test waits for
 * `startCluster` of `flotilla/cluster`, including the import, measured in a new process each time.
 */
import { execFile } from 'node:child_process';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { type StartStoreOptions, startStore } from 'flotilla/store';
import type { Benchmark } from './benchmark.ts';
import { Samples } from './samples.ts';

async function readyMs(options: StartStoreOptions): Promise<number> {
  const startMs = performance.now();
  const store = await startStore(options);
  const tookMs = performance.now() - startMs;
  await store.close();
  return tookMs;
}

async function readyOnDiskMs(options: StartStoreOptions): Promise<number> {
  const directory = await mkdtemp(join(tmpdir(), 'flotilla-bench-'));
  try {
    return await readyMs({ ...options, dataDir: join(directory, 'data') });
  } finally {
    await rm(directory, { recursive: true });
  }
}

const twoClusters = `
  let startMs = performance.now();
  const { startCluster } = await import('flotilla/cluster');
  for (const _ of [1, 2]) {
    const cluster = await startCluster({ nodes: 2 });
    console.log(performance.now() - startMs);
    await cluster.close();
    startMs = performance.now();
  }`;

async function clustersReadyMs(): Promise<{ readonly first: number; readonly second: number }> {
  const argv = ['--input-type=module', '--eval', twoClusters];
  const { stdout } = await promisify(execFile)(process.execPath, argv, { cwd: import.meta.dirname });
  const [first = NaN, second = NaN] = stdout.split('\n').map(Number);
  return { first, second };
}

export const benchmark: Benchmark = {
  runs: 15,
  async run({ runs, say }) {
    const samples = new Samples();
    const add = (name: string, tookMs: number): void => {
      samples.add({ name: `embedded: ${name}`, side: 'flotilla', unit: 'ms' }, tookMs);
      say(`${name}: ready after ${Math.round(tookMs)} ms`);
    };
    add('1 member in memory, first of a process', await readyMs({}));
    for (let run = 0; run < runs; run++) {
      for (const members of [1, 3]) {
        const who = members === 1 ? '1 member' : `${members} members`;
        add(`${who} in memory`, await readyMs({ members }));
        add(`${who} on a directory`, await readyOnDiskMs({ members }));
      }
    }
    for (let run = 0; run < runs; run++) {
      const { first, second } = await clustersReadyMs();
      add('a cluster with 2 nodes, first of a process', first);
      add('a cluster with 2 nodes, second of a process', second);
    }
    return samples.rows();
  },
};
