/**
 * Implements the sandbox runtime, which runs pods on Linux without root and without a container engine. Pods get
 * separate network, mount, PID and UTS namespaces. A container runs either an image or the host's programs. All pods
 * are killed when the cluster's namespaces, which the caller owns, are destroyed.
 */
import { realpathSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { type Clock, type Logger, OperatingError, ipAddressIn, ipv4Number, ipv4Text } from '@flotilla/base';
import type { Metrics } from '@flotilla/base/metrics';
import type { NodeRuntime, RuntimeService, StreamingService } from '@flotilla/cri';
import {
  type DirectoryOwner,
  claimDirectory,
  cgroupControllers,
  createSocketFactory,
  isRootOfMachine,
  lockDirectory,
  userNamespaceOf,
} from '@flotilla/linux';
import { type CniSettings, type NodeIpv6, openCni } from '@flotilla/network';
import { type RegistrySettings, createImages, imageDirectoryFor, openImageLibrary } from '@flotilla/oci';
import { fileOwners } from '../file-owners.ts';
import {
  groupFields,
  findIgnoredFields,
  findRejectedFields,
  findSeLinuxFields,
  rootFields,
  seccompFields,
} from '../missing-fields.ts';
import { type ClusterNamespaces, enterNamespaces, podNetwork } from '../namespaces/cluster-namespaces.ts';
import { createNoticeQueue } from '../notice-queue.ts';
import { cgroupTimer, defaultPodMaxPids, limitableResources } from '../pod-cgroup.ts';
import { openAddressPool, parseCidr } from '../process/address-pool.ts';
import { ProcessContainers } from '../process/process-containers.ts';
import { processNotices } from '../process/process-notices.ts';
import { processStats } from '../process/process-stats.ts';
import { processStreaming } from '../process/process-streaming.ts';
import { openKeepId } from './container/keep-id.ts';
import { hasProgram } from './container/machine-files.ts';
import { canLoadFilter } from './init/seccomp.ts';
import { sandboxIsolation } from './isolation.ts';
import { type Ipv6Links, type PodLinks, pluginLinks, routedLinks } from './pod/pod-links.ts';
import { openNodeNetwork } from './pod/pod-network.ts';
import { findUserNamespaceProblem } from './pod/pod-users.ts';

export interface SandboxRuntimeOptions {
  readonly namespaces: ClusterNamespaces;
  /** The runtime's state directory. Logs are kept elsewhere. */
  readonly directory: string;
  /** The node that owns the containers. */
  readonly owner: DirectoryOwner;
  /**
   * The node's pod CIDR, such as `10.244.1.0/24`. Its first address is assigned to the node, unless the node uses the
   * host network.
   */
  readonly podCidr: string;
  /** The node's IP address, which is the pods' gateway. Default: the first address of `podCidr`. */
  readonly nodeAddress?: string;
  /** The IP of `hostNetwork` pods. Default: `nodeAddress`. */
  readonly hostPodAddress?: string | undefined;
  /** The IPv6 pod CIDR and node address, in a dual-stack cluster. Pods then get an IP of each family. */
  readonly ipv6?: NodeIpv6 | undefined;
  /**
   * The CNI plugins that provide pod networking and IP allocation. This requires the host network. Default: the runtime
   * provides both itself.
   */
  readonly cni?: CniSettings | undefined;
  /** The image store, which other nodes on this machine may share. Default: the current user's image directory. */
  readonly imageDirectory?: string | undefined;
  readonly registries?: RegistrySettings | undefined;
  /** Unix socket of a CONNECT proxy for image pulls. Default: registries are reached directly. */
  readonly registryProxy?: string | undefined;
  /**
   * Host paths to mask in containers, even if they are below /usr or /opt. The user's home directory, `directory` and
   * the image store are always masked.
   */
  readonly privatePaths?: readonly string[];
  /**
   * Host directories that are masked, so that they appear empty in any volume that contains them. A volume whose path
   * is such a directory, or is below one, is not affected. Default: none.
   */
  readonly statePaths?: readonly string[];
  /** Maximum number of processes and threads in a pod, or `Infinity` for no limit. Default: 4096. */
  readonly podMaxPids?: number | undefined;
  /** The kubelet's metrics registry, in which the runtime registers its metrics. Default: no metrics are recorded. */
  readonly metrics?: Metrics;
  readonly clock: Clock;
  readonly logger: Logger;
}

/**
 * Opens the sandbox runtime, and adopts the containers that an earlier runtime started with the same directory and
 * namespaces.
 * @throws OperatingError `DATA_DIR_FOREIGN` or `DATA_DIR_IN_USE` if the directory belongs to another node or is locked,
 *   `INVALID_POD_CIDR` if the CIDR is malformed, or `NAMESPACE_COMMAND_FAILED` if the network setup fails
 */
export async function openSandboxRuntime(options: SandboxRuntimeOptions): Promise<NodeRuntime> {
  const { namespaces, directory, owner, podCidr, podMaxPids = defaultPodMaxPids, clock } = options;
  const { imageDirectory = imageDirectoryFor(directory), registries, registryProxy, privatePaths = [] } = options;
  const firstAddress = ipv4Text(parseCidr(podCidr).first);
  const { nodeAddress = firstAddress, hostPodAddress = nodeAddress } = options;
  claimDirectory(directory, owner);
  const lock = lockDirectory(directory);
  const users = userNamespaceOf(namespaces.identity);
  const notices = createNoticeQueue();
  const library = openImageLibrary({ directory: imageDirectory, registries, registryProxy, clock });
  const firstUseFile = join(imageDirectory, 'first-kept-ids');
  const keepId = openKeepId({ cluster: namespaces.identity, firstUseFile, clock, tell: notices.tell });
  const images = createImages({ library, users, keptIds: keepId?.ids, clock });
  let containers: ProcessContainers;
  try {
    const links = await openLinks(options, namespaces.hasMachineNetwork ? nodeAddress : firstAddress);
    containers = new ProcessContainers({
      ...options,
      leavesService: namespaces.leavesService,
      podMaxPids,
      isolation: sandboxIsolation({
        podMaxPids,
        namespaces,
        links,
        nodeAddresses: options.ipv6 ? [hostPodAddress, options.ipv6.nodeAddress] : [hostPodAddress],
        users,
        keepId,
        images,
        privatePaths: [...privatePaths, directory, imageDirectory, process.env['HOME'] ?? '/'],
        statePaths: options.statePaths ?? [],
        timeCgroup: cgroupTimer(namespaces.cgroup.length > 0 ? options.metrics : undefined, clock),
        tell: notices.tell,
      }),
    });
  } catch (error) {
    lock.release();
    throw error;
  }
  /**
   * The cached result of the check for user namespace support, which runs when the first pod with `hostUsers: false`
   * arrives.
   */
  let trial: { readonly problem: string | undefined } | undefined;
  const limitsCpu = cgroupControllers(namespaces.cgroup).includes('cpu');
  return {
    containers,
    images: images.service,
    hasProgram,
    isMachine: namespaces.hasMachineNetwork,
    podLimits: limitableResources(cgroupControllers(namespaces.cgroup)),
    mountsImages: true,
    keepsLayers: true,
    userNamespaceProblem: () =>
      (trial ??= { problem: findUserNamespaceProblem([directory, imageDirectory, '/dev/shm']) }).problem,
    ownUser: keepId?.ids.user.own,
    missesMount: (path) => !isSameInside(namespaces, realpathSync(path)),
    stats: processStats(containers, { clock, podsHaveNetworks: true }),
    streaming: processStreaming({ containers, clock, dialPod: podDialer(namespaces, containers, hostPodAddress) }),
    fileOwners: users.hasOtherUsers ? fileOwners(users) : undefined,
    podsHaveOwnPorts: true,
    ignores: [...findIgnoredFields.sandbox, ...(users.hasOtherUsers ? [] : groupFields)],
    rejects: [
      ...findRejectedFields.sandbox,
      ...findSeLinuxFields(),
      ...(canLoadFilter() ? [] : seccompFields),
      ...(isRootOfMachine() ? [] : rootFields),
    ],
    dial: namespaces.access.dial,
    notices: ({ signal }) =>
      notices.read(signal, processNotices(containers, { clock, signal, portsAreShared: false, limitsCpu })),
    async close() {
      await containers.detach();
      lock.release();
      await library.close();
    },
  };
}

function isSameInside({ identity }: ClusterNamespaces, path: string): boolean {
  const [outside, inside] = [statSync(path), statSync(`/proc/${identity.pid}/root${path}`, { throwIfNoEntry: false })];
  return outside.dev === inside?.dev && outside.ino === inside.ino;
}

async function openLinks(options: SandboxRuntimeOptions, router: string): Promise<PodLinks> {
  const { namespaces, directory, cni, logger } = options;
  if (cni) return pluginLinks(namespaces, await openCni({ ...cni, directory: join(directory, 'cni'), logger }));
  const { first, count } = parseCidr(options.podCidr);
  const ipv6 = options.ipv6 && ipv6Of(options.ipv6, first);
  await openNodeNetwork(namespaces, router, ipv6?.router);
  const range = { first: first + 1, count: count - 1 };
  const addresses = openAddressPool({ range, path: join(directory, 'addresses.json') });
  return routedLinks(namespaces, { addresses, router, ipv6 });
}

/**
 * Returns the IPv6 gateway and the mapping from a pod's IPv4 address to its IPv6 address. A pod has the same offset in
 * both CIDRs: 10.244.1.7 corresponds to fd00:10:244:1::7.
 * @param router the IPv4 address of the pods' gateway, as a number
 */
function ipv6Of({ podCidr }: NodeIpv6, router: number): Ipv6Links {
  return {
    router: ipAddressIn(podCidr, 1),
    addressFor: (address) => ipAddressIn(podCidr, 1 + (ipv4Number(address) ?? router) - router),
  };
}

/**
 * Returns the function that connects to a pod's port for port forwarding. If the pod IP does not answer, it connects
 * from inside the pod's network namespace, because a program may listen only on loopback.
 */
function podDialer(
  namespaces: ClusterNamespaces,
  containers: RuntimeService,
  nodeAddress: string,
): StreamingService['dialPod'] {
  return async ({ pod_sandbox_id: id, port }, options) => {
    const { status } = await containers.podSandboxStatus({ pod_sandbox_id: id });
    // The sandbox must still be running, because a port-forward session can outlast its pod, and the pod's IP may then
    // belong to another pod.
    if (status.state !== 'SANDBOX_READY') throw new OperatingError('SANDBOX_NOT_FOUND', 'the pod is no longer running');
    const { ip } = status.network;
    // Try the pod IP first, because that needs no helper process in the pod's network namespace. An error is ignored
    // here, because the second attempt reports its own.
    const [direct] = await Promise.allSettled([namespaces.access.dial({ host: ip, port }, options)]);
    if (direct.status === 'fulfilled') return direct.value;
    // The node's network namespace is used only for a `hostNetwork` pod. Any other pod must not reach the node's
    // loopback, even if its own namespace has just been removed.
    const network = ip === nodeAddress ? namespaces.network : podNetwork(namespaces, id);
    const inside = createSocketFactory(enterNamespaces({ ...namespaces, network }));
    try {
      // The name `localhost` would be looked up in the machine's `/etc/hosts`, which may lack one of these.
      return await inside
        .dial({ host: '127.0.0.1', port }, options)
        .catch((error: unknown) =>
          inside.dial({ host: '::1', port }, options).catch(() => Promise.reject(error as Error)),
        );
    } finally {
      inside.close();
    }
  };
}
