/**
 * Derives container events from containerd's container list. The list is re-read after each containerd event, then
 * again with backoff because the list lags behind the events, and periodically in any case. Relisting also finds
 * changes that happened while containerd was unreachable.
 *
 * Invariant: the transitions of a container (created, started, stopped, deleted) are reported in this order, and each
 * only once.
 */
import {
  type AsyncQueue,
  type Clock,
  type Logger,
  type NextRound,
  Wakeup,
  createAsyncQueue,
  errorMessageOf,
  repeat,
  sleep,
} from '@flotilla/base';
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
/**
 * The longest interval between relists while nothing changes. It limits how late a change is noticed if containerd
 * sends no event for it.
 */
const idleRelistMs = 10_000;
const eventlessRelistMs = 1_000;
/** Maximum number of container events that are buffered for one reader. A healthy kubelet never reaches this limit. */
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
  /**
   * The sequence number of the latest relist that had started when the container was first seen. Only a later relist
   * can prove that the container was deleted.
   */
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
  readonly #news = new Wakeup();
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

  /** Returns the IDs of the containers that were running when last observed. */
  running(): string[] {
    return [...this.#known].filter(([, { step }]) => step === 'STARTED').map(([id]) => id);
  }

  podOf(id: string): PodSandboxStatus | undefined {
    return this.#known.get(id)?.sandbox;
  }

  /** Starts tracking a new container and emits its CREATED event, unless the container is already tracked. */
  created(id: string, sandbox: PodSandboxStatus): void {
    if (this.#known.has(id)) return;
    this.#known.set(id, { step: 'CREATED', sandbox, sinceRelist: this.#looks });
    this.#tell(id, 'CREATED', sandbox);
  }

  /**
   * Records that a container has reached a lifecycle step, and emits an event for each step up to it that has not been
   * reported yet.
   */
  reached(id: string, step: Step): void {
    const known = this.#known.get(id);
    if (!known) return;
    const [from, to] = [steps.indexOf(known.step), steps.indexOf(step)];
    // A container that is deleted without ever having run gets no STARTED or STOPPED event.
    const passed = known.step === 'CREATED' && step === 'DELETED' ? [step] : steps.slice(from + 1, to + 1);
    known.step = steps[Math.max(from, to)] ?? step;
    if (step === 'DELETED') this.#known.delete(id);
    for (const one of passed) this.#tell(id, one, known.sandbox);
  }

  /** Wakes the `follow` loop so that it relists the containers now. */
  announce(): void {
    this.#news.wake();
  }

  /** Lists the sandboxes and containers once, and emits an event for each change. */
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

  /** Relists the containers after each notification and periodically, until the signal is aborted. */
  async follow(signal: AbortSignal): Promise<void> {
    const { clock, logger } = this.#options;
    let pauseMs = restMs;
    let isUnreachable = false;
    let news: AbortSignal | undefined;
    const round = async (): Promise<NextRound> => {
      const longestMs = this.#isBlind || isUnreachable ? eventlessRelistMs : idleRelistMs;
      pauseMs = news?.aborted === false ? Math.min(pauseMs * 2, longestMs) : restMs;
      news = this.#news.arm();
      try {
        await this.look();
        isUnreachable = false;
      } catch (error) {
        // A relist can fail because a pod was removed between two calls, or because containerd is unreachable. Only the
        // first of consecutive failures is logged.
        if (!isUnreachable && !signal.aborted)
          logger.warn('failed to list containers', { reason: errorMessageOf(error) });
        isUnreachable = true;
      }
      // Pause briefly, so that a burst of changes causes only one relist.
      await sleep(clock, restMs, signal);
      return { delayMs: pauseMs };
    };
    await repeat(round, { clock, signal, periodMs: restMs, wakeup: this.#news });
  }

  /**
   * Subscribes to containerd's events and triggers a relist for each relevant one. If the CRI runtime has no event
   * service, the list is polled more often instead.
   */
  async listen(signal: AbortSignal): Promise<void> {
    const { client, clock } = this.#options;
    const round = async (): Promise<NextRound> => {
      try {
        for await (const { topic, event } of client.events.Subscribe(subscription, { signal, waitForReady: true })) {
          if (topic !== '/tasks/exit' || isExitOfContainer(event?.value)) this.announce();
        }
      } catch (error) {
        this.#isBlind = isRpcError(error, StatusCode.UNIMPLEMENTED);
        if (signal.aborted || this.#isBlind) return 'stop';
      }
      this.announce();
      return undefined;
    };
    await repeat(round, { clock, signal, periodMs: eventlessRelistMs });
  }

  #tell(id: string, step: Step, sandbox: PodSandboxStatus): void {
    const type: ContainerEventType = `CONTAINER_${step}_EVENT`;
    const created_at = BigInt(this.#options.clock.wallMs()) * 1_000_000n;
    const event = { container_id: id, container_event_type: type, created_at, pod_sandbox_status: sandbox };
    for (const reader of this.#readers) reader.push(event);
  }
}

/**
 * Returns true if a task exit event is for the container's main process, and false if it is for an exec, such as a
 * probe.
 */
function isExitOfContainer(value: Uint8Array | null | undefined): boolean {
  const { container_id, id } = containerd.services.events.v1.TaskExit.decode(value ?? new Uint8Array());
  return id === container_id;
}
