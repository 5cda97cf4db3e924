/**
 * Creates the parts of a running member and wires them together. Each part receives its dependencies by name; this is
 * the only file that knows all of them.
 */
import { type TaskGroup, assert, createTaskGroup } from '@flotilla/base';
import { CommittedEntryConflict, type NodeId, type Raft, encodeConfig } from '@flotilla/raft';
import type { StoreSettings } from '../config/options.ts';
import { CorruptionChecks } from '../corruption/corruption-checks.ts';
import { Applier } from '../driver/applier.ts';
import { BackPressure } from '../driver/back-pressure.ts';
import { Campaigning } from '../driver/campaigning.ts';
import { Compaction } from '../driver/compaction.ts';
import { Departure } from '../driver/departure.ts';
import { Driver } from '../driver/driver.ts';
import { Handover } from '../driver/handover.ts';
import { Leadership, timeoutReason } from '../driver/leadership.ts';
import { LeaseCheckpoints } from '../driver/lease-checkpoints.ts';
import { Leases } from '../driver/leases.ts';
import { LogWriter } from '../driver/log-writer.ts';
import { PeerList } from '../driver/peer-list.ts';
import { Proposals } from '../driver/proposals.ts';
import { Reads } from '../driver/reads.ts';
import { ReconfigurationRules } from '../driver/reconfiguration-rules.ts';
import { Reconfiguration } from '../driver/reconfiguration.ts';
import { SnapshotReceiver, SnapshotSender } from '../driver/snapshots.ts';
import { SpaceQuota } from '../driver/space-quota.ts';
import { Starvation } from '../driver/starvation.ts';
import type { StateMachine } from '../driver/state-machine.ts';
import { Admission } from '../identity/admission.ts';
import type { IdentityFile } from '../identity/identity-file.ts';
import { divergedError, rolledBackError } from '../identity/remedies.ts';
import { Rollbacks } from '../identity/rollbacks.ts';
import type { DurableLog } from '../log/durable-log.ts';
import { recordRemoval, removedError } from '../log/removal.ts';
import { createAdmissionPolicy } from '../migrations/0-to-1-admission.ts';
import type { PeerReceiver, PeerTransport } from '../transport/transport.ts';
import type { MemberEnvironment } from './environment.ts';
import type { Failure } from './failure.ts';
import type { HeldState } from './held-state.ts';
import { answerQuery } from './peer-queries.ts';

/**
 * The dependencies that all parts of a member share: its settings, its environment, and the log, state and Raft core
 * loaded from disk.
 */
export interface MemberCore {
  readonly settings: StoreSettings;
  readonly environment: MemberEnvironment;
  readonly log: DurableLog;
  readonly identityFile: IdentityFile;
  readonly heldState: HeldState;
  readonly machine: StateMachine;
  readonly raft: Raft;
  readonly failure: Failure;
}

export interface MemberParts {
  readonly driver: Driver;
  readonly transport: PeerTransport;
  readonly leadership: Leadership;
  readonly proposals: Proposals;
  readonly reads: Reads;
  readonly peerList: PeerList;
  readonly reconfiguration: Reconfiguration;
  readonly rules: ReconfigurationRules;
  readonly admission: Admission;
  readonly departure: Departure;
  readonly leases: Leases;
  readonly corruption: CorruptionChecks;
  readonly campaigning: Campaigning;
  readonly starvation: Starvation;
  readonly compaction: Compaction;
  readonly backPressure: BackPressure;
  readonly applier: Applier;
  readonly writer: LogWriter;
  readonly handover: Handover;
  readonly snapshotSender: SnapshotSender;
  readonly snapshotReceiver: SnapshotReceiver;
  /** Background tasks. */
  readonly tasks: TaskGroup;
  readonly requestTimeoutMs: number;
  readonly electionTimeoutMs: number;
}

export function createParts(core: MemberCore): MemberParts {
  const { settings, environment, machine, raft, failure } = core;
  const { clock, randomness, logger } = environment;
  const self = settings.membership.self.id;
  const electionTimeoutMs = settings.electionTicks * settings.heartbeatMs;
  const requestTimeoutMs = 5000 + 2 * electionTimeoutMs;
  const tasks = createTaskGroup();
  const driver = new Driver({
    ...environment,
    onFailure: (error) =>
      failure.fail(error instanceof CommittedEntryConflict ? divergedError(settings, error) : error),
  });
  const { schedule, hurry } = driver;
  const leadership = new Leadership({ clock, self });
  const snapshotReceiver = new SnapshotReceiver({ machine, logger, receive: (messages) => driver.receive(messages) });
  // The transport and the member's other parts depend on each other, so the transport gets `parts` lazily. That is safe
  // because no message arrives before this synchronous function has created them all.
  const transport = environment.startTransport(receiverOf(core, () => parts));
  const connected = (id: NodeId): boolean => transport.connected(id);
  const lastWriteMs = (): number => parts.writer.lastWriteMs;
  const isWriting = (): boolean => parts.writer.busy;
  const tickMs = settings.heartbeatMs;
  const starvation = new Starvation({ ...environment, tickMs, electionTimeoutMs });
  const { slowdown } = starvation;
  const campaigning = new Campaigning({ ...environment, raft, connected, lastWriteMs, isWriting, slowdown, schedule });
  const reasonOf = (startedMs: number) => timeoutReason({ startedMs, leadership, electionTimeoutMs, self, connected });
  const waits = { schedule, requestTimeoutMs, timeoutReason: reasonOf };
  const { proposals, reads } = createRequests(core, { ...waits, hurry });
  const around = {
    clock,
    randomness,
    logger,
    tickMs,
    electionTimeoutMs,
    signal: tasks.signal,
    onFailure: failure.fail,
  };
  const shared = { self, raft, machine, leadership, proposals, reads, transport, ...waits, ...around };
  const { peerList, admission } = createPeers(core, { ...shared, tasks, onRemoved: () => departure.leave() });
  const rules = new ReconfigurationRules({ settings, machine, peerList, transport, clock });
  const reconfiguration = new Reconfiguration({ ...shared, rules, metrics: environment.metrics });
  const departure: Departure = new Departure({ ...shared, peerList, leave: () => leaveForGood(core) });
  const checkpoints = new LeaseCheckpoints(shared);
  const leases = new Leases({ ...shared, checkpoints, metrics: environment.metrics.leases });
  const corruption = new CorruptionChecks({ ...shared, others: () => peerList.others });
  const compaction = createCompaction(core, () => snapshotSender.needsLog());
  const snapshotSender: SnapshotSender = new SnapshotSender({ ...shared, compaction });
  const applier = createApplier(core, { proposals, reconfiguration, reads, peerList, leases, compaction });
  const writer = createWriter(core, { driver, applier, compaction, peerList, snapshotReceiver, starvation });
  const handover = new Handover({ ...shared, writer, checkpoints, connected, slowdown });
  const parts: MemberParts = {
    driver,
    transport,
    leadership,
    proposals,
    reads,
    peerList,
    reconfiguration,
    rules,
    admission,
    departure,
    leases,
    corruption,
    campaigning,
    starvation,
    compaction,
    backPressure: new BackPressure({ ...shared, backlog: () => compaction.backlog() }),
    applier,
    writer,
    handover,
    snapshotSender,
    snapshotReceiver,
    tasks,
    requestTimeoutMs,
    electionTimeoutMs,
  };
  return parts;
}

/** Creates the parts that decide with which peers this member talks. It opens no link until it is admitted. */
function createPeers(
  core: MemberCore,
  given: Pick<MemberParts, 'transport' | 'leadership' | 'tasks' | 'electionTimeoutMs'> & {
    readonly onRemoved: () => void;
  },
): Pick<MemberParts, 'peerList' | 'admission'> {
  const { settings, environment, identityFile: file, heldState, failure } = core;
  const { transport } = given;
  const shared = { ...environment, ...core, ...given };
  const peerList: PeerList = new PeerList({
    ...shared,
    transport: {
      setPeers: (peers) => transport.setPeers(peers.filter(({ id }) => admission.mayLink(id))),
      connected: (id) => transport.connected(id),
    },
    membership: settings.membership,
    followsUrls: settings.followsPeerUrls,
    urlOverrides: settings.peerUrlOverrides,
  });
  const admission = new Admission({
    ...shared,
    policy: createAdmissionPolicy(settings),
    file,
    peerList,
    diskSpace: heldState.diskSpace,
    onFailure: failure.fail,
  });
  return { peerList, admission };
}

/** Durably records that this member was removed, so that it cannot start again, and then stops the member. */
function leaveForGood({ settings, environment, heldState, failure }: MemberCore): void {
  const { dataDir, membership } = settings;
  const { id } = membership.self;
  const record = (): Promise<void> => recordRemoval(environment.files, dataDir, id);
  record()
    .catch((error: unknown) => heldState.diskSpace.repeat(error, record))
    .then(() => failure.fail(removedError(dataDir, id)), failure.fail);
}

/** Returns the callbacks through which the peer transport delivers messages and connection events to the member. */
function receiverOf(core: MemberCore, parts: () => MemberParts): PeerReceiver {
  const { settings, raft, log, identityFile, machine, failure } = core;
  const rollbacks = new Rollbacks();
  return {
    greeting() {
      const { history } = identityFile.identity;
      assert(history !== undefined, 'only an admitted member has links');
      return { history: history.id, revision: machine.store.revision, term: raft.term, lastIndex: log.synced.index };
    },
    introduce: (introduction) => parts().admission.answer(introduction),
    refusal: (caller) => parts().admission.refusal(caller),
    peerUrls: () => parts().peerList.peerUrls,
    members: () => (parts().admission.isAdmitted && machine.store.membership.config ? parts().peerList.members : []),
    isChanging: () => raft.status().confChangePending,
    standing: (peer) => parts().peerList.standing(peer),
    receive(messages) {
      const taken = parts().peerList.taken(messages);
      rollbacks.observe(taken);
      parts().driver.receive(taken);
    },
    unreachable(id) {
      raft.reportUnreachable(id);
    },
    dead: (id) => parts().campaigning.peerDied(id),
    alive(id) {
      parts().peerList.alive(id);
      parts().campaigning.consider();
      parts().driver.schedule();
    },
    admit: (from, position) => rollbacks.check(from, position),
    expelled: (reason) => failure.fail(rolledBackError(settings, reason)),
    removed: () => parts().departure.leave(),
    receiveSnapshot: (transfer) => parts().snapshotReceiver.receive(transfer),
    answer: (from, question) => answerQuery(parts(), { from, question }),
  };
}

/** Creates the trackers for the two kinds of client requests: proposals (writes) and linearizable reads. */
function createRequests(
  { settings, environment, machine, raft }: MemberCore,
  given: Pick<ConstructorParameters<typeof Proposals>[0], 'schedule' | 'requestTimeoutMs' | 'timeoutReason'> & {
    readonly hurry: () => void;
  },
): Pick<MemberParts, 'proposals' | 'reads'> {
  const { clock, randomness } = environment;
  const shared = { ...given, self: settings.membership.self.id, clock, randomness };
  return {
    proposals: new Proposals({
      ...shared,
      schedule: given.hurry,
      maxRequestBytes: settings.maxRequestBytes,
      quota: new SpaceQuota({ settings, machine }),
      durations: environment.metrics.requests.answered,
      applyLag: () => raft.commit - machine.store.appliedIndex,
    }),
    reads: new Reads({ ...shared, appliedIndex: () => machine.store.appliedIndex }),
  };
}

function createCompaction({ settings, raft, log, machine, failure }: MemberCore, keepsLog: () => boolean): Compaction {
  const { snapshotCount, catchUpEntries } = settings;
  return new Compaction({
    raft,
    log,
    machine,
    snapshotCount,
    catchUpEntries,
    keepsLog,
    onFailure: failure.fail,
  });
}

function createApplier(
  { raft, machine, environment }: MemberCore,
  parts: Pick<MemberParts, 'proposals' | 'reconfiguration' | 'reads' | 'peerList' | 'leases' | 'compaction'>,
): Applier {
  const { proposals, reconfiguration, reads, peerList, leases, compaction } = parts;
  return new Applier({
    machine,
    raft,
    proposals,
    reconfiguration,
    reads,
    clock: environment.clock,
    slowApplies: environment.metrics.slowApplies,
    durations: environment.metrics.requests.applied,
    onReconfigured() {
      peerList.reconfigured();
    },
    onApplied(index, entries) {
      compaction.applied(index, entries);
      leases.consider(raft.term);
    },
  });
}

function createWriter(
  { environment, log, machine, raft, failure }: MemberCore,
  parts: Pick<MemberParts, 'driver' | 'applier' | 'compaction' | 'peerList' | 'snapshotReceiver' | 'starvation'>,
): LogWriter {
  const { driver, applier, compaction, peerList, snapshotReceiver, starvation } = parts;
  return new LogWriter({
    log,
    clock: environment.clock,
    // Only a follower may write synchronously, because a stall then delays only its own clients. A leader whose disk
    // stalls must still be able to transfer leadership.
    mayBlock: () => raft.role === 'follower',
    isStarved: starvation.isStarved,
    onBlocked: starvation.blocked,
    async install(snapshot) {
      await snapshotReceiver.install(snapshot);
      const { config } = machine.store.membership;
      const expected = encodeConfig(snapshot.config);
      assert(config !== undefined && Buffer.compare(config, expected) === 0, 'a snapshot is of one configuration');
      peerList.refresh();
      compaction.restarted(snapshot.index);
    },
    onSynced(ready) {
      if (ready.snapshot) applier.resume();
      driver.synced(ready);
      // Use Raft's synced index rather than the log's, because Raft may have truncated the just-synced entries during
      // the write.
      machine.state.logSyncedTo(raft.syncedIndex);
    },
    onFailure: failure.fail,
  });
}
