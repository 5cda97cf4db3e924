/** Tests that, after a boot, pods do not start until the Service proxy has loaded the NetworkPolicies. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import type { Pod } from '@flotilla/api';
import { main, openKubelet, sh } from '../support/kubelet-bench.ts';

await t.test('the kubelet starts only hostNetwork pods before the NetworkPolicies are loaded', async (t) => {
  const policiesLoadedFile = join(t.testdir(), 'loaded');
  const bench = await openKubelet(t, { policiesLoadedFile });
  const spec = { restartPolicy: 'Never', containers: [main(sh('exit 0'))] } as const;
  const hasSucceeded = ({ status }: Pod): boolean => status?.phase === 'Succeeded';
  await bench.createPod('own-network', spec);
  for (const name of ['first', 'second']) {
    await bench.createPod(name, { ...spec, hostNetwork: true });
    await bench.podUntil(name, hasSucceeded);
  }
  t.notOk(hasSucceeded(await bench.podUntil('own-network', () => true)), 'it waits, while later pods have run');
  writeFileSync(policiesLoadedFile, '');
  await t.resolves(bench.podUntil('own-network', hasSucceeded));
});
