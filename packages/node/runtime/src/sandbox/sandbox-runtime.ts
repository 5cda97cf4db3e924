/**
 * The sandbox runtime: rootless pods with their own network, mounts, pids and hostname, on Linux, without a container
 * engine. Containers run an image or the host's programs. Pods die with the cluster namespaces, which the caller owns.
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
import { groupFields, findIgnoredFields, findRejectedFields, rootFields, seccompFields } from '../missing-fields.ts';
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
  /** E.g. `10.244.1.0/24`. Its first address is the node's, unless the node uses the host network. */
  readonly podCidr: string;
  /** The IP of `hostNetwork` pods. Default: the first address of `podCidr`. */
  readonly nodeAddress?: string;
  /** The IPv6 pod CIDR and node address, in a dual-stack cluster. Pods then get an IP of each family. */
  readonly ipv6?: NodeIpv6 | undefined;
  /** CNI plugins for pod networking and IPAM; needs the host network. Default: the runtime does both. */
  readonly cni?: CniSettings | undefined;
  /** The image store, which other nodes on this machine may share. Default: the current user's image directory. */
  readonly imageDirectory?: string | undefined;
  readonly registries?: RegistrySettings | undefined;
  /** Unix socket of a CONNECT proxy for image pulls. Default: registries are reached directly. */
  readonly registryProxy?: string | undefined;
  /**
   * Paths to mask in containers, even below /usr or /opt. The home, `directory` and the image store are always masked.
   */
  readonly privatePaths?: readonly string[];
  /** Host directories that look empty in a volume that contains them. A volume at or below one works. Default: none. */
  readonly statePaths?: readonly string[];
  /** Maximum number of processes and threads of a pod; `Infinity` for none. Default: 4096. */
  readonly podMaxPids?: number | undefined;
  /** The kubelet's metrics, to which the runtime adds its own. Default: none are recorded. */
  readonly metrics?: Metrics;
  readonly clock: Clock;
  readonly logger: Logger;
}

/**
 * Opens the sandbox runtime, and adopts the containers that an earlier one started with the same directory and
 * namespaces.
 * @throws OperatingError `DATA_DIR_FOREIGN`, `DATA_DIR_IN_USE`, `INVALID_POD_CIDR`, `NAMESPACE_COMMAND_FAILED`
 */
export async function openSandboxRuntime(options: SandboxRuntimeOptions): Promise<NodeRuntime> {
  const { namespaces, directory, owner, podCidr, podMaxPids = defaultPodMaxPids, clock } = options;
  const { imageDirectory = imageDirectoryFor(directory), registries, registryProxy, privatePaths = [] } = options;
  const firstAddress = ipv4Text(parseCidr(podCidr).first);
  const { nodeAddress = firstAddress } = options;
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
        nodeAddresses: options.ipv6 ? [nodeAddress, options.ipv6.nodeAddress] : [nodeAddress],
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
  /** The result of a trial, which the first pod with `hostUsers: false` starts. */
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
    streaming: processStreaming({ containers, clock, dialPod: podDialer(namespaces, containers, nodeAddress) }),
    fileOwners: users.hasOtherUsers ? fileOwners(users) : undefined,
    podsHaveOwnPorts: true,
    ignores: [...findIgnoredFields.sandbox, ...(users.hasOtherUsers ? [] : groupFields)],
    rejects: [
      ...findRejectedFields.sandbox,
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
 * A pod has the same offset in both CIDRs: 10.244.1.7 pairs with fd00:10:244:1::7.
 * @param router the router's IPv4 address as a number
 */
function ipv6Of({ podCidr }: NodeIpv6, router: number): Ipv6Links {
  return {
    router: ipAddressIn(podCidr, 1),
    addressFor: (address) => ipAddressIn(podCidr, 1 + (ipv4Number(address) ?? router) - router),
  };
}

/** Connects to a pod from inside its network namespace, where a program may listen on loopback only. */
function podDialer(
  namespaces: ClusterNamespaces,
  containers: RuntimeService,
  nodeAddress: string,
): StreamingService['dialPod'] {
  return async ({ pod_sandbox_id: id, port }, options) => {
    const { status } = await containers.podSandboxStatus({ pod_sandbox_id: id });
    // A port-forward session can outlast its pod, whose address another pod may have by now.
    if (status.state !== 'SANDBOX_READY') throw new OperatingError('SANDBOX_NOT_FOUND', 'the pod is no longer running');
    const { ip } = status.network;
    // A program that listens on the pod IP is reachable without a helper in the pod's network namespace. If that fails,
    // the second attempt reports its own error.
    const [direct] = await Promise.allSettled([namespaces.access.dial({ host: ip, port }, options)]);
    if (direct.status === 'fulfilled') return direct.value;
    // Only a `hostNetwork` pod may reach the node's loopback, even if the network of another pod has just been removed.
    const network = ip === nodeAddress ? namespaces.network : podNetwork(namespaces, id);
    const inside = createSocketFactory(enterNamespaces({ ...namespaces, network }));
    try {
      return await inside.dial({ host: 'localhost', port }, options);
    } finally {
      inside.close();
    }
  };
}
