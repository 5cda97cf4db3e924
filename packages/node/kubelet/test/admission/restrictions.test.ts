/** Tests that a pod does not start if the node would drop a restriction that the pod or its volume asks for. */
import { join } from 'node:path';
import { until } from '@flotilla/base/test/support/until';
import t, { type Test } from 'tap';
import { type PersistentVolume, events, persistentVolumeClaims, persistentVolumes } from '@flotilla/api';
import { systemClock } from '@flotilla/base';
import {
  findAppArmorFields,
  findFallbackFields,
  findIgnoredFields,
  findRejectedFields,
  findSeLinuxFields,
} from '@flotilla/runtime';
import { createFieldChecks } from '../../dist/admission/unsupported-fields.js';
import { readStaticPod } from '../../dist/static-pods/static-pods.js';
import { containerWith } from '../support/fakes.ts';
import { isReady, main, openKubelet, sh } from '../support/kubelet-bench.ts';

function judgeStaticPod(rejects: readonly string[], { annotations = {}, securityContext = {} }): string {
  const container = { name: 'main', image: 'web', securityContext };
  const manifest = {
    apiVersion: 'v1',
    kind: 'Pod',
    metadata: { name: 'web', annotations },
    spec: { containers: [container] },
  };
  const pod = readStaticPod(JSON.stringify(manifest), { nodeName: 'node', clock: systemClock });
  const checks = createFieldChecks({ ignores: [], rejects, recordEvent: () => undefined });
  return checks.rejectionOf(pod, container)?.message ?? 'starts';
}

t.test("the AppArmor profile in a static pod's annotation is applied, or the pod is refused", async (t) => {
  for (const [runtime, profile, expected] of [
    ['sandbox', 'localhost/strict', 'securityContext.appArmorProfile'],
    ['sandbox', 'runtime/default', 'securityContext.appArmorProfile'],
    ['process', 'runtime/default', 'securityContext.appArmorProfile'],
    ['sandbox', 'unconfined', 'starts'],
    ['containerd', 'localhost/strict', 'starts'],
    ['containerd', 'localhost/', 'metadata.annotations'],
  ] as const) {
    const annotations = { 'container.apparmor.security.beta.kubernetes.io/main': profile };
    t.match(judgeStaticPod(findRejectedFields[runtime], { annotations }), expected);
  }
});

t.test('the default AppArmor profile is also refused if only an annotation names it', async (t) => {
  const container = { name: 'main', image: 'web' };
  const annotations = { 'container.apparmor.security.beta.kubernetes.io/main': 'runtime/default' };
  const pod = { metadata: { name: 'web', annotations }, spec: { containers: [container] } } as never;
  const judge = (rejects: readonly string[]) =>
    createFieldChecks({ ignores: [], rejects, recordEvent: () => undefined }).rejectionOf(pod, container)?.message;
  t.match(judge(findRejectedFields.sandbox), 'metadata.annotations');
  t.equal(judge(findRejectedFields.containerd), undefined);
});

t.test('a pod that asks to be confined by SELinux is refused only on a machine that enforces SELinux', async (t) => {
  const modes = t.testdir({ enforcing: '1', permissive: '0' });
  for (const [mode, seLinuxOptions, expected] of [
    ['enforcing', { level: 's0:c1' }, 'seLinuxOptions'],
    ['enforcing', { level: 's0', type: 'spc_t' }, 'starts'],
    ['enforcing', {}, 'starts'],
    ['permissive', { level: 's0:c1' }, 'starts'],
    ['absent', { level: 's0:c1' }, 'starts'],
  ] as const)
    t.match(judgeStaticPod(findSeLinuxFields(join(modes, mode)), { securityContext: { seLinuxOptions } }), expected);
});

t.test('containerd refuses the default AppArmor profile only on a machine without AppArmor', async (t) => {
  const flags = t.testdir({ on: 'Y\n', off: 'N\n' });
  const securityContext = { appArmorProfile: { type: 'RuntimeDefault' } };
  for (const [flag, expected] of Object.entries({ on: 'starts', off: 'appArmorProfile', absent: 'appArmorProfile' }))
    t.match(judgeStaticPod(findAppArmorFields(join(flags, flag)), { securityContext }), expected);
});

t.test('the process runtime refuses a read-only mount of data that outlasts the pod', async (t) => {
  const checks = createFieldChecks({
    ignores: findIgnoredFields.process,
    rejects: findRejectedFields.process,
    recordEvent: () => undefined,
  });
  for (const [source, readOnly, expected] of [
    [{ hostPath: { path: '/a' } }, true, 'volumeMounts[0].readOnly'],
    [{ persistentVolumeClaim: { claimName: 'a' } }, true, 'volumeMounts[0].readOnly'],
    [{ persistentVolumeClaim: { claimName: 'a', readOnly: true } }, false, 'persistentVolumeClaim.readOnly'],
    [{ hostPath: { path: '/a' } }, false, 'starts'],
    [{ emptyDir: {} }, true, 'starts'],
    [{ secret: { secretName: 'a' } }, true, 'starts'],
  ] as const) {
    const { pod, container } = containerWith({
      volumes: [{ name: 'data', ...source }],
      main: { volumeMounts: [{ name: 'data', mountPath: '/data', readOnly }] },
    });
    t.match(checks.rejectionOf(pod, container)?.message ?? 'starts', expected);
  }
});

t.test(
  'a process runtime that stands in for the sandbox refuses what keeps a container from changing the machine',
  async (t) => {
    const capabilities = { drop: ['ALL'] };
    for (const [uid, securityContext, expected] of [
      [1000, { readOnlyRootFilesystem: true }, 'readOnlyRootFilesystem'],
      [0, { capabilities }, 'capabilities.drop'],
      [0, { capabilities, runAsUser: 1 }, 'starts'],
      [1000, { capabilities }, 'starts'],
    ] as const)
      t.match(judgeStaticPod(findFallbackFields(uid), { securityContext }), expected);
  },
);

async function openWithVolume(t: Test, settings: PersistentVolume['spec']) {
  const bench = await openKubelet(t);
  const [name, apiVersion, claims] = ['data', 'v1', bench.client.resource(persistentVolumeClaims)] as const;
  const [capacity, accessModes] = [{ storage: '1Gi' }, ['ReadWriteOnce']];
  const spec = {
    capacity,
    accessModes,
    hostPath: { path: join(bench.directory, name), type: 'DirectoryOrCreate' },
    ...settings,
  };
  await bench.client
    .resource(persistentVolumes)
    .create({ apiVersion, kind: 'PersistentVolume', metadata: { name }, spec });
  const metadata = { name, namespace: 'default' };
  const claim = await claims.create({
    apiVersion,
    kind: 'PersistentVolumeClaim',
    metadata,
    spec: { volumeName: name, accessModes, resources: { requests: capacity } },
  });
  await claims.updateStatus({ ...claim, status: { phase: 'Bound' } });
  const run = (pod: string, script = 'exec sleep 3600') =>
    bench.createPod(pod, {
      restartPolicy: 'Never',
      containers: [main(sh(script), { volumeMounts: [{ name, mountPath: '/data' }] })],
      volumes: [{ name, persistentVolumeClaim: { claimName: name } }],
    });
  const untilRefused = (pod: string, text: string) =>
    until(async () =>
      (await bench.client.resource(events).list()).items.some(
        ({ involvedObject, message }) => involvedObject.name === pod && message?.includes(text),
      ),
    );
  return { bench, run, untilRefused };
}

t.test('only one pod of a node uses a ReadWriteOncePod volume at a time', async (t) => {
  const { bench, run, untilRefused } = await openWithVolume(t, { accessModes: ['ReadWriteOncePod'] });
  await run('finished', 'true');
  await bench.podUntil('finished', ({ status }) => status?.phase === 'Succeeded');
  await run('first');
  await bench.podUntil('first', isReady);
  await run('second');
  await untilRefused('second', 'already in use by another pod');
  await bench.deletePod('first');
  await t.resolves(bench.podUntil('second', isReady));
});

t.test('a volume is not mounted without its restricting mount options', async (t) => {
  const { run, untilRefused } = await openWithVolume(t, { mountOptions: ['noatime,noexec'] });
  await run('web');
  await t.resolves(untilRefused('web', 'the mount option noexec'));
});
