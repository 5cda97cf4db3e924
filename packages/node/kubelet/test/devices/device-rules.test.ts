/**
 * Tests the pure functions of device allocation: choosing candidate devices, merging container edits, and resolving CDI
 * devices.
 */
import { join } from 'node:path';
import t from 'tap';
import type { Pod } from '@flotilla/api';
import { directoryWith, onLinux } from '@flotilla/runtime/test/support/fixtures';
import { containerConfig } from '@flotilla/runtime/test/support/runtime-bench';
import { type Allocation, findCandidates } from '../../dist/devices/allocations.js';
import { resolveCdiDevices } from '../../dist/devices/cdi.js';
import { applyEdits, mergeEdits, noEdits } from '../../dist/devices/container-edits.js';

t.test(
  "findCandidates lets a container reuse the devices of its pod's init containers, unless another container holds them",
  async (t) => {
    const initContainers = [{ name: 'init' }, { name: 'sidecar', restartPolicy: 'Always' }];
    const pod = { metadata: { uid: 'own' }, spec: { initContainers } } as unknown as Pod;
    const cases: readonly (readonly [held: readonly string[], reusable: string, free: string])[] = [
      [[], '', 'abc'],
      [['own init a'], 'a', 'bc'],
      [['other init a'], '', 'bc'],
      [['own sidecar a'], '', 'bc'],
      [['own init ab', 'own main a'], 'b', 'c'],
      [['own init z'], '', 'abc'],
    ];
    for (const [held, reusable, free] of cases) {
      const allocations = held
        .map((one) => one.split(' '))
        .map(([podUid, container, ids = '']) => ({ podUid, container, ids: ids.split('') }));
      const found = findCandidates(pod, ['a', 'b', 'c'], allocations as unknown as Allocation[]);
      t.strictSame([found.reusable.join(''), found.free.join('')], [reusable, free], held.join());
    }
  },
);

t.test(
  "the first device allocation wins a conflict over an environment variable or mount path, and a pod's own mount overrides a device's mount",
  async (t) => {
    const mount = (path: string, source: string) => ({ container_path: path, host_path: source, readonly: true });
    const edits = mergeEdits([
      { ...noEdits, variables: { A: 'first' }, mounts: [mount('/lib', '/first'), mount('/data/', '/first')] },
      { ...noEdits, variables: { A: 'second', B: 'second' }, mounts: [mount('/lib', '/second')] },
    ]);
    t.strictSame(edits.variables, { A: 'first', B: 'second' });
    const { mounts } = applyEdits(
      containerConfig([], { mounts: [mount('/lib/own', '/pod'), mount('/data', '/pod')] }),
      edits,
    );
    t.strictSame(mounts, [mount('/data', '/pod'), mount('/lib', '/first'), mount('/lib/own', '/pod')]);
  },
);

t.test(
  'resolveCdiDevices converts a CDI device to variables, device nodes and mounts, or throws with the reason',
  onLinux,
  async (t) => {
    const root = directoryWith(t, {
      'run/new.json': JSON.stringify({
        kind: 'a.com/gpu',
        devices: [{ name: 'twice', containerEdits: { env: ['FROM=run'] } }],
      }),
      'etc/broken.yaml': '{',
      'etc/gpu.yaml': `kind: a.com/gpu
containerEdits: { mounts: [{ hostPath: /lib/a, containerPath: /a, options: [ro, bind] }], hooks: [] }
devices:
  - { name: '0', containerEdits: { env: [A=b=c], deviceNodes: [{ path: /dev/gpu, hostPath: /dev/zero, major: 1, minor: 5, permissions: rw }] } }
  - { name: twice, containerEdits: { env: [FROM=etc] } }
  - { name: hooked, containerEdits: { hooks: [{ hookName: createContainer, path: /bin/true }] } }
  - { name: renumbered, containerEdits: { deviceNodes: [{ path: /dev/zero, major: 1, minor: 6 }] } }
  - { name: scratch, containerEdits: { mounts: [{ hostPath: tmpfs, containerPath: /t, type: tmpfs }] } }`,
    });
    const directories = ['run', 'etc', 'missing'].map((name) => join(root, name));
    const resolve = (name: string) => resolveCdiDevices({ ...noEdits, cdiDevices: [`a.com/gpu=${name}`] }, directories);
    t.strictSame(resolve('0'), {
      ...noEdits,
      variables: { A: 'b=c' },
      devices: [{ container_path: '/dev/gpu', host_path: '/dev/zero', permissions: 'rw' }],
      mounts: [{ host_path: '/lib/a', container_path: '/a', readonly: true }],
    });
    const annotations = { 'cdi.k8s.io/gpu': 'a.com/gpu=twice' };
    t.strictSame(resolveCdiDevices({ ...noEdits, annotations }, directories).variables, { FROM: 'run' });
    t.throws(() => resolve('hooked'), /needs "hooks", which this runtime lacks: use containerd 2/);
    t.throws(() => resolve('renumbered'), /needs a device node \/dev\/zero that does not exist on the machine/);
    t.throws(() => resolve('scratch'), /needs a mount of the type tmpfs/);
    t.throws(() => resolve('1'), /unresolvable CDI device a.com\/gpu=1; \S+broken.yaml:1: unexpected end/);
  },
);
