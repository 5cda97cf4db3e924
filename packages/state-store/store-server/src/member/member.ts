/**
 * Starts and stops one member: loads its data from disk, connects its parts, and closes them in order. The code that
 * serves clients (gRPC services and HTTP) sees only the `Member` interface.
 */
import { type Timer, endAfter, endAll } from '@flotilla/base';
import type { Raft } from '@flotilla/raft';
import { toRpcError } from '@flotilla/mvcc';
import { etcdserverpb } from '@flotilla/wire';
import { Authentication } from '../auth/authentication.ts';
import { type JwtKeys, jwtTokens, loadJwtKeys } from '../auth/jwt-tokens.ts';
import { Passwords } from '../auth/passwords.ts';
import { simpleTokens } from '../auth/simple-tokens.ts';
import { startAutoCompaction } from '../driver/auto-compaction.ts';
import type { Handover } from '../driver/handover.ts';
import type { Leadership } from '../driver/leadership.ts';
import type { Leases } from '../driver/leases.ts';
import type { Proposals } from '../driver/proposals.ts';
import type { Reads } from '../driver/reads.ts';
import type { ReconfigurationRules } from '../driver/reconfiguration-rules.ts';
import type { Reconfiguration } from '../driver/reconfiguration.ts';
import type { StateMachine } from '../driver/state-machine.ts';
import { type Ticking, startTicking } from '../driver/ticking.ts';
import { idText } from '../log/startup-errors.ts';
import type { StoreMetrics } from '../metrics/metrics.ts';
import type { StoreSettings } from '../config/options.ts';
import { openData, recoverMember } from './data.ts';
import { createFailure } from './failure.ts';
import { type MemberCore, type MemberParts, createParts } from './parts.ts';
import type { MemberEnvironment } from './environment.ts';

/** A running member, as its services see it. */
export interface Member {
  readonly settings: StoreSettings;
  readonly machine: StateMachine;
  readonly raft: Pick<Raft, 'term' | 'commit' | 'leader' | 'status'>;
  readonly leadership: Leadership;
  readonly proposals: Proposals;
  readonly reads: Reads;
  readonly reconfiguration: Reconfiguration;
  readonly rules: ReconfigurationRules;
  readonly leases: Leases;
  readonly handover: Handover;
  readonly authentication: Authentication;
  readonly requestTimeoutMs: number;
  readonly electionTimeoutMs: number;
  /** False until the member's peers have confirmed that it has not run before with other data. */
  readonly isAdmitted: boolean;
  /** True while a received snapshot is being installed. */
  readonly installsSnapshot: boolean;
  /** True while the log or the applied state is waiting for disk space. */
  readonly waitsForSpace: boolean;
  readonly metrics: StoreMetrics;
  /** Transfers leadership, if this member leads and another one can take over. */
  handOver(): Promise<void>;
  /** Stops the member; pending requests fail. */
  close(): Promise<void>;
}

export async function startMember(settings: StoreSettings, environment: MemberEnvironment): Promise<Member> {
  const failure = createFailure(environment);
  const jwtKeys = settings.authToken.kind === 'jwt' ? loadJwtKeys(settings.authToken) : undefined;
  const { data, opened, identityFile, heldState } = await openData(settings, environment, failure.fail);
  let running: Running;
  try {
    const { machine, raft } = await recoverMember(settings, environment, {
      data,
      opened,
      identityFile,
      fail: failure.fail,
    });
    running = run({ settings, environment, log: data.log, identityFile, heldState, machine, raft, failure }, jwtKeys);
  } catch (error) {
    return await endAfter(error, [() => opened.state.close(), () => data.log.close()]);
  }
  const { member, parts } = running;
  try {
    if (settings.corruption.atStart) await parts.corruption.checkAtStart();
  } catch (error) {
    return await endAfter(error, [() => member.close()]);
  }
  parts.corruption.start(settings.corruption);
  return member;
}

interface Running {
  readonly member: Member;
  readonly parts: MemberParts;
}

function run(core: MemberCore, jwtKeys: JwtKeys | undefined): Running {
  const { settings, environment, machine, raft } = core;
  const parts = createParts(core);
  const { leadership, handover, electionTimeoutMs } = parts;
  const authentication = createAuthentication(core, parts, jwtKeys);
  followLeadership(core, parts);
  parts.peerList.refresh();
  const ticking = tick(core, parts);
  parts.driver.start({ ...parts, raft, ticking });
  const autoCompaction = compactAutomatically(core, parts);
  parts.admission.consider();
  if (parts.admission.isAdmitted) parts.campaigning.consider();
  parts.compaction.applied(machine.store.appliedIndex, []);

  let closing: Promise<void> | undefined;
  const close = async (): Promise<void> => {
    ticking.stop();
    autoCompaction?.cancel();
    await endAll([() => authentication.passwords.close(), () => stop(core, parts)]);
  };
  const member: Member = {
    settings,
    machine,
    raft,
    leadership,
    handover,
    proposals: parts.proposals,
    reads: parts.reads,
    reconfiguration: parts.reconfiguration,
    rules: parts.rules,
    leases: parts.leases,
    authentication,
    requestTimeoutMs: parts.requestTimeoutMs,
    electionTimeoutMs,
    metrics: environment.metrics,
    get isAdmitted() {
      return parts.admission.isAdmitted;
    },
    get installsSnapshot() {
      return parts.applier.isPaused;
    },
    get waitsForSpace() {
      return core.log.waitsForSpace || core.heldState.waitsForSpace;
    },
    async handOver() {
      const result = await handover.away(electionTimeoutMs);
      if (result === 'timedOut') environment.logger.warn('leadership transfer timed out');
    },
    close: () => (closing ??= close()),
  };
  return { member, parts };
}

function createAuthentication(
  { settings, environment, machine }: MemberCore,
  { proposals, reads }: MemberParts,
  jwtKeys: JwtKeys | undefined,
): Authentication {
  const { authToken, bcryptCost, clientCertAuth } = settings;
  const { clock, randomness } = environment;
  const tokens =
    authToken.kind === 'jwt' && jwtKeys
      ? jwtTokens(authToken, { keys: jwtKeys, clock })
      : simpleTokens({ machine, proposals, reads, randomness });
  return new Authentication({ machine, tokens, passwords: new Passwords(bcryptCost), clientCertAuth });
}

function followLeadership(
  { environment, raft }: MemberCore,
  { leadership, leases, campaigning, peerList }: MemberParts,
): void {
  leadership.subscribe(() => {
    const fields = { leader: idText(leadership.leader), term: raft.term };
    const news = leadership.leads ? 'became leader' : leadership.known ? 'following a leader' : 'no leader';
    environment.logger.info(news, fields);
    leases.consider(raft.term);
    campaigning.consider();
    peerList.refresh();
  });
}

function tick({ settings, environment, raft }: MemberCore, parts: MemberParts): Ticking {
  const { clock } = environment;
  const { proposals, reads, leases, handover, campaigning, starvation, admission, departure, driver } = parts;
  return startTicking({
    clock,
    raft,
    tickMs: settings.heartbeatMs,
    electionTicks: settings.electionTicks,
    starvation,
    afterPoll: environment.endOfIteration,
    onLateHeartbeats: () => environment.metrics.heartbeatFailures.add(parts.peerList.others.length),
    isResting: () => !admission.isAdmitted || campaigning.isBackingOff,
    onTick() {
      const nowMs = clock.monotonicMs();
      proposals.expire(nowMs, starvation.slowdown());
      reads.expire(nowMs, starvation.slowdown());
      leases.look(nowMs);
      handover.considerDisk();
      // A sole voter needs no link to win an election, so nothing else would keep it from serving.
      if (admission.isAdmitted) campaigning.consider();
      admission.consider();
      departure.consider();
      driver.schedule();
    },
  });
}

function compactAutomatically(
  { settings, environment, machine, failure }: MemberCore,
  { leadership, proposals }: MemberParts,
): Timer | undefined {
  const { clock, logger } = environment;
  if (!settings.autoCompaction) return undefined;
  return startAutoCompaction({
    rule: settings.autoCompaction,
    clock,
    logger,
    revision: () => machine.store.revision,
    leads: () => leadership.leads,
    async compact(revision) {
      const outcome = await proposals.submit('compact', etcdserverpb.CompactionRequest.encode({ revision }).finish());
      if (!outcome.ok) throw toRpcError(outcome.error.code);
    },
    onFailure: failure.fail,
  });
}

/** Stops a member in three steps: rejects new work, ends the work in progress, and closes the files. */
async function stop({ machine, log, heldState, failure }: MemberCore, parts: MemberParts): Promise<void> {
  failure.silence();
  log.giveUpWaiting();
  heldState.release();
  parts.campaigning.stop();
  parts.starvation.stop();
  parts.leases.stop();
  parts.peerList.stop();
  parts.reconfiguration.failAll('serverStopped');
  parts.proposals.failAll('serverStopped');
  parts.reads.failAll('serverStopped');
  parts.driver.stop();
  await endAll([
    () => parts.tasks.close(),
    () => parts.transport.close(),
    () => parts.writer.idle(),
    () => machine.close(),
    () => log.close(),
  ]);
}
