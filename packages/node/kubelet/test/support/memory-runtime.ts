/**
 * A fake runtime that runs no programs: each container exits with a fixed code after a fixed time on the given clock.
 * It lets tests simulate hours of kubelet activity.
 */
import { OperatingError, createAsyncQueue, type AsyncQueue, type Clock } from '@flotilla/base';
import type {
  Container,
  ContainerConfig,
  ContainerEventResponse,
  ContainerStatus,
  NodeRuntime,
  PodSandboxConfig,
  PodSandboxStatus,
  RuntimeService,
} from '@flotilla/cri';

export interface MemoryRuntime extends NodeRuntime {
  /** The number of calls to the runtime so far. While it does not change, the kubelet is idle. */
  readonly calls: number;
  /** The number of sandboxes and containers that currently exist in the runtime. */
  readonly held: number;
}

export interface MemoryRuntimeOptions {
  readonly clock: Clock;
  /** How long each container runs. */
  readonly runMs: number;
  readonly exitCode: number;
}

interface Kept {
  status: ContainerStatus;
}

export function openMemoryRuntime({ clock, runMs, exitCode }: MemoryRuntimeOptions): MemoryRuntime {
  const sandboxes = new Map<string, PodSandboxStatus>();
  const containers = new Map<string, Kept>();
  const readers = new Set<AsyncQueue<ContainerEventResponse>>();
  let calls = 0;
  let ids = 0;
  const nowNs = (): bigint => BigInt(clock.wallMs()) * 1_000_000n;
  const drawId = (): string => String(++ids);
  const hasLabels = (
    labels: Readonly<Record<string, string>>,
    wanted: Readonly<Record<string, string>> = {},
  ): boolean => Object.entries(wanted).every(([key, value]) => labels[key] === value);
  const sandboxOf = (id: string): PodSandboxStatus => {
    const found = sandboxes.get(id);
    if (!found) throw new OperatingError('SANDBOX_NOT_FOUND', id);
    return found;
  };
  const keptOf = (id: string): Kept => {
    const found = containers.get(id);
    if (!found) throw new OperatingError('CONTAINER_NOT_FOUND', id);
    return found;
  };
  const change = (id: string, status: Partial<ContainerStatus>): void => {
    const kept = keptOf(id);
    kept.status = { ...kept.status, ...status };
    const sandbox = sandboxOf(kept.status.pod_sandbox_id);
    const event = { container_id: id, created_at: nowNs(), pod_sandbox_status: sandbox };
    for (const reader of readers) reader.push({ ...event, container_event_type: 'CONTAINER_STOPPED_EVENT' });
  };
  const end = (id: string, code: number): void => {
    if (containers.get(id)?.status.state !== 'CONTAINER_RUNNING') return;
    const reason = code === 0 ? 'Completed' : 'Error';
    change(id, { state: 'CONTAINER_EXITED', exit_code: code, reason, finished_at: nowNs() });
  };
  const make = (sandboxId: string, config: ContainerConfig, sandbox: PodSandboxConfig): string => {
    const id = drawId();
    const { metadata, image, labels, annotations, log_path } = config;
    const common: Container = {
      id,
      pod_sandbox_id: sandboxId,
      metadata,
      image,
      image_ref: image.image,
      state: 'CONTAINER_CREATED',
      created_at: nowNs(),
      labels,
      annotations,
    };
    const fresh = { started_at: 0n, finished_at: 0n, exit_code: 0, reason: '', message: '' };
    containers.set(id, { status: { ...common, ...fresh, log_path: `${sandbox.log_directory}/${log_path}` } });
    return id;
  };

  const service: RuntimeService = {
    version: async () => ({ version: '1', runtime_name: 'memory', runtime_version: '1', runtime_api_version: 'v1' }),
    status: async () => ({ status: { conditions: [] } }),
    async runPodSandbox({ config }) {
      const id = drawId();
      const { metadata, labels, annotations } = config;
      const network = { ip: `10.0.0.${ids % 250}`, additional_ips: [] };
      sandboxes.set(id, { id, metadata, labels, annotations, network, state: 'SANDBOX_READY', created_at: nowNs() });
      return { pod_sandbox_id: id };
    },
    async stopPodSandbox({ pod_sandbox_id: id }) {
      for (const { status } of containers.values()) if (status.pod_sandbox_id === id) end(status.id, 137);
      const sandbox = sandboxes.get(id);
      if (sandbox) sandboxes.set(id, { ...sandbox, state: 'SANDBOX_NOTREADY' });
    },
    async removePodSandbox({ pod_sandbox_id: id }) {
      for (const { status } of containers.values()) if (status.pod_sandbox_id === id) containers.delete(status.id);
      sandboxes.delete(id);
    },
    podSandboxStatus: async ({ pod_sandbox_id: id }) => ({ status: sandboxOf(id) }),
    listPodSandbox: async ({ filter }) => ({
      items: [...sandboxes.values()].filter(({ labels }) => hasLabels(labels, filter?.label_selector)),
    }),
    createContainer: async ({ pod_sandbox_id: id, config, sandbox_config: sandbox }) => ({
      container_id: make(id, config, sandbox),
    }),
    async startContainer({ container_id: id }) {
      change(id, { state: 'CONTAINER_RUNNING', started_at: nowNs() });
      clock.after(runMs, () => end(id, exitCode));
    },
    stopContainer: async ({ container_id: id }) => end(id, 137),
    removeContainer: async ({ container_id: id }) => void containers.delete(id),
    updatePodSandboxResources: async () => undefined,
    updateContainerResources: async () => undefined,
    listContainers: async ({ filter }) => ({
      containers: [...containers.values()]
        .map(({ status }) => status)
        .filter(({ labels }) => hasLabels(labels, filter?.label_selector)),
    }),
    async containerStatus({ container_id: id }) {
      calls++;
      return { status: keptOf(id).status };
    },
    execSync: () => Promise.reject(new OperatingError('EXEC_FAILED', 'there are no programs')),
    getContainerEvents({ signal }) {
      const queue = createAsyncQueue<ContainerEventResponse>(10_000);
      readers.add(queue);
      signal.addEventListener('abort', () => queue.end(), { once: true });
      return queue;
    },
  };
  const nobody = (): Promise<never> => Promise.reject(new OperatingError('EXEC_FAILED', 'there are no programs'));
  return {
    containers: service,
    images: undefined,
    stats: {
      listContainerStats: () => Promise.resolve({ stats: [] }),
      writableLayer: () => Promise.resolve({ bytes: 0, inodes: 0 }),
      processesOf: () => [],
    },
    streaming: { exec: nobody, attach: nobody, signal: nobody, setPaused: nobody, dialPod: nobody },
    fileOwners: undefined,
    hasProgram: () => true,
    podsHaveOwnPorts: true,
    ignores: [],
    rejects: [],
    dial: nobody,
    notices({ signal }) {
      const queue = createAsyncQueue<never>(1);
      signal.addEventListener('abort', () => queue.end(), { once: true });
      return queue;
    },
    close: () => Promise.resolve(),
    get calls() {
      return calls;
    },
    get held() {
      return containers.size + sandboxes.size;
    },
  };
}
