/** Tests that, after a boot, pods do not start until the Service proxy has loaded the NetworkPolicies. */
import { join } from 'node:path';
import t from 'tap';
import type { Pod } from '@flotilla/api';
import { identifyChild, writeJson } from '@flotilla/linux';
import { main, openKubelet, sh } from '../support/kubelet-bench.ts';

await t.test('the kubelet starts only hostNetwork pods before the NetworkPolicies are loaded', async (t) => {
  const policiesLoadedFile = join(t.testdir(), 'loaded');
  const writer = identifyChild(process.pid);
  writeJson(policiesLoadedFile, { writer: { ...writer, bootId: 'earlier' }, policies: [] });
  const bench = await openKubelet(t, { policiesLoadedFile });
  const spec = { restartPolicy: 'Never', containers: [main(sh('exit 0'))] } as const;
  const hasSucceeded = ({ status }: Pod): boolean => status?.phase === 'Succeeded';
  await bench.createPod('own-network', spec);
  for (const name of ['first', 'second']) {
    await bench.createPod(name, { ...spec, hostNetwork: true });
    await bench.podUntil(name, hasSucceeded);
  }
  t.notOk(hasSucceeded(await bench.podUntil('own-network', () => true)), 'it waits, while later pods have run');
  writeJson(policiesLoadedFile, { writer, policies: [] });
  await t.resolves(bench.podUntil('own-network', hasSucceeded));
});

await t.test('only the pods that an unenforced NetworkPolicy selects wait, and their status says why', async (t) => {
  const policiesLoadedFile = join(t.testdir(), 'loaded');
  const writer = identifyChild(process.pid);
  const report = (policy: object) => writeJson(policiesLoadedFile, { writer, problem: 'no nft', policies: [policy] });
  const bench = await openKubelet(t, { policiesLoadedFile });
  const spec = { restartPolicy: 'Never', containers: [main(sh('exit 0'))] } as const;
  const waitingOf = ({ status }: Pod) => status?.containerStatuses?.[0]?.state?.waiting;
  report({ namespace: 'default', name: 'closed', podSelector: {} });
  await bench.createPod('db', spec);
  const held = await bench.podUntil('db', (pod) => waitingOf(pod)?.reason === 'NetworkPolicyNotEnforced');
  t.match(waitingOf(held)?.message, /NetworkPolicy closed: no nft\. Policies need .* nftables/);
  report({ namespace: 'default', name: 'closed', podSelector: { matchLabels: { app: 'other' } } });
  await t.resolves(bench.podUntil('db', ({ status }) => status?.phase === 'Succeeded'));
});
