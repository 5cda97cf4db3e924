/** Tests that drivers find the volumes of pods where Kubernetes has them. */
import { execFileSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { isFinished } from '@flotilla/api';
import { needs } from '@flotilla/base/test/support/machine-abilities';
import { until } from '@flotilla/base/test/support/until';
import { enterPrivateMounts } from '@flotilla/runtime/test/support/private-mounts';
import t from 'tap';

const inPrivateMounts = enterPrivateMounts();
const { whereAllowed } = await import('@flotilla/runtime/test/support/sandbox-bench');
const { isReady, main, sh } = await import('../support/kubelet-bench.ts');
const { openSandboxKubelet } = await import('../support/sandbox-kubelet.ts');
const skip = inPrivateMounts.skip || whereAllowed.skip || needs('other users', 'the right to mount').skip;

await t.test(
  "a driver finds the volumes of running pods at Kubernetes' paths, until they are deleted",
  { skip },
  async (test) => {
    execFileSync('mount', ['--make-rshared', '/']);
    const bench = await openSandboxKubelet(test);
    const volumes = [
      { name: 'disk', emptyDir: {} },
      { name: 'ram', emptyDir: { medium: 'Memory' } },
      { name: 'fields', downwardAPI: { items: [{ path: 'name', fieldRef: { fieldPath: 'metadata.name' } }] } },
    ];
    const volumeMounts = volumes.map(({ name }) => ({ name, mountPath: `/${name}` }));
    const script = 'echo 1 >/disk/file; echo 2 >/ram/file; exec sleep 3600';
    const readinessProbe = { exec: { command: ['test', '-s', '/ram/file'] }, periodSeconds: 1 };
    await bench.createPod('helper', {
      terminationGracePeriodSeconds: 0,
      volumes,
      containers: [main(sh(script), { volumeMounts, readinessProbe })],
    });
    const { uid = '' } = (await bench.podUntil('helper', isReady)).metadata;
    const pods = join(bench.directory, 'pods');
    const shown = join(pods, uid, 'volumes/kubernetes.io~empty-dir');
    test.notOk(existsSync(shown), 'a node without a driver mounts nothing');
    const read = `cd /pods/${uid}/volumes; cat kubernetes.io~empty-dir/*/file kubernetes.io~downward-api/fields/name`;
    const driver = {
      volumes: [{ name: 'pods', hostPath: { path: pods } }],
      containers: [main(sh(read), { volumeMounts: [{ name: 'pods', mountPath: '/pods' }] })],
    };
    await bench.createPod('driver', { restartPolicy: 'Never', ...driver });
    await bench.podUntil('driver', isFinished);
    test.equal((await bench.get('/containerLogs/default/driver/main')).text, '1\n2\nhelper');
    await bench.deletePod('helper');
    await test.resolves(until(() => !existsSync(join(pods, uid))));
  },
);
