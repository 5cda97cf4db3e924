/**
 * Converts CRI messages to the types of `cri.ts`. Enum numbers become names, nanoseconds become `bigint`s, and missing
 * fields get zero values.
 */
import { assert } from '@flotilla/base';
import type {
  Container,
  ContainerState,
  ContainerStats,
  ContainerStatus,
  FilesystemUsage,
  Image,
  PodSandbox,
  PodSandboxState,
  PodSandboxStatus,
} from '@flotilla/cri';
import { toId, toSafeInteger } from '@flotilla/wire';
import { runtime } from '@flotilla/wire/cri';

const cri = runtime.v1;

/**
 * Asserts that a nested protobuf message is an instance of its class, and returns it with that type, in which scalar
 * fields always have a value. The generated types declare those fields as optional for nested messages.
 */
function whole<Message extends object>(type: new () => Message, message: object): Message {
  assert(message instanceof type, 'a message of CRI was decoded');
  return message;
}

export function sandboxFromWire(message: runtime.v1.PodSandbox.$Properties): PodSandbox {
  return describeSandbox(whole(cri.PodSandbox, message));
}

function describeSandbox(message: runtime.v1.PodSandbox | runtime.v1.PodSandboxStatus): PodSandbox {
  const { id, metadata, state, created_at, labels, annotations } = message;
  const { name, uid, namespace, attempt } = metadata ?? {};
  return {
    id,
    metadata: { name: name ?? '', uid: uid ?? '', namespace: namespace ?? '', attempt: attempt ?? 0 },
    state: cri.PodSandboxState[state] as PodSandboxState,
    created_at: toId(created_at),
    labels,
    annotations,
  };
}

/**
 * Converts a CRI `PodSandboxStatus` message.
 * @param nodeAddress the IP to report for `hostNetwork` pods, for which the runtime reports none
 */
export function sandboxStatusFromWire(
  message: runtime.v1.PodSandboxStatus.$Properties,
  nodeAddress: string,
): PodSandboxStatus {
  const { network, linux } = message;
  const isOnNode = linux?.namespaces?.options?.network === cri.NamespaceMode.NODE;
  const ip = network?.ip ?? '';
  const further = (network?.additional_ips ?? []).map((one) => ({ ip: one.ip ?? '' }));
  return {
    ...describeSandbox(whole(cri.PodSandboxStatus, message)),
    network: { ip: ip === '' && isOnNode ? nodeAddress : ip, additional_ips: further },
  };
}

export function containerFromWire(message: runtime.v1.Container.$Properties): Container {
  const container = whole(cri.Container, message);
  return { ...commonOf(container), pod_sandbox_id: container.pod_sandbox_id };
}

/**
 * Converts a CRI `ContainerStatus` message. The caller passes the sandbox ID because the message does not contain it.
 */
export function containerStatusFromWire(
  message: runtime.v1.ContainerStatus.$Properties,
  sandboxId: string,
): ContainerStatus {
  const status = whole(cri.ContainerStatus, message);
  const { started_at, exit_code, reason, message: text, log_path } = status;
  const { uid, gid, supplemental_groups: groups } = status.user?.linux ?? {};
  const linux = {
    uid: toSafeInteger(uid),
    gid: toSafeInteger(gid),
    supplemental_groups: (groups ?? []).map((id) => toSafeInteger(id)),
  };
  return {
    ...commonOf(status),
    pod_sandbox_id: sandboxId,
    started_at: toId(started_at),
    finished_at: endOf(status),
    exit_code,
    reason,
    message: text,
    log_path,
    ...(status.user?.linux && { user: { linux } }),
  };
}

/**
 * Returns a container's finish time, adjusted so that it is never before its start time. containerd records the start
 * time when it notices the start, which may be after a short-lived container has exited.
 */
function endOf({ started_at, finished_at }: runtime.v1.ContainerStatus): bigint {
  const [start, end] = [toId(started_at), toId(finished_at)];
  return end === 0n || end > start ? end : start;
}

function commonOf(message: runtime.v1.Container | runtime.v1.ContainerStatus) {
  const { id, metadata, image, image_ref, state, created_at, labels, annotations } = message;
  return {
    id,
    metadata: { name: metadata?.name ?? '', attempt: metadata?.attempt ?? 0 },
    image: { image: image?.image ?? '' },
    image_ref,
    state: cri.ContainerState[state] as ContainerState,
    created_at: toId(created_at),
    labels,
    annotations,
  };
}

/**
 * Converts a CRI `ContainerStats` message. Returns undefined for a container that is not running, which containerd
 * lists without statistics.
 */
export function statsFromWire({
  attributes,
  cpu,
  memory,
}: runtime.v1.ContainerStats.$Properties): ContainerStats | undefined {
  if (!cpu?.usage_core_nano_seconds || !memory) return undefined;
  const workingSet = toSafeInteger(memory.working_set_bytes?.value);
  return {
    attributes: {
      id: attributes?.id ?? '',
      metadata: { name: attributes?.metadata?.name ?? '', attempt: attributes?.metadata?.attempt ?? 0 },
      labels: attributes?.labels ?? {},
      annotations: attributes?.annotations ?? {},
    },
    cpu: {
      timestamp: toId(cpu.timestamp),
      usage_core_nano_seconds: { value: toId(cpu.usage_core_nano_seconds.value) },
    },
    memory: {
      timestamp: toId(memory.timestamp),
      working_set_bytes: { value: workingSet },
      rss_bytes: { value: toSafeInteger(memory.rss_bytes?.value) },
    },
    process_count: { value: 0 },
  };
}

export function imageFromWire(message: runtime.v1.Image.$Properties): Image {
  const { id, repo_tags, repo_digests, size, uid, username, pinned } = whole(cri.Image, message);
  return {
    id,
    repo_tags,
    repo_digests,
    size: toSafeInteger(size),
    ...(uid && { uid: { value: toSafeInteger(uid.value) } }),
    username,
    pinned,
  };
}

export function filesystemFromWire(message: runtime.v1.FilesystemUsage.$Properties): FilesystemUsage {
  const { timestamp, fs_id, used_bytes, inodes_used } = message;
  return {
    timestamp: toId(timestamp),
    fs_id: { mountpoint: fs_id?.mountpoint ?? '' },
    used_bytes: { value: toSafeInteger(used_bytes?.value) },
    ...(inodes_used && { inodes_used: { value: toSafeInteger(inodes_used.value) } }),
  };
}
