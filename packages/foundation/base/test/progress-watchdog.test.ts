/** Tests `watchProgress`, with which a worker thread detects a busy or hung main thread. */
import { EventEmitter } from 'node:events';
import type { MessagePort } from 'node:worker_threads';
import { createManualClock, watchProgress } from '@flotilla/base';
import t from 'tap';

t.test(
  'watchProgress reports the main thread as busy until it answers a probe, and as hung after 60 s without an answer',
  async (t) => {
    const clock = createManualClock();
    let probes = 0;
    const port = Object.assign(new EventEmitter(), { postMessage: () => void probes++ });
    const check = watchProgress(port as unknown as MessagePort, clock);
    const checkAfter = async (ms: number): Promise<string> => {
      await clock.advance(ms);
      const progress = check();
      await clock.advance(50);
      return await progress;
    };
    t.same([await checkAfter(0), await checkAfter(59_000), await checkAfter(1000)], ['busy', 'busy', 'hung']);
    t.equal(probes, 1, 'probes do not pile up');

    const answered = check();
    port.emit('message');
    t.equal(await answered, 'responsive');
    t.equal(await checkAfter(100_000), 'busy', 'the time without a probe is no stall');
  },
);
