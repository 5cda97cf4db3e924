/**
 * Compares what the members have stored. At the start a member compares itself with the others, and ends if it differs; while
 * it runs, the leader compares all from time to time, and raises the CORRUPT alarm for a member that differs. All of it is off unless
 * flags turn it on, as in etcd.
 */
import { type Clock, type Logger, OperatingError, errorMessageOf, sleep } from '@flotilla/base';
import type { NodeId } from '@flotilla/raft';
import { etcdserverpb, fromUnsignedId, isRpcError } from '@flotilla/wire';
import type { Leadership } from '../driver/leadership.ts';
import type { Proposals } from '../driver/proposals.ts';
import type { Reads } from '../driver/reads.ts';
import type { StateMachine } from '../driver/state-machine.ts';
import { idText } from '../log/startup-errors.ts';
import type { PeerTransport } from '../transport/transport.ts';
import type { CorruptionSettings } from '../config/corruption-options.ts';
import { type PeerHash, hashesContradict, findDamagedMembers, findMinorityMembers } from './comparison.ts';
import { encodeHashAnswer, hashMemberState, hashQuestion, readHashAnswer, readHashQuestion } from './member-hash.ts';

/** A peer that can't be reached yet is tried again after this time. */
const connectMs = 50;
/** The member id in the alarm when it is unknown which member is damaged. */
const nobody = 0n;

export interface CorruptionOptions {
  readonly self: NodeId;
  readonly others: () => readonly NodeId[];
  readonly machine: StateMachine;
  readonly leadership: Leadership;
  readonly proposals: Proposals;
  readonly reads: Reads;
  readonly transport: Pick<PeerTransport, 'ask' | 'connected'>;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly electionTimeoutMs: number;
  readonly requestTimeoutMs: number;
  readonly signal: AbortSignal;
  readonly onFailure: (error: unknown) => void;
}

export class CorruptionChecks {
  readonly #options: CorruptionOptions;
  #checking = false;
  #checkedCompaction = 0;

  constructor(options: CorruptionOptions) {
    this.#options = options;
  }

  /** Answers another member's question about hashes; undefined for any other question. */
  answer(question: Uint8Array): Promise<Uint8Array> | undefined {
    const revision = readHashQuestion(question);
    return revision === undefined ? undefined : this.#answerHash(revision);
  }

  /**
   * Compares this member with those that can be reached within an election timeout.
   * @throws OperatingError `STATE_DIFFERS` when one of them has other changes.
   */
  async checkAtStart(): Promise<void> {
    const { machine, clock, electionTimeoutMs, logger } = this.#options;
    const { revision } = machine.store;
    const deadlineMs = clock.monotonicMs() + electionTimeoutMs;
    const own = await hashMemberState(machine, revision);
    const peers = own ? await this.#hashesOfOthers(revision, deadlineMs) : [];
    const different = own ? peers.filter(({ hash }) => hashesContradict(hash, own)) : [];
    if (different.length > 0) throw differs(different, revision);
    logger.info('corruption check finished', { revision, members: peers.map(({ id }) => idText(id)) });
  }

  /** Begins the periodic checks. */
  start({ everythingMs, compactedMs }: CorruptionSettings): void {
    this.#repeat(everythingMs, () => this.#compareEverything());
    this.#repeat(compactedMs, () => this.#compareCompacted());
  }

  #repeat(periodMs: number, check: () => Promise<void>): void {
    if (periodMs === 0) return;
    const { clock, leadership, signal, logger, onFailure } = this.#options;
    const timer = clock.every(
      periodMs,
      () => {
        if (this.#checking || !leadership.leads) return;
        this.#checking = true;
        check()
          .catch((error: unknown) => {
            if (!isRpcError(error)) return onFailure(error);
            logger.warn('corruption check failed', { reason: error.message });
          })
          .finally(() => (this.#checking = false));
      },
      { unref: true },
    );
    signal.addEventListener('abort', () => timer.cancel(), { once: true });
  }

  /** Compares all members at the latest revision. */
  async #compareEverything(): Promise<void> {
    const { self, machine, reads } = this.#options;
    const before = await hashMemberState(machine, machine.store.revision);
    if (!before) return;
    const peers = await this.#hashesOfOthers(before.revision);
    await reads.confirm();
    const after = await hashMemberState(machine, machine.store.revision);
    if (!after) return;
    for (const id of findDamagedMembers(self, { before, after, peers })) await this.#raise(id);
  }

  /** Compares the state after the last compaction, once for each compaction. */
  async #compareCompacted(): Promise<void> {
    const { self, machine } = this.#options;
    const { compactRevision } = machine.store;
    if (compactRevision <= this.#checkedCompaction) return;
    const own = await hashMemberState(machine, compactRevision);
    if (!own) return;
    const peers = await this.#hashesOfOthers(compactRevision);
    const comparable = peers.filter(({ hash }) => hash.compactRevision === own.compactRevision);
    const memberCount = this.#options.others().length + 1;
    const found = findMinorityMembers([{ id: self, hash: own }, ...comparable], memberCount);
    if (found === 'undecided') await this.#raise(nobody);
    else for (const id of found) await this.#raise(id);
    // A member that could not be asked is asked again.
    if (comparable.length === memberCount - 1) this.#checkedCompaction = compactRevision;
  }

  async #answerHash(revision: number): Promise<Uint8Array> {
    try {
      return encodeHashAnswer(await hashMemberState(this.#options.machine, revision));
    } catch (error) {
      // A damaged row is a failure of this member, no matter who asked for the hash.
      this.#options.onFailure(error);
      throw error;
    }
  }

  /** Returns the hashes of the members that answer. */
  async #hashesOfOthers(revision: number, connectDeadlineMs = 0): Promise<readonly PeerHash[]> {
    const hashes = await Promise.all(
      this.#options.others().map(async (id): Promise<PeerHash | undefined> => {
        const hash = await this.#askHash(id, revision, connectDeadlineMs);
        return hash && { id, hash };
      }),
    );
    return hashes.filter((hash) => hash !== undefined);
  }

  async #askHash(id: NodeId, revision: number, connectDeadlineMs: number): ReturnType<typeof hashMemberState> {
    const { transport, clock, requestTimeoutMs, logger, signal } = this.#options;
    while (!signal.aborted && !transport.connected(id) && clock.monotonicMs() < connectDeadlineMs) {
      await sleep(clock, connectMs, signal);
    }
    const timeout = new AbortController();
    const timer = clock.after(requestTimeoutMs, () => timeout.abort());
    try {
      return readHashAnswer(await transport.ask(id, hashQuestion(revision), AbortSignal.any([signal, timeout.signal])));
    } catch (error) {
      logger.warn('corruption check skipped a member', { member: idText(id), reason: errorMessageOf(error) });
      return undefined;
    } finally {
      timer.cancel();
    }
  }

  async #raise(id: NodeId): Promise<void> {
    const { proposals, logger } = this.#options;
    logger.error('hash mismatch between members: raising the CORRUPT alarm', { member: idText(id) });
    const body = etcdserverpb.AlarmRequest.encode({
      action: etcdserverpb.AlarmRequest.AlarmAction.ACTIVATE,
      memberID: fromUnsignedId(id),
      alarm: etcdserverpb.AlarmType.CORRUPT,
    }).finish();
    await proposals.submit('alarm', body);
  }
}

function differs(peers: readonly PeerHash[], revision: number): OperatingError {
  const names = peers.map(({ id }) => idText(id)).join(', ');
  return new OperatingError(
    'STATE_DIFFERS',
    `this member's data up to revision ${revision} differs from that of ${names}. Compare the HashKV of all ` +
      'members; replace the one that differs from the majority: remove it from the cluster, and add it again with an empty ' +
      'data directory',
  );
}
