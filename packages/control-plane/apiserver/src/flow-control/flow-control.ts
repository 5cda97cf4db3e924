/**
 * Implements API Priority and Fairness. FlowSchemas assign requests to priority levels. Each level has its own share of
 * the seats (the concurrency limit), so the requests of one level cannot block other levels. Within a level, flows wait
 * in fair queues. A level lends unused seats to other levels, up to its lending limit, and gets them back when the
 * borrowing requests finish.
 *
 * If a level's flows are distinguished by user, one user may occupy only a part of its seats. Otherwise a client that
 * sends incomplete requests or does not read its responses could occupy all of them. If the API server has several
 * processes, each grants its fraction of every limit on a user.
 */
import type { FlowSchema, PriorityLevelConfiguration } from '@flotilla/api';
import type { Clock } from '@flotilla/base';
import { Metrics } from '@flotilla/base/metrics';
import type { Attributes } from '../request/attributes.ts';
import { type User, limitedName } from '../request/user.ts';
import { Account } from './account.ts';
import type { Flow } from './classify.ts';
import { ClientMemory } from '../request/client-memory.ts';
import type { ProcessGroup } from '../processes/group.ts';
import { HeartbeatBatcher } from './heartbeats.ts';
import { type LevelSet, createLevelSet } from './level-set.ts';
import { type RejectionReason, flowMetrics } from './metrics.ts';
import { ArrivalPacer } from './pacing.ts';
import type { PriorityLevel } from './priority-level.ts';
import { type Seat, tooMany } from './seat.ts';
import type { Queue, Waiting } from './waiting-line.ts';

export interface FlowRequest {
  readonly user: User;
  readonly attributes: Attributes;
  readonly isMutating: boolean;
  /** The number of seats that the request takes: 1 for most, more for long lists. */
  readonly width: number;
  /** The size of the request's body, which counts as held memory while the request is queued and while it runs. */
  readonly bodyBytes?: number;
}

/**
 * All mechanisms that can delay the requests of one API server. API servers in the same process do not share this
 * state.
 */
export interface FlowControl {
  readonly heartbeats: HeartbeatBatcher;
  readonly pacer: ArrivalPacer;
  readonly memory: ClientMemory;
  /** Returns the number of processes that share each user's limits. */
  readonly processCount: () => number;
  /**
   * Acquires a seat for a request, queuing the request if no seat is free.
   * @throws ApiError TooManyRequests if the request is rejected.
   */
  enter(request: FlowRequest, signal: AbortSignal): Seat | Promise<Seat>;
  /** Applies a new configuration. Running requests keep their seats, and queued requests stay queued. */
  configure(levels: readonly PriorityLevelConfiguration[], schemas: readonly FlowSchema[]): void;
  readonly levels: Iterable<PriorityLevel>;
}

export interface FlowControlOptions {
  /** The total number of seats (the server's concurrency limit), which all priority levels share. */
  readonly seats: number;
  /** Maximum time that a request waits for a seat before it is rejected. */
  readonly maxWaitMs: number;
  readonly clock: Clock;
  readonly metrics?: Metrics;
  readonly memory?: ClientMemory;
  readonly processes?: Pick<ProcessGroup, 'size' | 'onRequest'> | undefined;
}

const userShare = 0.25;
/** The duration that fair queuing assumes for a request until it finishes and its real duration is known. */
const expectedMs = 5;

export function createFlowControl(options: FlowControlOptions): FlowControl {
  const { seats, maxWaitMs, clock, memory = new ClientMemory(clock), processes } = options;
  const processCount = (): number => processes?.size() ?? 1;
  const { levels, classify, configure, fits, letIn } = createLevelSet(seats);
  const inFlight = { reading: 0, mutating: 0 };
  const metrics = flowMetrics(options.metrics ?? new Metrics(), { levels, inFlight });

  const seatIn = (level: PriorityLevel, flow: Flow, request: SizedRequest, queue?: Queue): Seat => {
    const { user, isMutating, width, account } = request;
    const owner = limitedName(user.name);
    const kind = isMutating ? 'mutating' : 'reading';
    const beganMs = clock.monotonicMs();
    let isTaken = true;
    inFlight[kind]++;
    level.change(owner, width);
    const occupied = metrics.seats.with(flow.schema.metadata.name, level.name);
    occupied.add(width);
    if (queue) queue.work += expectedMs * width;
    const refuse = (): never => {
      throw rejection(flow, 'concurrency-limit');
    };
    return {
      headers: headersOf(flow, level),
      bursts: level.bursts,
      hold: (bytes) => (account.admits(bytes) ? account.add(bytes) : refuse()),
      holdResponse: (bytes) => (isMutating || account.admits(bytes) ? account.add(bytes) : refuse()),
      leave() {
        if (!isTaken) return;
        isTaken = false;
        inFlight[kind]--;
        account.close();
        level.change(owner, -width);
        occupied.add(-width);
        if (queue) queue.work += (clock.monotonicMs() - beganMs - expectedMs) * width;
        letIn();
      },
    };
  };

  const rejection = ({ schema }: Flow, reason: RejectionReason): Error => {
    metrics.rejected.with(schema.metadata.name, schema.spec.priorityLevelConfiguration.name, reason).add();
    return tooMany();
  };

  const seating = { clock, maxWaitMs, metrics, fits, letIn, seatIn, rejection };

  return {
    heartbeats: new HeartbeatBatcher(clock),
    pacer: new ArrivalPacer(clock),
    memory,
    processCount,
    enter(request, signal) {
      processes?.onRequest?.();
      const share = 1 / processCount();
      const flow = classify(request.user, request.attributes);
      const level = flow && levels.get(flow.schema.spec.priorityLevelConfiguration.name);
      if (!flow || !level) throw tooMany();
      // Exempt levels have no configured limit, but the server's memory is finite, so each user is limited to the
      // server's total number of seats. Non-resource requests such as health checks are not limited. Otherwise
      // anybody could send requests under the same user name as the health probes, such as `system:anonymous`, and
      // use up that user's limit.
      const owner = limitedName(request.user.name);
      const isOverExempt =
        level.isExempt && request.attributes.type === 'resource' && (level.takenBy.get(owner) ?? 0) >= seats * share;
      const account = new Account({ memory, level, flow, owner, share });
      const { user, attributes, isMutating, bodyBytes = 0 } = request;
      if (isOverExempt || !account.admits(bodyBytes)) throw rejection(flow, 'concurrency-limit');
      account.add(bodyBytes);
      const width = level.isExempt ? request.width : Math.min(request.width, Math.max(1, level.nominal));
      const sized = { user, attributes, isMutating, width, account, share };
      const isFree = level.isExempt || (level.line.length === 0 && fits(level, width) && mayHave(level, flow, sized));
      return isFree ? seatIn(level, flow, sized) : waitForSeat(seating, level, flow, sized, signal);
    },
    configure(configurations, schemas) {
      configure(configurations, schemas);
      letIn();
    },
    get levels() {
      return levels.values();
    },
  };
}

interface SizedRequest extends FlowRequest {
  readonly account: Account;
  /** This process's fraction of the user's limits. */
  readonly share: number;
}

/** The parts of a server's flow control that a waiting request needs. */
interface Seating extends Pick<FlowControlOptions, 'clock' | 'maxWaitMs'>, Pick<LevelSet, 'fits' | 'letIn'> {
  readonly metrics: ReturnType<typeof flowMetrics>;
  seatIn(level: PriorityLevel, flow: Flow, request: SizedRequest, queue?: Queue): Seat;
  rejection(flow: Flow, reason: RejectionReason): Error;
}

/**
 * Queues a request at its priority level and resolves with its seat.
 * @throws ApiError TooManyRequests if the queue is full, the wait times out or the client disconnects.
 */
function waitForSeat(
  seating: Seating,
  level: PriorityLevel,
  flow: Flow,
  request: SizedRequest,
  signal: AbortSignal,
): Promise<Seat> {
  const { clock, maxWaitMs, metrics, fits, letIn, seatIn, rejection } = seating;
  return new Promise((resolve, reject) => {
    const waiting: Waiting = {
      flow: `${flow.schema.metadata.name} ${flow.distinguisher}`,
      width: request.width,
      mayBegin: () => mayHave(level, flow, request),
      begin(queue) {
        end();
        resolve(seatIn(level, flow, request, queue));
      },
    };
    const giveUp = (reason: RejectionReason): void => {
      leave?.();
      request.account.close();
      end();
      reject(rejection(flow, reason));
    };
    const cancel = (): void => giveUp('cancelled');
    const timer = clock.after(maxWaitMs, () => giveUp('time-out'));
    const queued = metrics.queued.with(flow.schema.metadata.name, level.name);
    queued.add();
    const end = (): void => {
      timer.cancel();
      queued.add(-1);
      signal.removeEventListener('abort', cancel);
    };
    const leave = level.line.join(waiting);
    if (!leave) giveUp(level.line.limits.queueLengthLimit === 0 ? 'concurrency-limit' : 'queue-full');
    else if (signal.aborted) cancel();
    else signal.addEventListener('abort', cancel, { once: true });
    // Dispatch now if this request can start. The requests ahead of it may be blocked only by their per-user limits,
    // and it could be a long time until a released seat triggers a dispatch.
    if (leave && waiting.mayBegin() && fits(level, request.width)) letIn();
  });
}

/**
 * Returns true if a user may occupy `width` more seats of a level. If flows are distinguished by user, a user gets at
 * most `userShare` of the level's seats, but can always run one request.
 */
function mayHave(level: PriorityLevel, { schema }: Flow, { user, width, share }: SizedRequest): boolean {
  if (schema.spec.distinguisherMethod?.type !== 'ByUser') return true;
  const own = level.takenBy.get(limitedName(user.name)) ?? 0;
  return own === 0 || own + width <= Math.max(1, Math.floor(level.nominal * userShare * share));
}

function headersOf({ schema }: Flow, { uid }: PriorityLevel): Seat['headers'] {
  const schemaUid = schema.metadata.uid ?? '';
  if (schemaUid === '' || uid === '') return undefined;
  return { 'x-kubernetes-pf-flowschema-uid': schemaUid, 'x-kubernetes-pf-prioritylevel-uid': uid };
}
