/**
 * Builds the environment of a real (not simulated) member: the system clock, randomness and file system, and gRPC
 * between members.
 */
import { randomUUID } from 'node:crypto';
import type { Server } from 'node:net';
import {
  type ClientBudget,
  type Clock,
  type Logger,
  type Randomness,
  atIterationEnd,
  silentLogger,
  systemClock,
  systemRandomness,
  withoutBatching,
} from '@flotilla/base';
import type { Tally } from '@flotilla/base/metrics';
import type { OpenDatabase, StateDirectory } from '@flotilla/mvcc';
import { createDiskSpaceCheck } from './log/disk-space.ts';
import type { Files } from './log/files.ts';
import { idText } from './log/startup-errors.ts';
import type { MemberEnvironment } from './member/environment.ts';
import type { StoreMetrics } from './metrics/metrics.ts';
import type { StoreSettings } from './config/options.ts';
import { type Servers, servePeers } from './servers.ts';
import type { CallerTls } from './tls/caller-tls.ts';
import { startGrpcTransport } from './transport/grpc-transport.ts';
import { withPartitions } from './transport/partition.ts';
import { peerHandlers } from './transport/peer-handlers.ts';
import type { PeerReceiver } from './transport/transport.ts';

export interface StoreOptions {
  readonly settings: StoreSettings;
  /** The member's logger. Default: nothing is logged. */
  readonly logger?: Logger;
  /** Default: the system clock. */
  readonly clock?: Clock;
  readonly randomness?: Randomness;
  readonly files?: Files;
  /** Opens the database of the applied state. Default: LevelDB. */
  readonly openDatabase?: OpenDatabase;
  /** Opens the directory that holds the applied state. Default: a directory on the local disk. */
  readonly openStateDirectory?: (path: string) => StateDirectory;
  /** Size at which the log rolls over to a new segment, in bytes. Default: 64 MiB. */
  readonly segmentBytes?: number;
  /**
   * Servers that already listen on the peer URLs, in the order of those URLs. The member takes over their listening
   * sockets.
   */
  readonly peerListeners?: readonly Server[];
  /** Injects partitions: no traffic passes between this member and a peer while this returns true for the peer's id. */
  readonly isCutOff?: ((peer: bigint) => boolean) | undefined;
  /** Called when the process begins or ceases to be starved of CPU time. */
  readonly onStarved?: (isStarved: boolean) => void;
}

export function createSystemEnvironment(
  options: StoreOptions & { readonly files: Files },
  given: {
    readonly metrics: StoreMetrics;
    readonly clientBudget: ClientBudget;
    readonly servers: Servers;
    readonly callerTls: CallerTls | undefined;
    readonly onFailure: (error: Error) => void;
  },
): MemberEnvironment {
  const { settings, logger = silentLogger, openDatabase, openStateDirectory, segmentBytes, isCutOff } = options;
  const { clock = systemClock, randomness = systemRandomness, files, onStarved } = options;
  const { metrics, clientBudget, servers, callerTls, onFailure } = given;
  const { clusterId, self } = settings.membership;
  const environment: MemberEnvironment = {
    clock,
    randomness,
    logger,
    files,
    metrics,
    clientBudget,
    onFailure,
    diskSpace: createDiskSpaceCheck(settings.dataDir),
    cpuMs() {
      const { user, system } = process.cpuUsage();
      return (user + system) / 1000;
    },
    endOfIteration: atIterationEnd,
    soon: withoutBatching,
    startTransport(receiver: PeerReceiver) {
      const received = talliesOf((peer) => metrics.peerReceivedBytes.with(peer));
      const sent = talliesOf((peer) => metrics.peerSentBytes.with(peer));
      const failures = talliesOf((peer) => metrics.peerSendFailures.with(peer));
      const onReceived = (from: bigint, bytes: number): void => received(from).add(bytes);
      const member = { clusterId, self: self.id, runId: randomUUID(), receiver };
      const transport = startGrpcTransport({
        ...member,
        tls: callerTls,
        clock,
        randomness,
        logger,
        onSent: (to, bytes) => sent(to).add(bytes),
        onDropped: (to) => failures(to).add(1),
        onRoundTrip: (to, seconds) => metrics.peerRoundTripSeconds.with(idText(to)).observe(seconds),
        onConnected: (to) => metrics.peerConnections.begun(self.id, to),
        onDisconnected: (to, how) => metrics.peerConnections.ended(self.id, to, how),
      });
      servePeers(servers, peerHandlers({ ...member, onReceived, onGreeted: transport.greeted }));
      return transport;
    },
  };
  return {
    ...environment,
    ...(isCutOff && { startTransport: withPartitions((receiver) => environment.startTransport(receiver), isCutOff) }),
    ...(onStarved && { onStarved }),
    ...(openDatabase && { openDatabase }),
    ...(openStateDirectory && { openStateDirectory }),
    ...(segmentBytes !== undefined && { segmentBytes }),
  };
}

/** Returns a function that looks up a peer's metric series by member id, creating the series on first use. */
function talliesOf(tallyOf: (id: string) => Tally): (id: bigint) => Tally {
  const tallies = new Map<bigint, Tally>();
  return (id) => {
    const known = tallies.get(id) ?? tallyOf(idText(id));
    tallies.set(id, known);
    return known;
  };
}
