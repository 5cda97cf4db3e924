/** Creates the runtime that `--runtime` names. */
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
import { replaceFile } from '../../state/state-directory.ts';

export interface RuntimeChoice {
  /** `process`, `sandbox` or `containerd`. */
  readonly name: string;
  /** The address of containerd's socket. */
  readonly endpoint: string;
  /** The kubelet's own directory. */
  readonly rootDirectory: string;
  readonly clusterId: string;
  readonly nodeName: string;
  readonly nodeAddress: string;
  readonly podCidr: string | undefined;
  /** Present in a dual-stack cluster. */
  readonly ipv6: NodeIpv6 | undefined;
  readonly network: Pick<NetworkChoice, 'usesMachine' | 'cni'>;
  /** `Infinity` for no limit. */
  readonly podMaxPids: number;
  /** Kills the pods if this process is killed. Has no effect on containerd, or with `namespacesPid`. */
  readonly endsWhenKilled: boolean;
  /** Keeps the pods out of the cgroup of the kubelet's systemd service. */
  readonly leavesService: boolean;
  /** Init process of the cluster namespaces in which this kubelet runs. Default: the sandbox runtime creates its own. */
  readonly namespacesPid: number | undefined;
  /** Only the sandbox runtime uses `privatePaths`, `statePaths`, `imageDirectory` and `registryProxy`. */
  readonly privatePaths: readonly string[];
  readonly statePaths: readonly string[];
  readonly imageDirectory: string | undefined;
  readonly registries: RegistrySettings | undefined;
  readonly registryProxy: string | undefined;
  readonly metrics: Metrics;
  readonly logger: Logger;
}

/** The pod range of a kubelet without `--pod-cidr`: kubeadm's for the first node. */
export const defaultSandboxCidr = '10.244.0.0/24';

/** @throws OperatingError `SANDBOX_UNAVAILABLE` with what would help, and what the runtimes throw */
export async function openRuntime(choice: RuntimeChoice): Promise<NodeRuntime> {
  const { name, rootDirectory, clusterId, nodeName, nodeAddress, logger } = choice;
  const { podCidr = defaultSandboxCidr, namespacesPid, ipv6, imageDirectory, registries, registryProxy } = choice;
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
    const { podCidr: given, endsWhenKilled } = choice;
    return openProcessRuntime({ ...common, podCidr: given, hostAddress: nodeAddress, endsWhenKilled });
  }
  if (name === 'containerd') {
    const ranges = [choice.podCidr, ipv6?.podCidr].filter((cidr) => cidr !== undefined).join(',');
    const place = {
      endpoint: choice.endpoint,
      seccompDirectory: join(rootDirectory, 'seccomp'),
      subPathDirectory: join(rootDirectory, 'sub-paths'),
      importDirectory: join(rootDirectory, 'image-imports'),
    };
    return openContainerdRuntime({ ...common, ...place, podCidr: ranges || undefined, nodeAddress, registries });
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
      'pods reach only each other; for more, run the kubelet as root with the address of the machine as --node-ip',
    );
  }
  const network = { hasMachineNetwork: usesMachine, podCidr, ...(usesMachine && { nodeAddress, cni }) };
  return openStandaloneSandbox({ ...common, ...more, ...network, endsWhenKilled: choice.endsWhenKilled });
}

/** The options that decide which pods a runtime adopts. The others matter only for starting pods. */
type RecordedChoice = Omit<RuntimeChoice, 'metrics' | 'logger' | 'registries' | 'podMaxPids'>;

const choiceFileIn = (rootDirectory: string): string => join(rootDirectory, 'runtime-options.json');

/** Records the options of an open runtime, for `reopenRuntime`. */
export function recordRuntimeChoice(choice: RuntimeChoice): void {
  const { usesMachine, cni } = choice.network;
  const omitted = { metrics: undefined, logger: undefined, registries: undefined, podMaxPids: undefined };
  const recorded: RecordedChoice = { ...choice, ...omitted, network: { usesMachine, cni } };
  replaceFile(choiceFileIn(choice.rootDirectory), JSON.stringify(recorded));
}

/**
 * Opens the runtime of a kubelet that does not run, in order to stop the pods that it has left running.
 * @returns undefined if no kubelet has recorded its runtime in the directory
 * @throws what `openRuntime` throws
 */
export async function reopenRuntime(rootDirectory: string, logger: Logger): Promise<NodeRuntime | undefined> {
  const recorded = readJson(choiceFileIn(rootDirectory), (value): value is RecordedChoice => isRecord(value));
  const rest = { rootDirectory, metrics: new Metrics(), logger, registries: undefined, podMaxPids: Infinity };
  return recorded && (await openRuntime({ ...recorded, ...rest }));
}

/**
 * Kills the sandbox pods that a stopped kubelet has left running.
 * @param rootDirectory the kubelet's `--root-dir`
 * @throws OperatingError `NAMESPACES_FAILED`
 */
export function endPods(rootDirectory: string): Promise<void> {
  return endStandaloneSandbox(runtimeDirectoryIn(rootDirectory), systemClock);
}

function runtimeDirectoryIn(rootDirectory: string): string {
  return join(rootDirectory, 'runtime');
}
