/**
 * Runs something only while this process leads.
 *
 * A term begins when an election is won and ends when the leadership is lost, the work returns, or the elector is stopped. An
 * expired lease ends a fenced term only if the leader can't win again before a rival does (`fenced-leadership.ts`). Its signal is aborted first, the work is awaited, and only then is the leadership
 * released and the next campaign begun. All writes of a term must go through the term's own client: it carries the
 * fence.
 *
 * The work must first wait until its caches show the store as of `electedRevision` (`InformerFactory.waitForRevision`).
 * Everything that earlier leaders wrote lies before that revision, and their fences fail from it on; so the new leader
 * sees all that was done and no earlier leader can write any more. The create revision of its own key would not do: a
 * candidate's key is made when it enters the election, while the current leader is still writing.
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
import type { ElectionOptions, Leadership, Replication } from './election.ts';
import { isLeaderFenced, isUnimplemented } from '../transport/errors.ts';
import { type LogSink, loggerOver } from '../log-sink.ts';
import { fencedElection } from './fenced-election.ts';
import { plainElection } from './plain-election.ts';
import type { Fence } from '../transport/transport.ts';

export interface LeaderTerm {
  /** Absent if the server does not support fencing. Its fields change when the term continues after an expired lease. */
  readonly fence: Fence | undefined;
  /** The store revision that caches must have reached before anything is decided from them. */
  readonly electedRevision: number;
  /** The client whose writes belong to this term. */
  readonly client: ApiClient;
  /** Aborted when the term ends. */
  readonly signal: AbortSignal;
}

export interface LeaderElectorOptions {
  readonly client: ApiClient;
  /** The election's name, and that of its Lease object in kube-system, e.g. `kube-scheduler`. */
  readonly name: string;
  /** The candidate's name, unique to each process. */
  readonly identity: string;
  /** The lease's duration: how long after a leader's crash another candidate can take over. */
  readonly ttlSeconds: number;
  /**
   * With this option, a candidate that starts takes over at once from a leader with the same identity, which it takes for its dead
   * predecessor; and a sole replica gets a lease of at least 90 s. Others get up to 60 s while the cluster is too slow
   * for `ttlSeconds`. Default: none of this happens.
   */
  readonly replication?: Replication | undefined;
  /**
   * Ends the term as soon as its lease expires. Set it if the work has effects that no fence protects. Default: the work goes on, with
   * its writes held back, for at most one more lease duration while the leader campaigns again.
   */
  readonly endsTermOnExpiry?: boolean | undefined;
  /** The work of a term: runs until its signal is aborted. An error other than `LeaderFenced` stops the elector. */
  onStartedLeading(term: LeaderTerm): Promise<void>;
  onStoppedLeading?(): void;
  readonly clock?: Clock;
  readonly randomness?: Randomness;
  readonly logger?: LogSink;
}

export interface LeaderElector {
  /** False while a leader whose lease has expired campaigns again. */
  readonly isLeader: boolean;
  /** Campaigns and leads repeatedly until the signal is aborted. Rejects if a term's work fails. */
  run(signal: AbortSignal): Promise<void>;
}

type Ending = { readonly reason: string } | { readonly failure: unknown };

export function createLeaderElector(options: LeaderElectorOptions): LeaderElector {
  const { clock = systemClock, randomness = systemRandomness, client, name, identity } = options;
  const logger = loggerOver(options.logger ?? silentLogger);
  const electionOptions: ElectionOptions = { ...options, clock, randomness, logger };
  const { elections } = client.transport;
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
    const term = { fence, electedRevision, client: fence ? client.withFence(fence) : client, signal: over.signal };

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

/** How the work of a term ended. A lost fence is a normal ending. */
function endingOf(work: Promise<void>): Promise<Ending> {
  return work.then(
    () => ({ reason: 'the work finished' }),
    (failure: unknown) =>
      isLeaderFenced(failure) ? { reason: 'a write was fenced: there is a new leader' } : { failure },
  );
}
