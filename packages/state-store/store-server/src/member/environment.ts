/**
 * Declares a member's external dependencies, such as clock, randomness, disk and network. The simulator replaces each
 * of them.
 */
import type { ClientBudget, Clock, Logger, Randomness } from '@flotilla/base';
import type { Raft, RaftOptions } from '@flotilla/raft';
import type { OpenDatabase, StateDirectory } from '@flotilla/mvcc';
import type { Lag } from '../driver/driver.ts';
import type { DiskSpace } from '../log/disk-space.ts';
import type { Files } from '../log/files.ts';
import type { StoreMetrics } from '../metrics/metrics.ts';
import type { PeerReceiver, PeerTransport } from '../transport/transport.ts';

/** A member's external dependencies. */
export interface MemberEnvironment {
  readonly clock: Clock;
  readonly randomness: Randomness;
  readonly logger: Logger;
  readonly files: Files;
  /** Opens the database of the applied state. Default: LevelDB. */
  readonly openDatabase?: OpenDatabase;
  /** Opens the directory that holds the applied state. Default: a directory on the local disk. */
  readonly openStateDirectory?: (path: string) => StateDirectory;
  /** Size at which the log rolls over to a new segment, in bytes. Default: 64 MiB. */
  readonly segmentBytes?: number;
  /**
   * Maximum delays of the background work that may lag behind the Raft log, such as flushing the applied state.
   * Default: the production values.
   */
  readonly lag?: Lag;
  /** Creates the Raft core. Default: the real `createRaft`. The simulator passes a version that it can observe. */
  readonly createRaft?: (options: RaftOptions) => Raft;
  /** The free space of the disk with the data directory. Default: always enough. */
  readonly diskSpace?: DiskSpace;
  /** Returns the CPU time that the process has used, in milliseconds. Default: none. */
  readonly cpuMs?: () => number;
  /** Called when the process begins or ceases to be starved of CPU time. */
  readonly onStarved?: (isStarved: boolean) => void;
  /** Runs `callback` at the end of this iteration of the event loop. */
  readonly endOfIteration: (callback: () => void) => void;
  /** Runs `callback` as soon as the current callback has returned. */
  readonly soon: (callback: () => void) => void;
  readonly startTransport: (receiver: PeerReceiver) => PeerTransport;
  /** The bound on the memory that all clients hold, which the member shares with its servers. */
  readonly clientBudget: ClientBudget;
  readonly metrics: StoreMetrics;
  /** Called once if the member can't continue. */
  readonly onFailure: (error: Error) => void;
}
