/**
 * Regression tests for past vulnerabilities of the Kubernetes kubelet, identified by CVE number. They attack a kubelet
 * that runs real processes.
 */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { type Pod, events } from '@flotilla/api';
import { isReady, main, openKubelet, sh } from '@flotilla/kubelet/test/support/kubelet-bench';
import t from 'tap';

const waitsFor =
  (reason: string) =>
  ({ status }: Pod): boolean =>
    status?.containerStatuses?.some(({ state }) => state?.waiting?.reason === reason) === true;

t.test(
  "CVE-2017-1002101, CVE-2021-25741: a symlink in a volume's subPath gives a container no access to host files",
  async (t) => {
    const bench = await openKubelet(t);
    const volumes = [{ name: 'shared', emptyDir: {} }];
    const volumeMounts = [{ name: 'shared', mountPath: '/shared' }];
    const initContainers = [
      {
        name: 'links',
        image: 'none',
        command: sh(`ln -s ${bench.directory} shared/out; mkdir shared/in`),
        volumeMounts,
      },
    ];
    const podWith = (subPath: string) => ({
      volumes,
      initContainers,
      containers: [
        main(sh('touch here/found; sleep 3600'), { volumeMounts: [{ name: 'shared', mountPath: '/here', subPath }] }),
      ],
    });
    await bench.createPod('good', podWith('in'));
    await bench.createPod('bad', podWith('out'));
    await bench.createPod('deeper', podWith('out/pods'));
    await bench.podUntil('good', isReady);
    for (const name of ['bad', 'deeper']) await bench.podUntil(name, waitsFor('CreateContainerConfigError'));
    t.notOk(existsSync(join(bench.directory, 'found')));
    t.notOk(existsSync(join(bench.directory, 'pods', 'found')));
  },
);

t.test(
  "CVE-2024-10220, CVE-2025-1767: the kubelet rejects gitRepo volumes, so it never runs a repository's hooks",
  async (t) => {
    const bench = await openKubelet(t);
    const gitRepo = { repository: '/tmp', directory: 'g/.git', revision: 'main' };
    await bench.createPod('clones', {
      volumes: [{ name: 'repository', gitRepo }],
      containers: [main(sh('sleep 3600'))],
    });
    for (;;) {
      const { items } = await bench.client.resource(events).list({ namespace: 'default' });
      if (
        items.some(
          ({ reason, message = '' }) =>
            reason === 'FailedMount' && message.includes('gitRepo volumes are not supported'),
        )
      )
        break;
      await new Promise((resolve) => setTimeout(resolve, 20));
    }
    t.notOk(isReady((await bench.pod('clones')) as Pod));
  },
);
