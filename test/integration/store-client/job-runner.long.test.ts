/** Runs `job-runner.ts` while its processes and the store's leader are killed and paused. */
import { spawn } from 'node:child_process';
import { setTimeout as delay } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { sized } from '@flotilla/base/test/support/test-run';
import { until } from '@flotilla/base/test/support/until';
import { isStoreError } from 'flotilla/store';
import t from 'tap';
import { missingTools } from '../../support/tools.ts';
import { collect, startMembers, storeCommands } from './members.ts';

const program = fileURLToPath(new URL('./job-runner.js', import.meta.url));
/** Longer than the runner's TTL. */
const pauseMs = 6000;

for (const [name, command] of Object.entries(storeCommands)) {
  t.test(`a sharded runner completes each job once on ${name}`, { skip: missingTools('etcd') }, async (t) => {
    const store = await startMembers(t, command, 3);
    const client = await store.connect(t, { timeoutMs: 10_000 });
    let errors = '';
    const start = () => {
      const child = spawn(process.execPath, [program, ...store.endpoints], { stdio: ['ignore', 'ignore', 'pipe'] });
      child.stderr.on('data', (text) => (errors += String(text)));
      t.teardown(() => void child.kill('SIGKILL'));
      return child;
    };
    const runners = [start(), start(), start()];

    let [added, isProducing] = [0, true];
    const addNext = () =>
      client.transact(async (tx) => {
        if (await tx.get(`added/${added}`)) return;
        tx.put(`added/${added}`, 'yes');
        client.queue(`jobs/${added % 4}`).addIn(tx, String(added));
      });
    const producing = (async () => {
      for (; isProducing; added++) await until(() => addNext().then(() => delay(15, true)), { retryOn: isStoreError });
    })();

    await until(() => client.count({ prefix: 'done/' }));
    for (let round = 0; round < sized({ small: 2, full: 12 }); round++) {
      const [killed, paused] = [round % 3, (round + 1) % 3];
      runners[killed]?.kill('SIGKILL');
      runners[killed] = start();
      runners[paused]?.kill('SIGSTOP');
      const leader = await store.leader();
      await (round % 2 === 0 ? leader.kill() : leader.pause());
      await delay(pauseMs);
      await (round % 2 === 0 ? leader.start() : Promise.resolve(leader.resume()));
      await delay(pauseMs / 2);
      runners[paused]?.kill('SIGCONT');
    }
    isProducing = false;
    await producing;

    const countItems = (index: number) => client.count({ prefix: `jobs/${index}/items/` });
    await until(async () => (await Promise.all([0, 1, 2, 3].map(countItems))).join(), { equals: '0,0,0,0' });
    const done = await collect(client.json('done/').list());
    t.equal(done.length, added, `all ${added} jobs are complete`);
    t.strictSame(
      done.filter(({ value }) => value !== 1),
      [],
    );
    t.equal(errors, '');
  });
}
