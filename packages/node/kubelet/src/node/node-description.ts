/** Collects the facts about a node that do not change while its kubelet runs. */
import { existsSync, readFileSync } from 'node:fs';
import { availableParallelism, hostname, release, totalmem } from 'node:os';
import { canonicalQuantity, gitVersion, quantityUnits, type NodeStatus, type NodeSystemInfo } from '@flotilla/api';
import type { RuntimeService } from '@flotilla/cri';
import { isInUserNamespace, nodeArchitecture, nodeOperatingSystem, readBootId } from '@flotilla/linux';
import type { Threshold } from '../eviction/thresholds.ts';
import { diskUsage } from '../stats/machine-usage.ts';
import { computeAllocatable, type Capacity, type Reserved } from './allocatable.ts';

export interface NodeDescription {
  readonly nodeName: string;
  readonly hostname: string;
  /** The labels that the kubelet itself sets. */
  readonly labels: Readonly<Record<string, string>>;
  /** The node's IP addresses, one per IP family. */
  readonly hostAddresses: readonly string[];
  readonly capacity: Capacity;
  readonly allocatable: Capacity;
  readonly memoryBytes: number;
  /** The name of the container runtime, which is the prefix of container IDs in pod statuses. */
  readonly runtimeName: string;
  readonly nodeInfo: NodeSystemInfo;
  readonly features?: NodeStatus['features'];
}

export interface NodeSettings {
  readonly features?: NodeStatus['features'];
  readonly nodeName: string;
  /** Default: the machine's host name. */
  readonly hostname?: string | undefined;
  readonly labels: Readonly<Record<string, string>>;
  readonly hostAddresses: readonly string[];
  readonly maxPods: number;
  /** The kubelet's data directory. The size of its filesystem is the node's ephemeral storage capacity. */
  readonly dataDirectory: string;
  readonly reserved: readonly Reserved[];
  readonly thresholds: readonly Threshold[];
  /** A hint for the user that is appended to the Node's `containerRuntimeVersion`. */
  readonly runtimeAdvice: string | undefined;
}

export async function describeNode(runtime: RuntimeService, settings: NodeSettings): Promise<NodeDescription> {
  const { nodeName, hostAddresses, runtimeAdvice } = settings;
  const capacity = machineCapacity(settings);
  const { runtime_name: runtimeName, runtime_version: runtimeVersion } = await runtime.version();
  const advice = runtimeAdvice === undefined ? '' : ` (${runtimeAdvice})`;
  return {
    nodeName,
    hostname: settings.hostname ?? hostname().toLowerCase(),
    labels: {
      'kubernetes.io/hostname': nodeName,
      'kubernetes.io/os': nodeOperatingSystem,
      'kubernetes.io/arch': nodeArchitecture,
      ...settings.labels,
    },
    hostAddresses,
    capacity,
    allocatable: computeAllocatable(capacity, settings),
    memoryBytes: quantityUnits(capacity.memory),
    runtimeName,
    nodeInfo: systemInfo(`${runtimeName}://${runtimeVersion}${advice}`),
    features: settings.features,
  };
}

function machineCapacity({ maxPods, dataDirectory }: NodeSettings): Capacity {
  return {
    cpu: String(availableParallelism()),
    memory: canonicalQuantity(`${Math.floor(totalmem() / 1024)}Ki`),
    pods: String(maxPods),
    'ephemeral-storage': canonicalQuantity(`${Math.floor(diskUsage(dataDirectory).capacity / 1024)}Ki`),
  };
}

function systemInfo(containerRuntimeVersion: string): NodeSystemInfo {
  const machineID = existsSync('/etc/machine-id') ? readFileSync('/etc/machine-id', 'utf8').trim() : '';
  return {
    architecture: nodeArchitecture,
    operatingSystem: nodeOperatingSystem,
    bootID: readBootId(),
    kernelVersion: release(),
    machineID,
    systemUUID: machineID,
    osImage: osImage(),
    containerRuntimeVersion,
    kubeletVersion: gitVersion,
    kubeProxyVersion: '',
    runningInUserNamespace: isInUserNamespace(),
  };
}

function osImage(): string {
  const path = '/etc/os-release';
  const text = existsSync(path) ? readFileSync(path, 'utf8') : '';
  return /^PRETTY_NAME="?([^"\n]*)"?$/m.exec(text)?.[1] ?? nodeOperatingSystem;
}
