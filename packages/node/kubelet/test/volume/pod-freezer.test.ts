/** Tests that a freeze stops the containers of the right pods, and trips none of their probes. */
import { spawn } from 'node:child_process';
import { setImmediate } from 'node:timers/promises';
import type { Pod } from '@flotilla/api';
import { needs } from '@flotilla/base/test/support/machine-abilities';
import t from 'tap';
import { podUidLabel } from '../../dist/pod/pod-identity.js';
import { createPodFreezer } from '../../dist/volume/pod-freezer.js';

void t.test('a probe that fails during a freeze of its container is repeated afterwards', needs('Linux'), async (t) => {
  const child = spawn('sleep', ['600']);
  t.teardown(() => void child.kill('SIGKILL'));
  const containers = ['db', 'web'].map((id) => ({ id, labels: { [podUidLabel]: id } }));
  const steps: string[] = [];
  const freezer = createPodFreezer(
    { listContainers: async () => ({ containers }) } as never,
    {
      findProcesses: () => [child.pid ?? 0],
      setPaused: async () => void steps.push('paused'),
    },
    `${t.testdir()}/frozen`,
  );
  const podsOf = (uid: string) => async () => [{ metadata: { name: uid, uid } } as Pod];
  t.equal(await freezer.findWriters(podsOf('stopped')), undefined);
  const answers: ((result: { success: boolean }) => void)[] = [];
  const probe = (id: string) => {
    let runs = 0;
    return freezer.shield(id, () =>
      ++runs > 1 ? Promise.resolve({ success: true }) : new Promise<{ success: boolean }>((done) => answers.push(done)),
    );
  };
  const results = Promise.all([probe('db'), probe('web')]);
  const writers = await freezer.findWriters(podsOf('db'));
  await writers?.whileFrozen(async () => answers.forEach((answer) => answer({ success: false })));
  t.strictSame(await results, [{ success: true }, { success: false }]);

  let paused: Promise<void> | undefined;
  await writers?.whileFrozen(async () => {
    paused = freezer.setPaused({ container_id: 'db', paused: true });
    await setImmediate();
    steps.push('copied');
  });
  await paused;
  t.strictSame(steps, ['copied', 'paused'], 'a pause waits for the end of a freeze');
});
