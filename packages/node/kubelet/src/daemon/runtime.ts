/**
 * Opens the container runtime that the kubelet's `--runtime` flag selects, and reopens it later to stop the pods of a
 * kubelet that has exited.
 */
import { join } from 'node:path';
import { OperatingError, type Logger, isRecord, systemClock } from '@flotilla/base';
import { Metrics } from '@flotilla/base/metrics';
import type { NodeRuntime } from '@flotilla/cri';
import { readJson } from '@flotilla/linux';
import type { NetworkChoice, NodeIpv6 } from '@flotilla/network';
import type { RegistrySettings } from '@flotilla/oci';
import {
  endStandaloneSandbox,
  joinClusterNamespaces,
  openContainerdRuntime,
  openProcessRuntime,
  openSandboxRuntime,
  openStandaloneSandbox,
} from '@flotilla/runtime';
import { replaceFile } from '@flotilla/base/atomic-file';

export interface RuntimeChoice {
  /** The runtime to use: `process`, `sandbox` or `containerd`. */
  readonly name: string;
  /** The address of containerd's socket. */
  readonly endpoint: string;
  /** The kubelet's root directory (`--root-dir`). */
  readonly rootDirectory: string;
  readonly clusterId: string;
  readonly nodeName: string;
  readonly nodeAddress: string;
  readonly podCidr: string | undefined;
  /** The node's IPv6 address and IPv6 pod CIDR. Set only in a dual-stack cluster. */
  readonly ipv6: NodeIpv6 | undefined;
  readonly network: Pick<NetworkChoice, 'usesMachine' | 'cni' | 'reportedAddress'>;
  /** Maximum number of processes per pod, or `Infinity` for no limit. */
  readonly podMaxPids: number;
  /**
   * Whether the pods are killed when this process is killed. Has no effect with containerd, or if `namespacesPid` is
   * set.
   */
  readonly endsWhenKilled: boolean;
  /** Whether the process runtime is used only because the sandbox has failed. Default: false. */
  readonly isFallback?: boolean | undefined;
  /**
   * Whether pods run outside the cgroup of the kubelet's systemd service, so that they survive when the service stops.
   */
  readonly leavesService: boolean;
  /**
   * PID of the init process of the cluster namespaces in which this kubelet runs. If undefined, the sandbox runtime
   * creates new namespaces.
   */
  readonly namespacesPid: number | undefined;
  /**
   * The files and directories that contain keys or state, which pods must not see. This field, `statePaths`,
   * `imageDirectory` and `registryProxy` are used only by the sandbox runtime.
   */
  readonly privatePaths: readonly string[];
  readonly statePaths: readonly string[];
  readonly imageDirectory: string | undefined;
  readonly registries: RegistrySettings | undefined;
  readonly registryProxy: string | undefined;
  readonly metrics: Metrics;
  readonly logger: Logger;
}

/**
 * The pod CIDR of a kubelet without `--pod-cidr`. It is the range that the first node of a kubeadm cluster usually
 * gets.
 */
export const defaultSandboxCidr = '10.244.0.0/24';

/**
 * Opens the selected container runtime. Errors of the runtime are rethrown.
 * @throws OperatingError `SANDBOX_UNAVAILABLE`, with advice on how to fix it, if the sandbox runtime cannot work on
 *   this machine
 */
export async function openRuntime(choice: RuntimeChoice): Promise<NodeRuntime> {
  const { name, rootDirectory, clusterId, nodeName, nodeAddress, logger } = choice;
  const { podCidr = defaultSandboxCidr, namespacesPid, ipv6, imageDirectory, registries, registryProxy } = choice;
  const { reportedAddress: hostPodAddress = nodeAddress } = choice.network;
  const directory = runtimeDirectoryIn(rootDirectory);
  const common = {
    directory,
    owner: { clusterId, nodeName },
    podMaxPids: choice.podMaxPids,
    leavesService: choice.leavesService,
    metrics: choice.metrics,
    clock: systemClock,
    logger,
  };
  if (name === 'process' && ipv6) {
    throw new OperatingError('INVALID_OPTIONS', '--pod-cidr: pods of the process runtime have only IPv4 addresses');
  }
  if (name === 'process') {
    const { podCidr: given, endsWhenKilled, isFallback } = choice;
    return openProcessRuntime({ ...common, podCidr: given, hostAddress: nodeAddress, endsWhenKilled, isFallback });
  }
  if (name === 'containerd') {
    const ranges = [choice.podCidr, ipv6?.podCidr].filter((cidr) => cidr !== undefined).join(',');
    const place = {
      endpoint: choice.endpoint,
      seccompDirectory: join(rootDirectory, 'seccomp'),
      subPathDirectory: join(rootDirectory, 'sub-paths'),
      importDirectory: join(rootDirectory, 'image-imports'),
    };
    return openContainerdRuntime({
      ...common,
      ...place,
      podCidr: ranges || undefined,
      nodeAddress: hostPodAddress,
      registries,
    });
  }
  const more = {
    ipv6,
    imageDirectory,
    registries,
    registryProxy,
    privatePaths: choice.privatePaths,
    statePaths: choice.statePaths,
  };
  if (namespacesPid !== undefined) {
    return openSandboxRuntime({
      ...common,
      ...more,
      namespaces: joinClusterNamespaces(namespacesPid, nodeName),
      podCidr,
      nodeAddress,
    });
  }
  const { usesMachine, cni } = choice.network;
  if (!usesMachine) {
    logger.warn(
      'pods can reach only each other; to connect them to other networks, run the kubelet as root with the address of the machine as --node-ip',
    );
  }
  const network = { hasMachineNetwork: usesMachine, podCidr, ...(usesMachine && { nodeAddress, hostPodAddress, cni }) };
  return openStandaloneSandbox({ ...common, ...more, ...network, endsWhenKilled: choice.endsWhenKilled });
}

/**
 * The runtime options that are saved to disk because they determine which running pods a runtime adopts. The omitted
 * options matter only for starting pods.
 */
type RecordedChoice = Omit<RuntimeChoice, 'metrics' | 'logger' | 'registries' | 'podMaxPids'>;

const choiceFileIn = (rootDirectory: string): string => join(rootDirectory, 'runtime-options.json');

/** Saves the options of an open runtime in the kubelet's root directory, where `reopenRuntime` reads them. */
export function recordRuntimeChoice(choice: RuntimeChoice): void {
  const { usesMachine, cni } = choice.network;
  const omitted = { metrics: undefined, logger: undefined, registries: undefined, podMaxPids: undefined };
  const recorded: RecordedChoice = { ...choice, ...omitted, network: { usesMachine, cni } };
  replaceFile(choiceFileIn(choice.rootDirectory), JSON.stringify(recorded));
}

/**
 * Opens the runtime of a kubelet that is no longer running, so that its remaining pods can be stopped. Throws the same
 * errors as `openRuntime`.
 * @returns undefined if no kubelet has saved its runtime options in the directory
 */
export async function reopenRuntime(rootDirectory: string, logger: Logger): Promise<NodeRuntime | undefined> {
  const recorded = readJson(choiceFileIn(rootDirectory), (value): value is RecordedChoice => isRecord(value));
  const rest = { rootDirectory, metrics: new Metrics(), logger, registries: undefined, podMaxPids: Infinity };
  return recorded && (await openRuntime({ ...recorded, ...rest }));
}

/**
 * Kills the sandbox pods that a stopped kubelet has left running.
 * @param rootDirectory the kubelet's `--root-dir`
 * @throws OperatingError `NAMESPACES_FAILED` if the pods' namespaces cannot be ended
 */
export function endPods(rootDirectory: string): Promise<void> {
  return endStandaloneSandbox(runtimeDirectoryIn(rootDirectory), systemClock);
}

function runtimeDirectoryIn(rootDirectory: string): string {
  return join(rootDirectory, 'runtime');
}
