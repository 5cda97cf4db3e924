/** Applies a pod's `DockerOptions` to the config of a container. Those for names are applied in `host-names.ts`. */
import {
  type Container,
  type DockerOptions,
  type Pod,
  type StringMap,
  type Ulimit,
  isTerminating,
  parseDockerOptions,
  readDockerOptions,
  ulimitNames,
} from '@flotilla/api';
import { OperatingError } from '@flotilla/base';
import type { ContainerConfig, ContainerNetwork, Rlimit, RuntimeService } from '@flotilla/cri';
import { readGrantableLimits, readHardLimits } from '@flotilla/linux';
import { isFirst } from '../../pod/docker-annotations.ts';
import type { RecordPodEvent } from '../../pod/pod-events.ts';
import { containerNameLabel, podIdentityOf, podUidLabel } from '../../pod/pod-identity.ts';

export interface DockerOptionsContext {
  readonly runtime: Pick<RuntimeService, 'listContainers'>;
  /** Returns the pods that are bound to the node. */
  listPods(): readonly Pod[];
  isTenantPod(pod: Pod, signal: AbortSignal): Promise<boolean>;
  readonly recordEvent: RecordPodEvent;
  /** Default: those of this process. */
  readonly ulimitCeilings?: UlimitCeilings;
}

/** Each function returns the hard limits by their numbers, with `Infinity` for none. */
interface UlimitCeilings {
  readonly forTenants: () => readonly number[];
  readonly forOthers: () => readonly number[];
}

const ownCeilings: UlimitCeilings = { forTenants: readHardLimits, forOthers: readGrantableLimits };

/** The network that a pod's containers have instead of the pod's own. */
export interface OtherNetwork {
  readonly network: ContainerNetwork;
  /** The pod whose network it is. */
  readonly owner?: Pod;
}

/** @throws OperatingError `NETWORK_OWNER_ABSENT` while the pod whose network is wanted does not run; `CONTAINER_CONFIG` */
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
  throw new OperatingError('NETWORK_OWNER_ABSENT', `waiting for the network of a running pod with ${labels.join()}`);
}

/**
 * A pod never gets the network of another namespace or of the node in this way. Nor does it get that of a pod with `hostUsers: false`: the
 * node's root has created that pod's user namespace, so the kernel would give a root container every capability in the network.
 */
export function mayShareNetwork(owner: Pod, pod: Pod, labels: StringMap): boolean {
  const options = parseDockerOptions(owner);
  return (
    owner.metadata.namespace === pod.metadata.namespace &&
    Object.entries(labels).every(([key, value]) => owner.metadata.labels?.[key] === value) &&
    owner.spec.hostNetwork !== true &&
    owner.spec.hostUsers !== false &&
    typeof options !== 'string' &&
    options.network === undefined &&
    !isTerminating(owner)
  );
}

interface OptionsRequest {
  readonly pod: Pod;
  readonly container: Container;
  readonly signal: AbortSignal;
}

/** Adds the init process, the stop signal, the limits, the flags of mounts and the devices. @throws OperatingError `CONTAINER_CONFIG` */
export async function withProcessOptions(
  config: ContainerConfig,
  { pod, container, signal }: OptionsRequest,
  context: DockerOptionsContext,
): Promise<ContainerConfig> {
  if (!isFirst(pod, container)) return config;
  const { init, stopSignal, ulimits = [], maxPids, mountFlags, devices = [] } = readDockerOptions(pod);
  const rlimits = ulimits.length > 0 ? await grantLimits(ulimits, { pod, container, signal }, context) : undefined;
  const flagged = mountFlags ? withMountFlags(config, mountFlags) : config;
  return {
    ...(devices.length > 0 ? withDevices(flagged, { pod, container }, devices) : flagged),
    ...(init === true && { has_init: true }),
    ...(stopSignal !== undefined && { stop_signal: stopSignal }),
    ...(rlimits && { rlimits }),
    ...(maxPids !== undefined && { max_pids: maxPids }),
  };
}

function withMountFlags(config: ContainerConfig, byPath: NonNullable<DockerOptions['mountFlags']>): ContainerConfig {
  const mounts = config.mounts.map((mount) => {
    const flags = Object.hasOwn(byPath, mount.container_path) ? byPath[mount.container_path] : undefined;
    return flags ? { ...mount, flags } : mount;
  });
  return { ...config, mounts };
}

/** A higher limit would let a tenant lock the machine's memory or get real-time priority, so a tenant gets at most the kubelet's. */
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
 * Returns the limits to set, and `NAME=VALUE` for each that is lower than wanted.
 * @param ceilings by the limits' numbers; `Infinity` for none
 */
export function fitLimits(ulimits: readonly Ulimit[], ceilings: readonly number[]) {
  const lowered: string[] = [];
  const rlimits = ulimits.map(({ name, soft, hard }): Rlimit => {
    const resource = ulimitNames.indexOf(name);
    const ceiling = ceilings[resource] ?? 0;
    const fit = (wanted: number): number => {
      const granted = Math.min(wanted === -1 ? Infinity : wanted, ceiling);
      // No resource has that many units, and a runtime could not pass the number on exactly.
      return granted > Number.MAX_SAFE_INTEGER ? -1 : granted;
    };
    if ((hard === -1 ? Infinity : hard) > ceiling) lowered.push(`${name}=${ceiling}`);
    return { type: `RLIMIT_${name.toUpperCase()}`, resource, soft: fit(soft), hard: fit(hard) };
  });
  return { rlimits, lowered };
}

/**
 * Turns mounts into devices. Only a whole hostPath volume qualifies: in any other volume, a tenant could have created the node of a disk.
 * @throws OperatingError `CONTAINER_CONFIG`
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
