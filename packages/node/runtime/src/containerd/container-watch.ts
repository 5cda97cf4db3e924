/**
 * Derives container events from containerd's container list. The list is re-read after each containerd event, then with
 * backoff because it lags behind the events, and periodically in any case. That also finds changes made while
 * containerd was unreachable.
 *
 * Invariant: a container's transitions (created, started, stopped, deleted) are reported in this order, each once.
 */
import { type AsyncQueue, type Clock, type Logger, createAsyncQueue, errorMessageOf, sleep } from '@flotilla/base';
import type {
  ContainerEventResponse,
  ContainerEventType,
  ContainerState,
  PodSandboxStatus,
  RuntimeService,
} from '@flotilla/cri';
import { StatusCode, isRpcError } from '@flotilla/wire';
import { containerd } from '@flotilla/wire/cri';
import type { CriClient } from './cri-client.ts';

const restMs = 10;
/** The relist period when idle. Without containerd's events, this bounds how late a change is noticed. */
const idleRelistMs = 10_000;
const eventlessRelistMs = 1_000;
/** Queue capacity. A healthy kubelet never reaches it. */
const queueCapacity = 10_000;

const subscription = {
  filters: ['namespace==k8s.io,topic~="^/(containers/(create|delete)|tasks/(start|exit|oom))$"'],
};

const steps = ['CREATED', 'STARTED', 'STOPPED', 'DELETED'] as const;
type Step = (typeof steps)[number];

const stepOfState: Readonly<Record<ContainerState, Step>> = {
  CONTAINER_CREATED: 'CREATED',
  CONTAINER_RUNNING: 'STARTED',
  CONTAINER_EXITED: 'STOPPED',
  CONTAINER_UNKNOWN: 'STOPPED',
};

interface Known {
  step: Step;
  readonly sandbox: PodSandboxStatus;
  /** The number of the last relist that had begun when the container became known. */
  readonly sinceRelist: number;
}

export interface ContainerWatchOptions {
  readonly client: CriClient;
  readonly containers: Pick<RuntimeService, 'listContainers' | 'listPodSandbox' | 'podSandboxStatus'>;
  readonly clock: Clock;
  readonly logger: Logger;
}

export class ContainerWatch {
  readonly #options: ContainerWatchOptions;
  readonly #known = new Map<string, Known>();
  readonly #readySandboxes = new Map<string, PodSandboxStatus>();
  readonly #readers = new Set<AsyncQueue<ContainerEventResponse>>();
  #looks = 0;
  #hasNews = false;
  #wake: () => void = () => undefined;
  #isBlind = false;

  constructor(options: ContainerWatchOptions) {
    this.#options = options;
  }

  events(signal: AbortSignal): AsyncIterable<ContainerEventResponse> {
    const reader = createAsyncQueue<ContainerEventResponse>(queueCapacity);
    this.#readers.add(reader);
    const end = (): void => {
      this.#readers.delete(reader);
      reader.end();
    };
    if (signal.aborted) end();
    signal.addEventListener('abort', end, { once: true });
    return reader;
  }

  /** The ids of the running containers, as far as is known. */
  running(): string[] {
    return [...this.#known].filter(([, { step }]) => step === 'STARTED').map(([id]) => id);
  }

  podOf(id: string): PodSandboxStatus | undefined {
    return this.#known.get(id)?.sandbox;
  }

  /** Reports a container that the caller has created. */
  created(id: string, sandbox: PodSandboxStatus): void {
    if (this.#known.has(id)) return;
    this.#known.set(id, { step: 'CREATED', sandbox, sinceRelist: this.#looks });
    this.#tell(id, 'CREATED', sandbox);
  }

  /** Reports the step that a container has reached, as the caller or a list says. */
  reached(id: string, step: Step): void {
    const known = this.#known.get(id);
    if (!known) return;
    const [from, to] = [steps.indexOf(known.step), steps.indexOf(step)];
    // A container that never ran has no steps between created and deleted.
    const passed = known.step === 'CREATED' && step === 'DELETED' ? [step] : steps.slice(from + 1, to + 1);
    known.step = steps[Math.max(from, to)] ?? step;
    if (step === 'DELETED') this.#known.delete(id);
    for (const one of passed) this.#tell(id, one, known.sandbox);
  }

  /** Makes `follow` relist. */
  announce(): void {
    this.#hasNews = true;
    this.#wake();
  }

  /** Relists and reports the changes. */
  async look(): Promise<void> {
    const { containers: service } = this.#options;
    const look = ++this.#looks;
    const [{ items }, { containers }] = await Promise.all([service.listPodSandbox({}), service.listContainers({})]);
    for (const { id, state } of items) {
      if (state === 'SANDBOX_READY' && !this.#readySandboxes.has(id)) {
        this.#readySandboxes.set(id, (await service.podSandboxStatus({ pod_sandbox_id: id })).status);
      }
    }
    const ready = new Set(items.filter(({ state }) => state === 'SANDBOX_READY').map(({ id }) => id));
    for (const { id, pod_sandbox_id, state } of containers) {
      if (!this.#known.has(id)) this.created(id, (await service.podSandboxStatus({ pod_sandbox_id })).status);
      this.reached(id, stepOfState[state]);
    }
    const listed = new Set(containers.map(({ id }) => id));
    for (const [id, { sinceRelist }] of this.#known)
      if (sinceRelist < look && !listed.has(id)) this.reached(id, 'DELETED');
    for (const [id, sandbox] of this.#readySandboxes) {
      if (ready.has(id)) continue;
      this.#readySandboxes.delete(id);
      this.#tell(id, 'STOPPED', { ...sandbox, state: 'SANDBOX_NOTREADY' });
    }
  }

  /** Relists whenever there may be changes, until the signal is aborted. */
  async follow(signal: AbortSignal): Promise<void> {
    const { clock, logger } = this.#options;
    let pauseMs = restMs;
    let isUnreachable = false;
    while (!signal.aborted) {
      this.#hasNews = false;
      try {
        await this.look();
        isUnreachable = false;
      } catch (error) {
        // A pod may vanish between two calls. If containerd is unreachable, that is logged once.
        if (!isUnreachable && !signal.aborted)
          logger.warn('failed to list containers', { reason: errorMessageOf(error) });
        isUnreachable = true;
      }
      // One relist covers all changes that happen together.
      await sleep(clock, restMs, signal);
      await this.#news(pauseMs, signal);
      const longestMs = this.#isBlind || isUnreachable ? eventlessRelistMs : idleRelistMs;
      pauseMs = this.#hasNews ? restMs : Math.min(pauseMs * 2, longestMs);
    }
  }

  /** Wakes `follow` at containerd's events. Other runtimes have no events, so their lists are read more often. */
  async listen(signal: AbortSignal): Promise<void> {
    const { client, clock } = this.#options;
    while (!signal.aborted) {
      try {
        for await (const { topic, event } of client.events.Subscribe(subscription, { signal, waitForReady: true })) {
          if (topic !== '/tasks/exit' || isExitOfContainer(event?.value)) this.announce();
        }
      } catch (error) {
        if (signal.aborted) return;
        if (isRpcError(error, StatusCode.UNIMPLEMENTED)) {
          this.#isBlind = true;
          return;
        }
      }
      this.announce();
      await sleep(clock, eventlessRelistMs, signal);
    }
  }

  /** Resolves on the next event, or after the timeout. */
  #news(longestMs: number, signal: AbortSignal): Promise<void> {
    if (this.#hasNews || signal.aborted) return Promise.resolve();
    return new Promise((resolve) => {
      const end = (): void => {
        timer.cancel();
        signal.removeEventListener('abort', end);
        resolve();
      };
      const timer = this.#options.clock.after(longestMs, end);
      signal.addEventListener('abort', end, { once: true });
      this.#wake = end;
    });
  }

  #tell(id: string, step: Step, sandbox: PodSandboxStatus): void {
    const type: ContainerEventType = `CONTAINER_${step}_EVENT`;
    const created_at = BigInt(this.#options.clock.wallMs()) * 1_000_000n;
    const event = { container_id: id, container_event_type: type, created_at, pod_sandbox_status: sandbox };
    for (const reader of this.#readers) reader.push(event);
  }
}

/** True for the exit of a container, but not of an exec in it, such as a probe. */
function isExitOfContainer(value: Uint8Array | null | undefined): boolean {
  const { container_id, id } = containerd.services.events.v1.TaskExit.decode(value ?? new Uint8Array());
  return id === container_id;
}
