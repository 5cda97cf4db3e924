/**
 * Tests node agent pods (which use hostPath volumes, sysctls and privileges) on a node that shares its machine with
 * other nodes, as in `flotilla up`. The tests run as root and as an ordinary user.
 */
import { readFileSync } from 'node:fs';
import { until } from '@flotilla/base/test/support/until';
import t from 'tap';
import { isRootOfMachine } from '@flotilla/linux';
import { isRoot, plainUser, runAgain } from '@flotilla/runtime/test/support/other-users';
import { whereAllowed } from '@flotilla/runtime/test/support/sandbox-bench';
import { main, sh } from '../support/kubelet-bench.ts';
import { findEvent, runPod, withHostPaths } from '../support/pod-output.ts';
import { openSandboxKubelet } from '../support/sandbox-kubelet.ts';

await t.test(
  'each node of a local cluster has its own /var/log and its own device plugin socket',
  whereAllowed,
  async (t) => {
    const paths = ['/var/log', '/var/lib/docker/containers', '/var/lib/kubelet/device-plugins'];
    const agent = main(
      sh(`echo hello >&2; until grep -qs hello /var/log/containers/*.log; do sleep 0.05; done
      ls /var/log/pods /var/log/containers /var/lib/kubelet/device-plugins | grep -o '^[a-z_.]*[_k]'`),
    );
    for (const name of ['one', 'two']) {
      const bench = await openSandboxKubelet(t);
      const output = await runPod(
        bench,
        name,
        withHostPaths(agent, Object.fromEntries(paths.map((path) => [path, path]))),
      );
      t.equal(output, `hello\nkubelet.sock\n${name}_default_\ndefault_${name}_\n`);
    }
  },
);

await t.test(
  'in a local cluster, a pod can set safe sysctls, and the kubelet reports requested privileges and volumes that the node cannot provide',
  whereAllowed,
  async (t) => {
    const bench = await openSandboxKubelet(t);
    const sysctls = [
      { name: 'net.ipv4.ip_local_port_range', value: '1024 65000' },
      { name: 'net.ipv4.ping_group_range', value: '0 2147483647' },
    ];
    const reader = main(sh('cd /proc/sys/net/ipv4; cat ip_local_port_range ping_group_range'));
    t.match(
      await runPod(bench, 'sysctls', { securityContext: { sysctls }, containers: [reader] }),
      /^1024\t65000\n0\t\d+\n$/,
    );

    const agent = main(sh("grep ' /sys ' /proc/mounts"), { securityContext: { privileged: true } });
    t.match(
      await runPod(bench, 'agent', withHostPaths(agent, { '/host-run': '/run' })),
      isRootOfMachine() ? ' rw,' : ' ro,',
    );
    t.match(
      await until(() => findEvent(bench, 'agent', 'HostPathNotShared')),
      "the hostPath /run is not the machine's",
    );
    const limits = await until(
      async () => (await findEvent(bench, 'agent', 'PrivilegesLimited')) ?? (isRootOfMachine() && 'none'),
    );
    t.match(limits, isRootOfMachine() ? 'none' : "gets none of the machine's devices");

    const volumes = [{ name: 'share', nfs: { server: 'filer', path: '/' } }];
    t.match(
      await runPod(bench, 'nfs', { volumes, containers: [main(['true'])] }),
      'nfs volumes are not supported on this node',
    );
  },
);

await t.test(
  'a hostPath that the kubelet is not permitted to create is redirected to a directory that belongs to the node',
  whereAllowed,
  async (t) => {
    const bench = await openSandboxKubelet(t);
    // Use a hostPath that cannot be created on the machine: not even root may create a directory below /sys.
    const path = '/sys/tutorial/data';
    t.equal(await runPod(bench, 'writer', withHostPaths(main(sh('echo kept > /d/file')), { '/d': path })), '');
    const event = await until(() => findEvent(bench, 'writer', 'HostPathOnNode'));
    const [, own = ''] = /^The hostPath \/sys\/tutorial\/data is mapped to (.*) on this machine/.exec(event) ?? [];
    t.equal(readFileSync(`${own}/file`, 'utf8'), 'kept\n');
    const reading = (hostPath: { path: string; type: string }) => ({
      volumes: [{ name: 'v', hostPath }],
      containers: [main(['cat', '/v'], { volumeMounts: [{ name: 'v', mountPath: '/v' }] })],
    });
    t.equal(await runPod(bench, 'reader', reading({ path: `${path}/file`, type: 'File' })), 'kept\n');
    t.match(
      await runPod(bench, 'waiter', reading({ path: `${path}/other`, type: 'File' })),
      `${path}/other is not a file; create it on the machine, or as ${own}/other`,
    );

    const mapper = main(['awk', '{ print $3 }', '/proc/self/uid_map']);
    t.match(
      await runPod(bench, 'own-users', { hostUsers: false, containers: [mapper] }),
      isRootOfMachine() ? /^65536\n$/ : /spec\.hostUsers \(Flotilla runs as .* only root can/,
    );
  },
);

if (isRoot) await runAgain(import.meta.url, plainUser());
