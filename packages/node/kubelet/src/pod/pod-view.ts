/**
 * Reads the runtime's state of one pod: its sandboxes and containers, newest first. A pod worker decides what to do
 * from this view and the Pod object alone.
 */
import type { Container, Probes, ResourceRequirements } from '@flotilla/api';
import { isRecord } from '@flotilla/base';
import type { ContainerState, ContainerStatus, PodSandboxStatus, RuntimeService } from '@flotilla/cri';
import { containerNameLabel, podUidLabel } from './pod-identity.ts';

export interface SandboxView {
  readonly id: string;
  readonly attempt: number;
  readonly ready: boolean;
  readonly address: string;
  /** The sandbox's IP addresses: the primary address first, and then those of other IP families. */
  readonly addresses: readonly string[];
}

export interface ContainerView {
  readonly id: string;
  readonly name: string;
  /** Number of earlier starts of the container. */
  readonly attempt: number;
  readonly sandboxId: string;
  /** The runtime's reference to the exact image of the container. Empty if the container has no image. */
  readonly imageRef: string;
  readonly state: ContainerState;
  readonly startedAtMs: number;
  readonly finishedAtMs: number;
  readonly exitCode: number;
  readonly reason: string;
  readonly message: string;
  /** Empty if the container has no log. */
  readonly logPath: string;
  readonly createdFrom?: CreatedFrom | undefined;
  readonly user?: ContainerStatus['user'];
}

/**
 * The mutable fields of a container's spec, as they were when the container was created. They are stored in a CRI
 * annotation, so they survive kubelet restarts.
 */
export interface CreatedFrom {
  readonly image: string;
  readonly resources: ResourceRequirements;
  /** The probes that were derived from the image's HEALTHCHECK. */
  readonly probes?: Probes | undefined;
  /** How often the pod had restarted all its containers (`restart-rounds.ts`). Default: 0. */
  readonly round?: number | undefined;
  /** The paths of the mounts that are recursively read-only. Default: none. */
  readonly recursiveMounts?: readonly string[] | undefined;
}

export interface PodView {
  readonly sandboxes: readonly SandboxView[];
  readonly containers: readonly ContainerView[];
}

export async function readPodView(runtime: RuntimeService, uid: string): Promise<PodView> {
  const filter = { label_selector: { [podUidLabel]: uid } };
  const { items } = await runtime.listPodSandbox({ filter });
  const sandboxes = await Promise.all(
    items.map(async ({ id }): Promise<SandboxView> => {
      const { status } = await runtime.podSandboxStatus({ pod_sandbox_id: id });
      return sandboxView(status);
    }),
  );
  const listed = await runtime.listContainers({ filter });
  const containers = await Promise.all(listed.containers.map(({ id }) => readContainer(runtime, id)));
  return {
    sandboxes: sandboxes.sort((a, b) => b.attempt - a.attempt),
    containers: containers.sort((a, b) => b.attempt - a.attempt),
  };
}

export function sandboxView({ id, metadata, state, network }: PodSandboxStatus): SandboxView {
  return {
    id,
    attempt: metadata.attempt,
    ready: state === 'SANDBOX_READY',
    address: network.ip,
    addresses: [network.ip, ...network.additional_ips.map(({ ip }) => ip)],
  };
}

async function readContainer(runtime: RuntimeService, id: string): Promise<ContainerView> {
  const { status } = await runtime.containerStatus({ container_id: id });
  return {
    id,
    name: status.labels[containerNameLabel] ?? status.metadata.name,
    attempt: status.metadata.attempt,
    sandboxId: status.pod_sandbox_id,
    imageRef: status.image_ref,
    state: status.state,
    startedAtMs: Number(status.started_at / 1_000_000n),
    finishedAtMs: Number(status.finished_at / 1_000_000n),
    exitCode: status.exit_code,
    reason: status.reason,
    message: status.message,
    logPath: status.log_path,
    createdFrom: createdFrom(status.annotations),
    ...(status.user && { user: status.user }),
  };
}

/** Returns the pod's ready sandbox, in which containers can be started, or undefined if there is none. */
export function readySandbox({ sandboxes }: PodView): SandboxView | undefined {
  return sandboxes.find(({ ready }) => ready);
}

/** Returns all attempts (runs) of the named container, newest first. */
export function containerAttempts({ containers }: PodView, name: string): readonly ContainerView[] {
  return containers.filter((container) => container.name === name);
}

const annotation = 'flotilla.container.made-from';

export function createdFromAnnotation(
  { image = '', resources = {} }: Container,
  more: Omit<CreatedFrom, 'image' | 'resources'> = {},
): Readonly<Record<string, string>> {
  return { [annotation]: JSON.stringify({ image, resources, ...more }) };
}

/**
 * Parses the annotation that records what a container was created from. Returns undefined if another kubelet has
 * created the container without it.
 */
function createdFrom(annotations: Readonly<Record<string, string>>): CreatedFrom | undefined {
  const text = annotations[annotation];
  const value: unknown = text === undefined ? undefined : JSON.parse(text);
  const isCreatedFrom = (one: unknown): one is CreatedFrom => isRecord(one) && typeof one['image'] === 'string';
  return isCreatedFrom(value) ? value : undefined;
}
