/**
 * Implements the CRI RuntimeService for the process and sandbox runtimes. Each container is a process group on this
 * machine, with a state directory and log files. An `Isolation` determines what containers can see of the machine and
 * of each other.
 *
 * At startup, the runtime finds every process that an earlier runtime started from the same directory, and either
 * adopts or kills it.
 */
import { randomBytes } from 'node:crypto';
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import {
  type AsyncQueue,
  type Clock,
  type Logger,
  OperatingError,
  createAsyncQueue,
  endAfter,
  isRecord,
  errorMessageOf,
} from '@flotilla/base';
import {
  type CallOptions,
  type Container,
  type ContainerConfig,
  type ContainerEventResponse,
  type ContainerEventType,
  type ContainerFilter,
  type ContainerStatus,
  defaultLogLimits,
  type ExecSyncResponse,
  type LinuxContainerResources,
  type PodSandbox,
  type PodSandboxConfig,
  type PodSandboxFilter,
  type PodSandboxMetadata,
  type PodSandboxStatus,
  type RuntimeService,
} from '@flotilla/cri';
import {
  type MarkedProcess,
  findMarked,
  isRunning,
  killMarked,
  readJson,
  removeTree,
  writeJson,
  type ServiceOptions,
} from '@flotilla/linux';
import type { NodeStdio } from '../stdio/container-stdio.ts';
import { LogClient } from '../stdio/log-client.ts';
import { PipePool } from '../stdio/pipes.ts';
import { ContainerProcess } from './container-process.ts';
import {
  openContainerStore,
  openSandboxStore,
  type ContainerRecord,
  type ContainerStore,
  type RecordStore,
  type SandboxRecord,
} from './container-record.ts';
import { describeContainer, describeSandbox, matchesLabels, toSandboxStatus, statusOfContainer } from './cri-view.ts';
import { markerVariable } from './environment.ts';
import { execSync } from './exec-sync.ts';
import { type Isolation, processFinder } from './isolation.ts';
import { type PolledLimits, pollLimits } from './polled-limits.ts';

export interface ProcessContainersOptions extends ServiceOptions {
  readonly directory: string;
  readonly isolation: Isolation;
  /** Maximum number of processes and threads of a pod. */
  readonly podMaxPids: number;
  readonly clock: Clock;
  readonly logger: Logger;
}

/** Describes a running container, for code that inspects the container's processes. */
export interface RunningContainer {
  readonly record: ContainerRecord;
  readonly pod: PodSandboxMetadata;
  /** True if the pod has its own IP. */
  readonly ownAddress: boolean;
}

interface Sandbox {
  record: SandboxRecord;
  readonly containers: Set<ContainerProcess>;
}

/** Capacity of each reader's event queue. */
const eventQueueCapacity = 4096;

export class ProcessContainers implements RuntimeService {
  readonly #options: ProcessContainersOptions;
  readonly #runtimeId: string;
  readonly #stdio: NodeStdio;
  readonly #sandboxStore: RecordStore<SandboxRecord>;
  readonly #containerStore: ContainerStore;
  readonly #limits: PolledLimits;
  readonly #sandboxes = new Map<string, Sandbox>();
  readonly #containers = new Map<string, ContainerProcess>();
  readonly #readers = new Set<AsyncQueue<ContainerEventResponse>>();

  constructor(options: ProcessContainersOptions) {
    this.#options = options;
    this.#runtimeId = readOrDrawId(join(options.directory, 'runtime.json'));
    this.#stdio = { pipes: new PipePool(), logs: new LogClient(options), limits: defaultLogLimits };
    this.#sandboxStore = openSandboxStore(join(options.directory, 'sandboxes'));
    this.#containerStore = openContainerStore(join(options.directory, 'containers'));
    this.#limits = pollLimits(options);
    this.#restoreSandboxes();
    this.#restoreContainers();
  }

  version() {
    return Promise.resolve({
      version: '0.1.0',
      runtime_name: this.#options.isolation.name,
      runtime_version: '0.3.0',
      runtime_api_version: 'v1',
    });
  }

  status() {
    const ready = (type: 'RuntimeReady' | 'NetworkReady') => ({ type, status: true, reason: '', message: '' });
    return Promise.resolve({ status: { conditions: [ready('RuntimeReady'), ready('NetworkReady')] } });
  }

  async runPodSandbox(request: { readonly config: PodSandboxConfig; readonly runtime_handler?: string }) {
    const { config, runtime_handler: handler = '' } = request;
    const { clock, isolation } = this.#options;
    if (handler !== '' && handler !== isolation.name) {
      const message = `no runtime for "${handler}" is configured: this node has "${isolation.name}"`;
      throw new OperatingError('RUNTIME_HANDLER_UNKNOWN', message);
    }
    const id = drawSandboxId(config.metadata);
    // The directory is created before the sandbox's record is saved, so that the next runtime can detect and clean up a
    // sandbox whose creation was interrupted.
    const directory = this.#sandboxStore.directoryOf(id);
    mkdirSync(directory);
    const place = await isolation
      .openPod(id, config)
      .catch((error: unknown) => endAfter(error, [() => removeTree(directory)]));
    const record: SandboxRecord = {
      id,
      createdAtMs: clock.wallMs(),
      config,
      ...place,
      state: 'ready',
      epoch: isolation.epoch,
    };
    this.#sandboxStore.write(record);
    this.#sandboxes.set(record.id, { record, containers: new Set() });
    return { pod_sandbox_id: record.id };
  }

  async stopPodSandbox({ pod_sandbox_id: id }: { readonly pod_sandbox_id: string }) {
    const sandbox = this.#sandboxes.get(id);
    if (!sandbox) return;
    if (sandbox.record.state === 'ready') {
      sandbox.record = { ...sandbox.record, state: 'stopped' };
      this.#sandboxStore.write(sandbox.record);
    }
    await Promise.all([...sandbox.containers].map((container) => container.stop({ timeoutMs: 0 })));
    for (const { record } of sandbox.containers) this.#containerStore.release(record.id);
    // All containers have stopped, so the pod's IP can be released, unless a concurrent call has already released it.
    if (sandbox.record.state === 'released') return;
    sandbox.record = { ...sandbox.record, state: 'released' };
    this.#sandboxStore.write(sandbox.record);
    await this.#options.isolation.closePod(sandbox.record);
  }

  async removePodSandbox({ pod_sandbox_id: id }: { readonly pod_sandbox_id: string }) {
    const sandbox = this.#sandboxes.get(id);
    if (!sandbox) return;
    await this.stopPodSandbox({ pod_sandbox_id: id });
    for (const { record } of sandbox.containers) await this.removeContainer({ container_id: record.id });
    // A concurrent call may have removed the sandbox in the meantime.
    if (!this.#sandboxes.delete(id)) return;
    await removeTree(this.#sandboxStore.directoryOf(id));
  }

  async podSandboxStatus({ pod_sandbox_id: id }: { readonly pod_sandbox_id: string }): Promise<{
    readonly status: PodSandboxStatus;
  }> {
    return Promise.resolve({ status: toSandboxStatus(this.#sandbox(id).record) });
  }

  listPodSandbox({ filter }: { readonly filter?: PodSandboxFilter }) {
    const items: PodSandbox[] = [];
    for (const { record } of this.#sandboxes.values()) {
      const item = describeSandbox(record);
      if (filter?.id !== undefined && filter.id !== item.id) continue;
      if (filter?.state !== undefined && filter.state !== item.state) continue;
      if (matchesLabels(item.labels, filter?.label_selector)) items.push(item);
    }
    return Promise.resolve({ items });
  }

  async createContainer(request: { readonly pod_sandbox_id: string; readonly config: ContainerConfig }) {
    const { pod_sandbox_id: sandboxId } = request;
    const sandbox = this.#readySandbox(sandboxId);
    // The ID has 64 hexadecimal digits, because log collectors recognize a container ID by that length.
    const id = drawId(32);
    const directory = this.#containerStore.directoryOf(id);
    mkdirSync(directory);
    try {
      const config = await this.#options.isolation.prepare({ config: request.config, directory, pod: sandbox.record });
      // Check again, because the sandbox may have been stopped while the container was being prepared.
      this.#readySandbox(sandboxId);
      const createdAtMs = this.#options.clock.wallMs();
      const record: ContainerRecord = { id, sandboxId, createdAtMs, config, phase: { state: 'created' } };
      this.#containerStore.write(record);
      this.#announce(this.#addContainer(record, sandbox), 'CONTAINER_CREATED_EVENT');
      return { container_id: id };
    } catch (error) {
      this.#containerStore.release(id);
      await removeTree(directory);
      throw error;
    }
  }

  async startContainer({ container_id: id }: { readonly container_id: string }) {
    const container = this.#container(id);
    const { state } = container.record.phase;
    if (state !== 'created') {
      throw new OperatingError('CONTAINER_START_FAILED', `the container ${id} was started before: it is ${state}`);
    }
    await container.start();
    this.#limits.watch(container);
  }

  async stopContainer(request: { readonly container_id: string; readonly timeout: number }, options?: CallOptions) {
    const container = this.#containers.get(request.container_id);
    await container?.stop({ timeoutMs: request.timeout * 1000, signal: options?.signal });
  }

  async updateContainerResources(request: { readonly container_id: string; readonly linux: LinuxContainerResources }) {
    this.#container(request.container_id).limit(request.linux);
  }

  async updatePodSandboxResources(request: Parameters<RuntimeService['updatePodSandboxResources']>[0]) {
    await this.#options.isolation.resizePod?.(this.#sandbox(request.pod_sandbox_id).record.id, request.resources);
  }

  async removeContainer({ container_id: id }: { readonly container_id: string }) {
    const container = this.#containers.get(id);
    if (!container) return;
    await container.stop({ timeoutMs: 0 });
    if (!this.#containers.delete(id)) return;
    container.detach();
    this.#containerStore.release(id);
    this.#sandboxes.get(container.record.sandboxId)?.containers.delete(container);
    await removeTree(this.#containerStore.directoryOf(id));
    this.#announce(container, 'CONTAINER_DELETED_EVENT');
  }

  listContainers({ filter }: { readonly filter?: ContainerFilter }) {
    const containers: Container[] = [];
    for (const { record } of this.#containers.values()) {
      const item = describeContainer(record);
      if (filter?.id !== undefined && filter.id !== item.id) continue;
      if (filter?.state !== undefined && filter.state !== item.state) continue;
      if (filter?.pod_sandbox_id !== undefined && filter.pod_sandbox_id !== item.pod_sandbox_id) continue;
      if (matchesLabels(item.labels, filter?.label_selector)) containers.push(item);
    }
    return Promise.resolve({ containers });
  }

  async containerStatus({ container_id: id }: { readonly container_id: string }): Promise<{
    readonly status: ContainerStatus;
  }> {
    const container = this.#container(id);
    return { status: statusOfContainer(container.record, container.logPath) };
  }

  async execSync(
    request: { readonly container_id: string; readonly cmd: readonly string[]; readonly timeout: number },
    options?: CallOptions,
  ): Promise<ExecSyncResponse> {
    const { container_id: id, cmd, timeout } = request;
    const command = await this.#container(id).exec({ argv: cmd, tty: false }, { hasStdin: false });
    return execSync(command, { cmd, timeoutMs: timeout * 1000, clock: this.#options.clock, signal: options?.signal });
  }

  getContainerEvents({ signal }: { readonly signal: AbortSignal }): AsyncIterable<ContainerEventResponse> {
    const queue = createAsyncQueue<ContainerEventResponse>(eventQueueCapacity);
    this.#readers.add(queue);
    const end = (): void => {
      this.#readers.delete(queue);
      queue.end();
    };
    if (signal.aborted) end();
    else signal.addEventListener('abort', end, { once: true });
    return queue;
  }

  /**
   * Returns the container with the given ID.
   * @throws OperatingError `CONTAINER_NOT_FOUND` if there is no such container
   */
  find(id: string): ContainerProcess {
    return this.#container(id);
  }

  /**
   * Returns the container's state directory, which also holds the files that the container writes outside its volumes.
   */
  directoryOf(id: string): string {
    return this.#containerStore.directoryOf(id);
  }

  /**
   * Returns the directory of the container's persistent writable layer, or undefined if the writable layer is in the
   * container's state directory.
   */
  keptLayerOf(id: string): string | undefined {
    return this.#containers.get(id)?.record.config.kept_layer;
  }

  /** Returns the PIDs of a container's processes. The list is empty if the container is not running. */
  processesOf(id: string): readonly number[] {
    const container = this.#containers.get(id);
    if (container?.record.phase.state !== 'running') return [];
    return processFinder(this.#options.isolation)(container.leader, container.pod);
  }

  /** Returns the running containers, keyed by the value of `FLOTILLA_CONTAINER` in their processes' environment. */
  running(): ReadonlyMap<string, RunningContainer> {
    const running = new Map<string, RunningContainer>();
    for (const { record } of this.#containers.values()) {
      const sandbox = this.#sandboxes.get(record.sandboxId);
      if (record.phase.state !== 'running' || !sandbox) continue;
      const { config, ownAddress } = sandbox.record;
      running.set(this.#markerOf(record.id), { record, pod: config.metadata, ownAddress });
    }
    return running;
  }

  /** The prefix that the marker variable has for every container of this runtime. */
  get markerPrefix(): string {
    return `${this.#runtimeId}/`;
  }

  /** Stops monitoring all containers and releases the runtime's resources. The containers keep running. */
  async detach(): Promise<void> {
    this.#limits.close();
    for (const container of this.#containers.values()) container.detach();
    for (const reader of this.#readers) reader.end();
    this.#readers.clear();
    this.#stdio.pipes.close();
    // Close the log client before the containers' stdio, because the log process may still be opening pipes through
    // this process's file descriptors.
    await this.#stdio.logs.close();
    for (const { stdio } of this.#containers.values()) stdio.close();
  }

  #restoreSandboxes(): void {
    const { records, damaged } = this.#sandboxStore.readAll();
    for (const id of damaged) {
      this.#sweep(id);
      this.#forget(this.#sandboxStore.directoryOf(id));
    }
    for (const record of records) {
      const sandbox: Sandbox = { record, containers: new Set() };
      if (record.state === 'ready' && record.epoch !== this.#options.isolation.epoch)
        sandbox.record = { ...record, state: 'stopped' };
      this.#sandboxes.set(record.id, sandbox);
      if (record.state === 'released') this.#sweep(record.id);
      else this.#options.isolation.holdPod(record);
    }
  }

  #sweep(sandbox: string): void {
    const { isolation, logger } = this.#options;
    isolation.sweepPod?.(sandbox).catch((error: unknown) => {
      logger.warn('failed to clean up a sandbox', { sandbox, reason: errorMessageOf(error) });
    });
  }

  /**
   * Restores the containers from their records and adopts those that still run. Kills stray processes, which have this
   * runtime's marker variable in their environment but belong to no running or starting container.
   */
  #restoreContainers(): void {
    const marked = this.#findMarked();
    const { records, damaged } = this.#containerStore.readAll();
    for (const id of damaged) this.#forget(this.#containerStore.directoryOf(id));
    for (const record of records) {
      const sandbox = this.#sandboxes.get(record.sandboxId);
      if (!sandbox) {
        this.#forget(this.#containerStore.directoryOf(record.id));
        continue;
      }
      const container = this.#addContainer(record, sandbox);
      const { state } = record.phase;
      if (state !== 'starting' && state !== 'running') continue;
      const marker = this.#markerOf(record.id);
      const leader = leaderOf(record, marked.get(marker) ?? []);
      if (leader) marked.delete(marker);
      container.adopt(leader);
      if (leader) this.#limits.watch(container);
      this.#options.logger.info(leader ? 'adopted a container' : 'a container exited while no kubelet was watching', {
        container: record.config.metadata.name,
        pod: sandbox.record.config.metadata.name,
        namespace: sandbox.record.config.metadata.namespace,
        pid: leader?.pid,
      });
    }
    for (const marker of marked.keys()) killMarked({ variable: markerVariable, prefix: marker });
  }

  #findMarked(): Map<string, MarkedProcess[]> {
    const byMarker = new Map<string, MarkedProcess[]>();
    for (const found of findMarked(markerVariable, this.markerPrefix)) {
      const others = byMarker.get(found.marker);
      if (others) others.push(found);
      else byMarker.set(found.marker, [found]);
    }
    return byMarker;
  }

  #forget(directory: string): void {
    this.#options.logger.warn('removed a corrupt record', { directory });
    removeTree(directory).catch((error: unknown) => {
      this.#options.logger.warn('failed to remove a corrupt record', { directory, reason: errorMessageOf(error) });
    });
  }

  #addContainer(record: ContainerRecord, sandbox: Sandbox): ContainerProcess {
    const { clock, logger, isolation } = this.#options;
    const container = new ContainerProcess(record, {
      clock,
      logger,
      stdio: this.#stdio,
      leavesService: this.#options.leavesService,
      directory: this.#containerStore.directoryOf(record.id),
      marker: this.#markerOf(record.id),
      isolation,
      cgroup: isolation.cgroupOf?.(record, sandbox.record),
      pod: sandbox.record,
      leaderOf: (id) => this.#container(id).leader,
      locate: (id) => ({ directory: this.directoryOf(id), pod: this.#container(id).pod }),
      save: (changed) => this.#containerStore.write(changed),
      changed: (source, change) =>
        this.#announce(source, change === 'started' ? 'CONTAINER_STARTED_EVENT' : 'CONTAINER_STOPPED_EVENT'),
    });
    this.#containers.set(record.id, container);
    sandbox.containers.add(container);
    return container;
  }

  #announce(container: ContainerProcess, type: ContainerEventType): void {
    const sandbox = this.#sandboxes.get(container.record.sandboxId);
    if (!sandbox) return;
    const event: ContainerEventResponse = {
      container_id: container.record.id,
      container_event_type: type,
      created_at: BigInt(this.#options.clock.wallMs()) * 1_000_000n,
      pod_sandbox_status: toSandboxStatus(sandbox.record),
    };
    for (const reader of this.#readers) {
      if (!reader.push(event)) this.#options.logger.warn('a reader of container events is too slow', { type });
    }
  }

  #markerOf(containerId: string): string {
    return `${this.#runtimeId}/${containerId}`;
  }

  #sandbox(id: string): Sandbox {
    const sandbox = this.#sandboxes.get(id);
    if (!sandbox) throw new OperatingError('SANDBOX_NOT_FOUND', `pod sandbox ${id} not found`);
    return sandbox;
  }

  #readySandbox(id: string): Sandbox {
    const sandbox = this.#sandbox(id);
    if (sandbox.record.state === 'ready') return sandbox;
    throw new OperatingError('SANDBOX_NOT_READY', `the sandbox ${id} is stopped; run a new one`);
  }

  #container(id: string): ContainerProcess {
    const container = this.#containers.get(id);
    if (!container) throw new OperatingError('CONTAINER_NOT_FOUND', `container ${id} not found`);
    return container;
  }
}

/**
 * Finds the waiter of a restored container, which is the parent shell of its main process. That is the recorded
 * process, if it still runs. If the kubelet crashed during the start and recorded no process, returns the session
 * leader that has the container's marker variable in its environment.
 */
function leaderOf({ phase }: ContainerRecord, marked: readonly MarkedProcess[]) {
  if (phase.state === 'running') return isRunning(phase.process) ? phase.process : undefined;
  return marked.find((candidate) => candidate.leader)?.identity;
}

function readOrDrawId(path: string): string {
  const known = readJson(
    path,
    (value): value is { readonly id: string } => isRecord(value) && typeof value['id'] === 'string',
  );
  const id = known?.id ?? drawId();
  writeJson(path, { id });
  return id;
}

/** The ID names the pod's cgroup, which tools find by the pod's UID, as in Kubernetes. */
function drawSandboxId({ uid }: PodSandboxMetadata): string {
  return /^[\da-f-]{1,36}$/.test(uid) ? `pod${uid}-${drawId(4)}` : drawId();
}

function drawId(bytes = 16): string {
  return randomBytes(bytes).toString('hex');
}
