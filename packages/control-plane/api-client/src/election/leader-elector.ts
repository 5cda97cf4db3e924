/**
 * The leader elector, which runs a function (the work) only while this process is the leader.
 *
 * A term begins when an election is won. It ends when the leadership is lost, the work returns, or the elector is
 * stopped. Without `endsTermOnExpiry`, an expired lease ends a fenced term only if the leader can't win again before
 * another candidate does (`fenced-leadership.ts`).
 *
 * When a term ends, the elector aborts the term's signal and waits for the work to return.
 * Only then does it release the leadership and begin the next campaign. All writes of a term must use the term's
 * client, which carries the fence.
 *
 * The work must first wait until its caches have reached `electedRevision` (`InformerFactory.waitForRevision`). All
 * writes of earlier leaders precede that revision, and their fences are invalid from that revision on. So the new
 * leader sees all earlier writes, and no earlier leader can write any more. Waiting for the create revision of the
 * leader's election key would not be enough, because that key is created when the candidate enters the election, while
 * the previous leader is still writing.
 */
import { setMaxListeners } from 'node:events';
import {
  AssertionFailure,
  type Clock,
  type Randomness,
  silentLogger,
  systemClock,
  systemRandomness,
} from '@flotilla/base';
import type { ApiClient } from '../client/client.ts';
import { type ElectionOptions, type Leadership, type Replication, defaultLeaseNamespace } from './election.ts';
import { isLeaderFenced, isUnimplemented } from '../transport/errors.ts';
import { type LogSink, loggerOver } from '../log-sink.ts';
import { fencedElection } from './fenced-election.ts';
import { namespacedElections } from './namespaced-elections.ts';
import { plainElection } from './plain-election.ts';
import type { Fence } from '../transport/transport.ts';

export interface LeaderTerm {
  /**
   * The fencing token of this term, which API servers other than Flotilla's ignore. The token's fields change if
   * the leader's lease expires and the leader then wins again and continues the same term.
   */
  readonly fence: Fence | undefined;
  /** The store revision that the leader's caches must reach before the leader acts on their contents. */
  readonly electedRevision: number;
  /** The client to use for all writes of this term. It adds the term's fencing token to them. */
  readonly client: ApiClient;
  /** A signal that is aborted when the leadership term ends. */
  readonly signal: AbortSignal;
}

export interface LeaderElectorOptions {
  readonly client: ApiClient;
  /** The name of the election, which is also the name of its Lease object, e.g. `kube-scheduler`. */
  readonly name: string;
  /**
   * The namespace of the Lease object. Default: `kube-system`. With any other namespace, the fenced election is named
   * `NAMESPACE_NAME`, and a candidate without permission for it uses only the Lease, which fences its writes too.
   */
  readonly leaseNamespace?: string | undefined;
  /** The candidate's name, unique to each process. */
  readonly identity: string;
  /** The lease's duration: how long after a leader's crash another candidate can take over. */
  readonly ttlSeconds: number;
  /**
   * Describes the program's replicas, which enables three behaviors:
   * - A starting candidate takes over immediately from a leader with the same identity, which it assumes is its crashed
   *   predecessor.
   * - A sole replica gets a lease of at least 90 s.
   * - If there are several replicas, the lease is extended up to 60 s while the cluster is too slow to renew it within
   *   `ttlSeconds`.
   *
   * Default: all three are off.
   */
  readonly replication?: Replication | undefined;
  /**
   * Ends the term shortly before its lease expires, so that its signal is aborted before another candidate can lead.
   * With false, the work continues, with its writes paused, for at most one more lease duration while the leader
   * campaigns again. That is safe only if all its effects are fenced. Default: true.
   */
  readonly endsTermOnExpiry?: boolean | undefined;
  /**
   * Does the leader's work for one term, and should run until `term.signal` is aborted. If it throws any error other
   * than `LeaderFenced`, the elector stops.
   */
  onStartedLeading(term: LeaderTerm): Promise<void>;
  onStoppedLeading?(): void;
  readonly clock?: Clock;
  readonly randomness?: Randomness;
  readonly logger?: LogSink;
}

export interface LeaderElector {
  /** True while this process is the leader. It is false while a leader whose lease has expired is campaigning again. */
  readonly isLeader: boolean;
  /** Campaigns and leads, term after term, until the signal is aborted. Rejects if `onStartedLeading` fails. */
  run(signal: AbortSignal): Promise<void>;
}

type Ending = { readonly reason: string } | { readonly failure: unknown };

export function createLeaderElector(options: LeaderElectorOptions): LeaderElector {
  const { clock = systemClock, randomness = systemRandomness, client, name, identity } = options;
  const logger = loggerOver(options.logger ?? silentLogger);
  const { leaseNamespace = defaultLeaseNamespace, endsTermOnExpiry = true } = options;
  const electionOptions: ElectionOptions = { ...options, leaseNamespace, endsTermOnExpiry, clock, randomness, logger };
  let { elections } = client.transport;
  if (elections && leaseNamespace !== defaultLeaseNamespace)
    elections = namespacedElections(elections, leaseNamespace, logger);
  let election = elections ? fencedElection(elections, electionOptions) : plainElection(electionOptions);
  let held: Leadership | undefined;

  const win = async (signal: AbortSignal): Promise<Leadership> => {
    try {
      return await election.win(signal);
    } catch (error) {
      if (!isUnimplemented(error)) throw error;
      election = plainElection(electionOptions);
      return await election.win(signal);
    }
  };

  const lead = async ({ fence, electedRevision, lost }: Leadership, signal: AbortSignal): Promise<void> => {
    const over = new AbortController();
    // The work of a term may add any number of listeners to this signal.
    setMaxListeners(0, over.signal);
    const stop = (): void => over.abort();
    if (signal.aborted) stop();
    signal.addEventListener('abort', stop, { once: true });
    const term = { fence, electedRevision, client: client.withFence(fence), signal: over.signal };

    const work = endingOf(options.onStartedLeading(term));
    const ending = await Promise.race([lost.then((reason): Ending => ({ reason })), work]);
    stop();
    signal.removeEventListener('abort', stop);
    const endings = [ending, await work];

    const bug = endings.find((one) => 'failure' in one && one.failure instanceof AssertionFailure) ?? ending;
    if ('failure' in bug) throw bug.failure;
    if ('reason' in ending) logger.info('no longer leading', { election: name, identity, reason: ending.reason });
  };

  return {
    get isLeader() {
      return held !== undefined && !held.isInterrupted;
    },
    async run(signal) {
      while (!signal.aborted) {
        const leadership = await win(signal).catch((error: unknown) => {
          if (signal.aborted) return undefined;
          throw error;
        });
        if (!leadership) return;
        held = leadership;
        logger.info('leading', { election: name, identity, electedRevision: leadership.electedRevision });
        try {
          await lead(leadership, signal);
        } finally {
          held = undefined;
          options.onStoppedLeading?.();
          await leadership.release();
        }
      }
    },
  };
}

/**
 * Waits for the work of a term, and returns whether it ended normally or failed. A `LeaderFenced` error counts as a
 * normal ending.
 */
function endingOf(work: Promise<void>): Promise<Ending> {
  return work.then(
    () => ({ reason: 'the work finished' }),
    (failure: unknown) =>
      isLeaderFenced(failure) ? { reason: 'a write was fenced: there is a new leader' } : { failure },
  );
}
