/**
 * Defines one test for each entry of `subjects`. Each test runs histories, which are random scenarios for the
 * controllers. The histories run in worker threads, because tap tracks every promise in its own thread, which makes
 * promises slower there.
 */
import { once } from 'node:events';
import { Worker } from 'node:worker_threads';
import { assert } from '@flotilla/base';
import type { Test } from 'tap';
import type { Extent } from './history.ts';
import { subjects } from './subjects.ts';

export function testHistories(t: Test, { threads, ...extent }: Extent & { readonly threads: number }): void {
  const options = { workerData: extent, execArgv: [], resourceLimits: { maxYoungGenerationSizeMb: 96 } };
  const all = Array.from({ length: threads }, () => new Worker(new URL('thread.js', import.meta.url), options));
  t.teardown(() => Promise.all(all.map((thread) => thread.terminate())));
  t.jobs = threads;
  const idle = [...all];
  for (const { name } of subjects) {
    t.test(`after random edits and faults, ${name}`, async (t) => {
      const thread = idle.pop();
      assert(thread !== undefined, 'each job has a thread');
      thread.postMessage(name, []);
      const [failure] = (await once(thread, 'message').finally(() => idle.push(thread))) as [string | undefined];
      t.equal(failure, undefined);
    });
  }
}
