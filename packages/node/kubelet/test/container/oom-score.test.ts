/** Tests the OOM score adjustment that the kubelet computes and sets for containers. */
import t from 'tap';
import type { Container, Pod, PodSpec } from '@flotilla/api';
import { computeOomScoreAdjustment } from '@flotilla/kubelet';
import { isReady, main, openKubelet, sh } from '../support/kubelet-bench.ts';
import { whereAllowed } from '@flotilla/runtime/test/support/sandbox-bench';
import { openSandboxKubelet } from '../support/sandbox-kubelet.ts';

const guaranteed = { resources: { limits: { cpu: '500m', memory: '256Mi' } } };

await t.test("computeOomScoreAdjustment derives the score from the pod's QoS class and the memory request", (t) => {
  const scoreOf = (container: Container, spec: Partial<PodSpec> = {}): number =>
    computeOomScoreAdjustment(
      { metadata: { name: 'a' }, spec: { containers: [container], ...spec } } as Pod,
      container,
      1_000_000,
    );
  const asking = (memory: string): Container => main([], { resources: { requests: { memory } } });
  t.equal(scoreOf(main([])), 1000);
  t.equal(scoreOf(main([], guaranteed)), -997);
  t.equal(scoreOf(main([]), { priorityClassName: 'system-node-critical' }), -997);
  t.same(
    ['1', '250k', '1M'].map((memory) => scoreOf(asking(memory))),
    [999, 750, 3],
  );
  const sidecar = main([], { name: 'sidecar', restartPolicy: 'Always' });
  t.equal(scoreOf(sidecar, { initContainers: [sidecar], containers: [asking('250k')] }), 750);
  t.end();
});

const runtimes = [
  { name: 'process', open: openKubelet, skip: process.platform !== 'linux' && 'needs Linux' },
  { name: 'sandbox', open: openSandboxKubelet, skip: whereAllowed.skip },
] as const;

for (const { name, open, skip } of runtimes) {
  await t.test(
    `${name}: a container gets its OOM score adjustment, and still starts if the kernel forbids a negative one`,
    { skip },
    async (test) => {
      const bench = await open(test);
      const awaitScore = 'until [ "$(cat /proc/self/oom_score_adj)" = 1000 ]; do sleep 0.05; done';
      await bench.createPod('modest', { restartPolicy: 'Never', containers: [main(sh(awaitScore))] });
      await bench.createPod('safe', {
        terminationGracePeriodSeconds: 0,
        containers: [main(['sleep', '3600'], guaranteed)],
      });
      await bench.podUntil('modest', ({ status }) => status?.phase === 'Succeeded');
      await bench.podUntil('safe', isReady);
    },
  );
}
