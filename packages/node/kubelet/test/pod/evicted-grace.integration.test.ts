/** Tests that a pod which was force-deleted while its node was silent still gets its grace period. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { pods } from '@flotilla/api';
import { patchStatus } from '@flotilla/api-client/test/support/objects';
import { until } from '@flotilla/base/test/support/until';
import t from 'tap';
import { isReady, main, openKubelet, sh } from '../support/kubelet-bench.ts';

t.jobs = 2;

for (const kubelet of ['cut off', 'down']) {
  void t.test(
    `a pod that was evicted while its kubelet was ${kubelet} has time to shut down`,
    { buffered: true },
    async (t) => {
      const bench = await openKubelet(t, { stopPodsOnClose: kubelet !== 'down' });
      const [started, ended] = [join(bench.directory, 'started'), join(bench.directory, 'ended')];
      const script = `trap 'sleep 3; touch ${ended}; exit' TERM; touch ${started}; while :; do sleep 0.2; done`;
      await bench.createPod('db', { containers: [main(sh(script))] });
      await bench.podUntil('db', (pod) => isReady(pod) && existsSync(started));
      if (kubelet === 'down') await bench.kubelet.close();
      const conditions = [{ type: 'DisruptionTarget', status: 'True', reason: 'DeletionByTaintManager' }];
      await patchStatus(bench.client, pods, { namespace: 'default', name: 'db' }, { conditions });
      await bench.deletePod('db', 0);
      if (kubelet === 'down') await bench.start({ stopPodsOnClose: true });
      await t.resolves(until(() => existsSync(ended)));
    },
  );
}
