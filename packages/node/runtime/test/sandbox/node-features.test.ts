/**
 * Tests how the sandbox runtime decides on devices, host mounts and sysctls. The kubelet's `machine-node.long.test.ts`
 * checks the results against the real kernel.
 */
import { symlinkSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { withDeviceMounts } from '../../dist/sandbox/container/devices.js';
import { comesFromMachine } from '../../dist/sandbox/container/volume-mounts.js';
import { fitGroupRange, setPodSysctls } from '../../dist/sandbox/pod/pod-sysctls.js';
import { directoryWith, onLinux, podConfig } from '../support/fixtures.ts';
import { containerConfig } from '../support/runtime-bench.ts';

t.test(
  'withDeviceMounts turns a device into a bind mount, and rejects permissions that the sandbox cannot enforce',
  onLinux,
  async (t) => {
    const link = join(directoryWith(t), 'by-id');
    symlinkSync('/dev/zero', link);
    const mountsOf = (path: string, permissions = 'rwm') =>
      withDeviceMounts(containerConfig([], { devices: [{ host_path: path, container_path: '/in', permissions }] }))
        .mounts;
    t.strictSame(mountsOf(link), [{ host_path: '/dev/zero', container_path: '/in', readonly: true, is_device: true }]);
    t.ok(mountsOf('/dev').some((mount) => mount.host_path === '/dev/null' && mount.container_path === '/in/null'));
    t.throws(() => mountsOf('/dev/zero', 'r'), /has the permissions "r"/);
    t.throws(() => mountsOf('/dev/missing'), /does not exist/);
    t.throws(() => mountsOf(process.execPath), /is not a device node/);
  },
);

t.test(
  "a hostPath that includes /run or /proc is mounted from the host's mount namespace only if the node has the isMachine option",
  onLinux,
  async (t) => {
    const cases = { '/': true, '/run': true, '/proc/sys': true, '/usr': false, '/dev': false };
    for (const [path, isCloned] of Object.entries(cases)) {
      const mount = { host_path: path, container_path: '/in', readonly: false };
      t.strictSame(
        [comesFromMachine(mount, { isMachine: true }), comesFromMachine(mount, {})],
        [isCloned, false],
        path,
      );
    }
  },
);

t.test('fitGroupRange clamps net.ipv4.ping_group_range to the last mapped group', async (t) => {
  const [all, subordinate, one] = ['0 0 4294967295\n', '0 1000 1\n1 100000 65535\n', '0 1000 1\n'];
  const cases = [
    ['0 2147483647', all, '0 2147483647'],
    ['0 2147483647', subordinate, '0 65535'],
    ['1000 1000', one, '0 0'],
    ['1 0', one, undefined],
    ['everybody', one, 'everybody'],
  ] as const;
  for (const [value, gidMap, fitted] of cases) t.equal(fitGroupRange(value, gidMap), fitted, value);
});

t.test(
  "setPodSysctls rejects a sysctl that would change the host instead of one of the pod's namespaces",
  async (t) => {
    const cases = [
      ['vm.swappiness', {}],
      ['net.ipv4.ip_forward', { network: 'NODE' }],
      ['kernel.msgmax', { ipc: 'NODE' }],
    ] as const;
    for (const [name, shared] of cases) {
      const config = podConfig({
        linux: { sysctls: { [name]: '1' }, security_context: { namespace_options: shared } },
      });
      await t.rejects(setPodSysctls({} as never, 'p1', config), {
        message: `the sysctl ${name} is not in a namespace of the pod`,
      });
    }
  },
);
