/**
 * Applies a pod's `DockerOptions` to the CRI config of a container. The options for hostnames and /etc/hosts are
 * applied in `names.ts`.
 */
import {
  type Container,
  type Pod,
  type StringMap,
  type Ulimit,
  dockerOptionsOf,
  hasValidDockerOptions,
  isTerminating,
  readDockerOptions,
  ulimitNames,
} from '@flotilla/api';
import { OperatingError } from '@flotilla/base';
import type { ContainerConfig, ContainerNetwork, Rlimit, RuntimeService } from '@flotilla/cri';
import { readGrantableLimits, readHardLimits } from '@flotilla/linux';
import { isFirst } from './image-settings.ts';
import type { RecordPodEvent } from '../pod/pod-events.ts';
import { containerNameLabel, podIdentityOf, podUidLabel } from '../pod/pod-identity.ts';
import { withMountOptions } from './mounts.ts';

export interface DockerOptionsContext {
  readonly runtime: Pick<RuntimeService, 'listContainers'>;
  /** Returns the pods that are bound to the node. */
  listPods(): readonly Pod[];
  isTenantPod(pod: Pod, signal: AbortSignal): Promise<boolean>;
  readonly recordEvent: RecordPodEvent;
  /** The highest ulimits that a container may get. Default: derived from the limits of the kubelet's process. */
  readonly ulimitCeilings?: UlimitCeilings;
}

/**
 * The highest ulimits for tenant pods (those in a namespace that enforces a Pod Security level) and for all other pods.
 * Each function returns the hard limits, indexed by RLIMIT number, with `Infinity` for unlimited.
 */
interface UlimitCeilings {
  readonly forTenants: () => readonly number[];
  readonly forOthers: () => readonly number[];
}

const ownCeilings: UlimitCeilings = { forTenants: readHardLimits, forOthers: readGrantableLimits };

/**
 * A network namespace that a pod's containers use instead of the pod's own, as with Docker's `--network none` or
 * `--network container:…`.
 */
export interface OtherNetwork {
  readonly network: ContainerNetwork;
  /** The pod whose network namespace is shared. Absent for a loopback-only network. */
  readonly owner?: Pod;
}

/**
 * Returns the network that the pod's `DockerOptions` request, or undefined if the pod uses its own network.
 * @throws OperatingError `NETWORK_OWNER_ABSENT` if the pod whose network should be shared is not running, or
 *   `CONTAINER_CONFIG` if the options are invalid
 */
export async function findOtherNetwork(pod: Pod, context: DockerOptionsContext): Promise<OtherNetwork | undefined> {
  const { network } = readDockerOptions(pod);
  if (network === undefined) return undefined;
  if (network === 'loopback') return { network: { type: 'loopback' } };
  for (const owner of context.listPods().filter((other) => mayShareNetwork(other, pod, network))) {
    const label_selector = {
      [podUidLabel]: podIdentityOf(owner).uid,
      [containerNameLabel]: owner.spec.containers[0]?.name ?? '',
    };
    const { containers } = await context.runtime.listContainers({
      filter: { state: 'CONTAINER_RUNNING', label_selector },
    });
    if (containers[0]) return { network: { type: 'container', container_id: containers[0].id }, owner };
  }
  const labels = Object.entries(network).map((label) => label.join('='));
  throw new OperatingError(
    'NETWORK_OWNER_ABSENT',
    `waiting to share the network of a running pod with the labels ${labels.join()}`,
  );
}

/**
 * Returns true if the pod `owner` matches `labels`, and `pod` may join the owner's network namespace. The owner must be
 * in the same Kubernetes namespace, and must not use the host's network. It must not have `hostUsers: false` either:
 * the node's root has created such a pod's user namespace, so the kernel would give a root container every capability
 * in that network.
 */
export function mayShareNetwork(owner: Pod, pod: Pod, labels: StringMap): boolean {
  return (
    owner.metadata.namespace === pod.metadata.namespace &&
    Object.entries(labels).every(([key, value]) => owner.metadata.labels?.[key] === value) &&
    owner.spec.hostNetwork !== true &&
    owner.spec.hostUsers !== false &&
    hasValidDockerOptions(owner) &&
    dockerOptionsOf(owner).network === undefined &&
    !isTerminating(owner)
  );
}

interface OptionsRequest {
  readonly pod: Pod;
  readonly container: Container;
  readonly signal: AbortSignal;
}

/**
 * Applies the Docker options for the init process, stop signal, ulimits, PID limit, variables, mounts and devices to a
 * container's config.
 * @throws OperatingError `CONTAINER_CONFIG` if an option is invalid
 */
export async function withProcessOptions(
  config: ContainerConfig,
  { pod, container, signal }: OptionsRequest,
  context: DockerOptionsContext,
): Promise<ContainerConfig> {
  if (!isFirst(pod, container)) return config;
  const { init, stopSignal, ulimits = [], maxPids, unsetVariables, startGate, devices = [] } = readDockerOptions(pod);
  const rlimits = ulimits.length > 0 ? await grantLimits(ulimits, { pod, container, signal }, context) : undefined;
  const mounted = { ...config, mounts: withMountOptions(config.mounts, pod) };
  return {
    ...(devices.length > 0 ? withDevices(mounted, { pod, container }, devices) : mounted),
    ...(startGate && container.stdin && { start_gate: true }),
    ...(init === true && { has_init: true }),
    ...(stopSignal !== undefined && { stop_signal: stopSignal }),
    ...(rlimits && { rlimits }),
    ...(maxPids !== undefined && { max_pids: maxPids }),
    ...(unsetVariables && { unset_envs: unsetVariables }),
  };
}

/**
 * Converts ulimits to rlimits, and records an Event if any had to be lowered. A pod in a namespace that enforces a Pod
 * Security level gets at most the kubelet's own limits, because higher ones would let it lock the machine's memory or
 * get real-time priority.
 */
async function grantLimits(
  ulimits: readonly Ulimit[],
  { pod, signal }: OptionsRequest,
  context: DockerOptionsContext,
): Promise<readonly Rlimit[]> {
  const { forTenants, forOthers } = context.ulimitCeilings ?? ownCeilings;
  const ceilings = (await context.isTenantPod(pod, signal)) ? forTenants() : forOthers();
  const { rlimits, lowered } = fitLimits(ulimits, ceilings);
  if (lowered.length > 0) {
    const message = `These ulimits are lowered to the most that this node grants the pod: ${lowered.join(', ')}`;
    context.recordEvent(pod, { type: 'Warning', reason: 'UlimitLowered', message });
  }
  return rlimits;
}

/**
 * Caps the requested ulimits at the ceilings. Returns the rlimits to set, and a `NAME=VALUE` string for each limit that
 * was lowered.
 * @param ceilings the highest allowed values, indexed by RLIMIT number, with `Infinity` for unlimited
 */
export function fitLimits(ulimits: readonly Ulimit[], ceilings: readonly number[]) {
  const lowered: string[] = [];
  const rlimits = ulimits.map(({ name, soft, hard }): Rlimit => {
    const resource = ulimitNames.indexOf(name);
    const ceiling = ceilings[resource] ?? 0;
    const fit = (wanted: number): number => {
      const granted = Math.min(wanted === -1 ? Infinity : wanted, ceiling);
      // Treat a value above the safe integer range as unlimited (-1). No resource is that large, and a runtime could
      // not pass the number on exactly.
      return granted > Number.MAX_SAFE_INTEGER ? -1 : granted;
    };
    if ((hard === -1 ? Infinity : hard) > ceiling) lowered.push(`${name}=${ceiling}`);
    return { type: `RLIMIT_${name.toUpperCase()}`, resource, soft: fit(soft), hard: fit(hard) };
  });
  return { rlimits, lowered };
}

/**
 * Converts the mounts at the given paths to devices. Each must mount a whole hostPath volume, because in any other
 * volume a tenant could have created the device node of a disk.
 * @throws OperatingError `CONTAINER_CONFIG` if a path is not the mount of a whole hostPath volume
 */
export function withDevices(
  config: ContainerConfig,
  { pod, container }: Pick<OptionsRequest, 'pod' | 'container'>,
  paths: readonly string[],
): ContainerConfig {
  const devices = paths.map((path) => {
    const { name, subPath, subPathExpr } = container.volumeMounts?.find(({ mountPath }) => mountPath === path) ?? {};
    const source = pod.spec.volumes?.find((volume) => volume.name === name)?.hostPath?.path;
    if (source === undefined || subPath || subPathExpr)
      throw new OperatingError('CONTAINER_CONFIG', `the device ${path} is not the mount of a hostPath volume`);
    return { host_path: source, container_path: path, permissions: 'rwm' };
  });
  return {
    ...config,
    mounts: config.mounts.filter(({ container_path: path }) => !paths.includes(path)),
    devices: [...(config.devices ?? []), ...devices],
  };
}
