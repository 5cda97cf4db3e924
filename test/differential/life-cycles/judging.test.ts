/** Tests how differences between life cycles are found and shrunk. */
import type { Pod } from '@flotilla/api';
import t from 'tap';
import { type LifeCycle, toPodSpec } from './life-cycle.ts';
import { shrink } from './shrink.ts';
import { findDifferences, toView } from './view.ts';

const large: LifeCycle = {
  restartPolicy: 'Never',
  actors: [
    { name: 'sidecar0', preStop: 'exec' },
    { name: 'main1', liveness: 'http', onSigterm: 143 },
    { name: 'main2' },
  ],
  actions: [
    { type: 'exit', container: 'main2', code: 1 },
    { type: 'evict', restartsKubelet: true },
  ],
};

t.test('a field differs only if both runs of the real kubelet agree on it', (t) => {
  const found = findDifferences(
    [
      { same: '1', racy: '1', lost: '1' },
      { same: '1', racy: '2', lost: '1' },
    ],
    { same: '1', racy: '2', added: '1' },
  );
  t.same(
    found.map((one) => one.difference),
    ['lost: Kubernetes 1, Flotilla absent', 'added: Kubernetes absent, Flotilla 1'],
  );
  t.end();
});

t.test('the order of events in two containers counts only if Kubernetes defines it', (t) => {
  const pod = { metadata: {}, spec: toPodSpec(large, '') } as Pod;
  const swap = (...journal: string[]) =>
    findDifferences([toView({ pod, journal })], toView({ pod, journal: journal.toReversed() })).map(({ path }) => path);
  t.same(swap('main1 SIGTERM', 'main2 exit'), []);
  t.same(swap('main1 exit', 'sidecar0 SIGTERM'), ['observed[sidecar0].stoppedAfter']);
  t.same(swap('main1 postStart', 'main2 start'), ['observed[main2].startedAfter']);
  t.end();
});

t.test('a life cycle shrinks to the parts that its difference needs', async (t) => {
  const differs = ({ actors, actions }: LifeCycle): boolean =>
    actors.some((one) => one.liveness) && actions.some(({ type }) => type === 'evict');
  const small = await shrink(large, (candidates) => Promise.resolve(candidates.filter(differs)));
  t.same(JSON.parse(JSON.stringify(small)), {
    restartPolicy: 'Never',
    actors: [{ name: 'main1', liveness: 'http' }],
    actions: [{ type: 'evict' }],
  });
});
