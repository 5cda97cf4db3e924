/**
 * Tests resource limits, and compares the sandbox runtime with containerd, in a virtual machine with cgroup v2. The
 * virtual machine is needed because CI's kernel has its controllers on cgroup v1.
 */
import { fullSizeOnly } from '@flotilla/base/test/support/test-run';
import { withContainerd } from '@flotilla/runtime/test/support/containerd-bench';
import t from 'tap';
import { checkReference, compare, containerdConditions } from '../../conformance/kubernetes/containers/differences.ts';
import { type Observations, observe, probingImage } from '../../conformance/kubernetes/containers/observations.ts';
import { openOutside, outsideAddress } from '../../conformance/kubernetes/containers/outside.ts';
import { kubernetesDefaults } from '../../conformance/kubernetes/pods/containerd-cluster.ts';
import { missingTools } from '../../support/tools.ts';
import { skipWithout } from '../../support/programs.ts';
import { serveImage, startGuestContainerd, startGuestNode } from './guest-node.ts';
import { bootGuest, guestsUnsupported, hostAddress } from './guest.ts';
import { checkLimits, podMaxPids } from './limits.ts';

const limited = { 'pod-max-pids': podMaxPids };
const sandbox = { ...limited, runtime: 'sandbox', 'pod-cidr': '10.244.0.0/24' };

/**
 * Removes the observations that depend on outbound network access. Rootless pods get that access only from
 * `flotilla up`, and the guest runs a standalone kubelet.
 */
function withoutEgress(found: Observations): Observations {
  return new Map([...found].filter(([key]) => !/ (resolve:db.*|connect:(open|closed|unroutable))$/.test(key)));
}

const skip =
  fullSizeOnly.skip ||
  guestsUnsupported() ||
  withContainerd.skip ||
  missingTools('kubectl', 'newuidmap', 'openssl') ||
  skipWithout('debian-qemu') ||
  skipWithout('debian-kernel-amd64');

await t.test(
  'pods behave correctly on containerd and the sandbox runtime in a virtual machine with cgroup v2',
  { skip },
  async (t) => {
    const guest = await bootGuest(t, 'amd64');
    t.match(await guest.run('cat /sys/fs/cgroup/cgroup.controllers'), /\bcpu .*memory .*pids/);
    await openOutside(t);
    // Turn off the ICMP rate limit, so that every packet to an unreachable address gets its ICMP error.
    await guest.run(`ip route add ${outsideAddress} via ${hostAddress}; echo 0 > /proc/sys/net/ipv4/icmp_ratemask`);
    const image = await serveImage(t, guest, probingImage());
    const conditions = [...containerdConditions(), 'systemd'];
    let containerd: Observations = new Map();

    await t.test('containerd enforces pod limits on cgroup v2', async (t) => {
      const runtime = await startGuestContainerd(t, guest);
      const cluster = await startGuestNode(t, guest, { flags: { ...runtime, ...kubernetesDefaults, ...limited } });
      await checkLimits(t, cluster, image);
      await t.test(
        'a container on containerd observes the expected environment, which is the baseline for checking the sandbox runtime',
        async (t) => {
          containerd = await observe(cluster, image, { oneByOne: true });
          checkReference(t, containerd);
        },
      );
    });

    await t.test('the sandbox runtime, run as root, enforces pod limits on cgroup v2', async (t) => {
      const cluster = await startGuestNode(t, guest, { flags: sandbox });
      await checkLimits(t, cluster, image);
      await t.test(
        'the sandbox runtime, run as root, differs from containerd only in the documented ways',
        async (t) => {
          compare(t, { containerd, sandbox: await observe(cluster, image, { oneByOne: true }) }, conditions);
        },
      );
    });

    await t.test(
      'the rootless sandbox runtime without a cgroup differs from containerd only in the documented ways',
      async (t) => {
        const cluster = await startGuestNode(t, guest, { flags: { runtime: 'sandbox' }, user: 'nobody' });
        const found = {
          containerd: withoutEgress(containerd),
          sandbox: withoutEgress(await observe(cluster, image, { oneByOne: true })),
        };
        compare(t, found, [...conditions, 'rootless', 'rootless v2']);
      },
    );
  },
);
