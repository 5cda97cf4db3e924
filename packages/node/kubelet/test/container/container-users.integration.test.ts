/** Tests that the kubelet applies `runAsUser` to probes and hooks, and enforces `runAsNonRoot`. */
import { chmodSync, mkdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { needs } from '@flotilla/base/test/support/machine-abilities';
import t from 'tap';
import type { Container, Pod } from '@flotilla/api';
import type { Image } from '@flotilla/cri';
import { checkNonRoot } from '../../dist/container/config/security-context.js';
import { isReady, main, openKubelet, sh } from '../support/kubelet-bench.ts';
import { whereAllowed } from '@flotilla/runtime/test/support/sandbox-bench';
import { openSandboxKubelet } from '../support/sandbox-kubelet.ts';

const isRoot = process.getuid?.() === 0;
const runtimes = [
  { name: 'process', open: openKubelet, skip: false },
  { name: 'sandbox', open: openSandboxKubelet, skip: whereAllowed.skip },
] as const;

for (const { name, open, skip } of runtimes) {
  await t.test(
    `${name}: exec probes and lifecycle hooks run as the pod's runAsUser and runAsGroup`,
    { skip: needs('other users').skip || skip },
    async (test) => {
      const bench = await open(test);
      chmodSync(bench.directory, 0o711);
      const marks = join(bench.directory, 'marks');
      mkdirSync(marks);
      chmodSync(marks, 0o777);
      const mark = (what: string) => ({
        exec: { command: sh(`touch memory/${what} && echo $(id -u):$(id -g) >> marks/${what}`) },
      });
      const probe = (what: string) => ({ ...mark(what), periodSeconds: 1, timeoutSeconds: 60 });
      const container = main(sh('trap exit TERM; sleep 3600 & wait'), {
        volumeMounts: ['marks', 'memory'].map((volume) => ({ name: volume, mountPath: `/${volume}` })),
        lifecycle: { postStart: mark('postStart'), preStop: mark('preStop') },
        startupProbe: probe('startup'),
        readinessProbe: probe('readiness'),
      } as Partial<Container>);
      await bench.createPod('other', {
        securityContext: { runAsUser: 1234, runAsGroup: 5678, runAsNonRoot: true },
        volumes: [
          { name: 'marks', hostPath: { path: marks } },
          { name: 'memory', emptyDir: { medium: 'Memory' } },
        ],
        containers: [container],
      });
      await bench.podUntil('other', isReady);
      await bench.deletePod('other');
      await bench.podGone('other');
      for (const what of ['postStart', 'startup', 'readiness', 'preStop']) {
        test.match(readFileSync(join(marks, what), 'utf8'), /^(1234:5678\n)+$/, what);
      }
    },
  );
}

await t.test(
  "the process runtime enforces runAsNonRoot, and checks the kubelet's own user if the pod sets no runAsUser",
  async (test) => {
    const bench = await openKubelet(test);
    const containers = [main(['sleep', '3600'])];
    await bench.createPod('zero', { securityContext: { runAsNonRoot: true, runAsUser: 0 }, containers });
    await bench.createPod('unnamed', { securityContext: { runAsNonRoot: true }, containers });
    test.match(await bench.configErrorOf('zero'), /breaks non-root policy/);
    if (isRoot) test.match(await bench.configErrorOf('unnamed'), /will run as root/);
    else await bench.podUntil('unnamed', isReady);
  },
);

await t.test(
  'checkNonRoot rejects an image UID that is out of range, which a runtime could truncate to root',
  async (test) => {
    const pod = { spec: { securityContext: { runAsNonRoot: true } } } as Pod;
    const check = (value: number) => () =>
      checkNonRoot(pod, main(['true']), { image: { uid: { value }, username: '' } as Image, defaultUser: 0 });
    for (const uid of [1, 2 ** 31 - 1]) test.doesNotThrow(check(uid));
    test.throws(check(0), /will run as root/);
    for (const uid of [2 ** 31, 2 ** 32 - 1, 2 ** 32, -1, -(2 ** 32)])
      test.throws(check(uid), /invalid user id/, `${uid}`);
  },
);
