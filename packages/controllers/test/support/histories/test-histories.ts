/** One test for each subject. The histories run in a thread: tap follows every promise of its own thread, which makes each of them dearer. */
import { once } from 'node:events';
import { Worker } from 'node:worker_threads';
import type { Test } from 'tap';
import type { Extent } from './history.ts';
import { subjects } from './subjects.ts';

export function testHistories(t: Test, extent: Extent): void {
  const resourceLimits = { maxYoungGenerationSizeMb: 96 };
  const thread = new Worker(new URL('thread.js', import.meta.url), {
    workerData: extent,
    execArgv: [],
    resourceLimits,
  });
  t.teardown(() => thread.terminate());
  for (const { name } of subjects) {
    t.test(`whatever happens, ${name}`, async (t) => {
      thread.postMessage(name, []);
      const [failure] = (await once(thread, 'message')) as [string | undefined];
      t.equal(failure, undefined);
    });
  }
}
