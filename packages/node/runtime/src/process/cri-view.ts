/** Converts the runtime's sandbox and container records to CRI messages. */
import type { Container, ContainerState, ContainerStatus, PodSandbox, PodSandboxStatus } from '@flotilla/cri';
import type { ContainerRecord, SandboxRecord } from './container-record.ts';
import { containerUserOf } from './container-user.ts';

const containerStates: Readonly<Record<ContainerRecord['phase']['state'], ContainerState>> = {
  created: 'CONTAINER_CREATED',
  starting: 'CONTAINER_CREATED',
  running: 'CONTAINER_RUNNING',
  exited: 'CONTAINER_EXITED',
};

export function describeSandbox({ id, config, state, createdAtMs }: SandboxRecord): PodSandbox {
  const { metadata, labels, annotations } = config;
  return {
    id,
    metadata,
    state: state === 'ready' ? 'SANDBOX_READY' : 'SANDBOX_NOTREADY',
    created_at: nanoseconds(createdAtMs),
    labels,
    annotations,
  };
}

export function toSandboxStatus(record: SandboxRecord): PodSandboxStatus {
  const { furtherAddresses: further = [] } = record;
  return { ...describeSandbox(record), network: { ip: record.address, additional_ips: further.map((ip) => ({ ip })) } };
}

export function describeContainer({ id, sandboxId, config, createdAtMs, phase }: ContainerRecord): Container {
  const { metadata, image, labels, annotations } = config;
  return {
    id,
    pod_sandbox_id: sandboxId,
    metadata,
    image,
    // `image_ref` is empty unless the image was resolved to a digest. Without a digest, the image is only a name, and
    // the container runs the host's programs.
    image_ref: image.image.startsWith('sha256:') ? image.image : '',
    state: containerStates[phase.state],
    created_at: nanoseconds(createdAtMs),
    labels,
    annotations,
  };
}

export function statusOfContainer(record: ContainerRecord, logPath: string): ContainerStatus {
  const { phase } = record;
  const exit = phase.state === 'exited' ? phase.exit : undefined;
  const container = describeContainer(record);
  // The user is known only if an image has been applied to the config.
  const isUserResolved = container.image_ref !== '' && record.config.linux?.security_context?.run_as_user !== undefined;
  const { uid, gid, groups } = containerUserOf(record.config);
  return {
    ...container,
    started_at: phase.state === 'created' ? 0n : nanoseconds(phase.startedAtMs),
    finished_at: phase.state === 'exited' ? nanoseconds(phase.finishedAtMs) : 0n,
    exit_code: exit?.exitCode ?? 0,
    reason: exit?.reason ?? '',
    message: exit?.message ?? '',
    log_path: logPath,
    ...(isUserResolved && { user: { linux: { uid, gid, supplemental_groups: groups } } }),
  };
}

export function matchesLabels(
  labels: Readonly<Record<string, string>>,
  selector: Readonly<Record<string, string>> | undefined,
): boolean {
  return Object.entries(selector ?? {}).every(([key, value]) => labels[key] === value);
}

function nanoseconds(milliseconds: number): bigint {
  return BigInt(Math.round(milliseconds)) * 1_000_000n;
}
