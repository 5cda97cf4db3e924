/**
 * The interface between the elector and an election method: `fenced-election.ts` over `flotilla.v1`, or
 * `plain-election.ts` over Lease objects for servers without it.
 */
import type { Clock, Logger, Randomness } from '@flotilla/base';
import type { ApiClient } from '../client/client.ts';
import type { Fence } from '../transport/transport.ts';

export interface ElectionOptions {
  readonly client: ApiClient;
  /** The election's name, and that of its Lease object in kube-system. */
  readonly name: string;
  /** The candidate's name, unique to each process. */
  readonly identity: string;
  /** The lease TTL: how long after a leader's crash another candidate can take over. */
  readonly ttlSeconds: number;
  readonly clock: Clock;
  readonly randomness: Randomness;
  readonly logger: Logger;
}

/** Acquired leadership, renewed in the background until it is lost or released. */
export interface Leadership {
  /** Absent: nothing keeps a deposed leader from writing. */
  readonly fence: Fence | undefined;
  /** A store revision at which this candidate was the leader. All writes of earlier leaders precede it. */
  readonly electedRevision: number;
  /** Resolves with the reason when the leadership is lost; never rejects. */
  readonly lost: Promise<string>;
  /** Stops renewing, so that another candidate can take over at once. Best effort; never rejects. */
  release(): Promise<void>;
}

export interface Election {
  /**
   * Resolves once this candidate leads, retrying while the server is unreachable. Rejects when the signal is aborted,
   * or with `API_UNIMPLEMENTED` if the server has no election service.
   */
  win(signal: AbortSignal): Promise<Leadership>;
}
