/** The limits and the comparison of the two runtimes under Debian's kernel, whose controllers are on cgroup v2. CI's are on v1. */
import { fullSizeOnly } from '@flotilla/base/test/support/test-run';
import { withContainerd } from '@flotilla/runtime/test/support/containerd-bench';
import t from 'tap';
import { checkReference, compare, containerdConditions } from '../conformance/kubernetes/containers/differences.ts';
import { type Observations, observe, probingImage } from '../conformance/kubernetes/containers/observations.ts';
import { openOutside, outsideAddress } from '../conformance/kubernetes/containers/outside.ts';
import { kubernetesDefaults } from '../conformance/kubernetes/pods/containerd-cluster.ts';
import { missingTools } from '../e2e/support/tools.ts';
import { skipWithout } from '../tools/programs.ts';
import { serveImage, startGuestContainerd, startGuestNode } from './guest-node.ts';
import { bootGuest, guestsUnsupported, hostAddress } from './guest.ts';
import { checkLimits, podMaxPids } from './limits.ts';

const limited = { 'pod-max-pids': podMaxPids };
const sandbox = { ...limited, runtime: 'sandbox', 'pod-cidr': '10.244.0.0/24' };

/** Only `flotilla up` connects the pods of an ordinary user to the outside, and the guest runs a kubelet alone. */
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

await t.test('pods in a guest with cgroup v2', { skip }, async (t) => {
  const guest = await bootGuest(t, 'amd64');
  t.match(await guest.run('cat /sys/fs/cgroup/cgroup.controllers'), /\bcpu .*memory .*pids/);
  await openOutside(t);
  // Without the rate limit, each packet to an unreachable address gets its ICMP error.
  await guest.run(`ip route add ${outsideAddress} via ${hostAddress}; echo 0 > /proc/sys/net/ipv4/icmp_ratemask`);
  const image = await serveImage(t, guest, probingImage());
  const conditions = [...containerdConditions(), 'systemd'];
  let containerd: Observations = new Map();

  await t.test('containerd', async (t) => {
    const runtime = await startGuestContainerd(t, guest);
    const cluster = await startGuestNode(t, guest, { flags: { ...runtime, ...kubernetesDefaults, ...limited } });
    await checkLimits(t, cluster, image);
    await t.test('the image observes its container', async (t) => {
      containerd = await observe(cluster, image, { oneByOne: true });
      checkReference(t, containerd);
    });
  });

  await t.test('the sandbox of root', async (t) => {
    const cluster = await startGuestNode(t, guest, { flags: sandbox });
    await checkLimits(t, cluster, image);
    await t.test('it differs from containerd as listed', async (t) => {
      compare(t, { containerd, sandbox: await observe(cluster, image, { oneByOne: true }) }, conditions);
    });
  });

  await t.test('the sandbox of an ordinary user without a cgroup differs from containerd as listed', async (t) => {
    const cluster = await startGuestNode(t, guest, { flags: { runtime: 'sandbox' }, user: 'nobody' });
    const found = {
      containerd: withoutEgress(containerd),
      sandbox: withoutEgress(await observe(cluster, image, { oneByOne: true })),
    };
    compare(t, found, [...conditions, 'rootless', 'rootless v2']);
  });
});
