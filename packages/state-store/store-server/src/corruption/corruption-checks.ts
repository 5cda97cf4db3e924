/**
 * Detects corruption by comparing hashes of the members' stored data. At startup, a member compares its hash with the
 * other members' and exits if they differ. While the cluster runs, the leader periodically compares all members, and
 * raises the CORRUPT alarm for a member that differs. As in etcd, all checks are off unless flags enable them.
 */
import { type Clock, type Logger, OperatingError, errorMessageOf, repeat } from '@flotilla/base';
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

/** Milliseconds between checks for a connection to a peer that is not reachable yet. */
const connectMs = 50;
/** The member id that a CORRUPT alarm carries when it is unknown which member is damaged. */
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

  /** Answers another member's query for this member's state hash. Returns undefined if the query is of another kind. */
  answer(question: Uint8Array): Promise<Uint8Array> | undefined {
    const revision = readHashQuestion(question);
    return revision === undefined ? undefined : this.#answerHash(revision);
  }

  /**
   * Compares this member's state hash with that of each member that is reachable within an election timeout.
   * @throws OperatingError `STATE_DIFFERS` if any of the hashes differs.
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

  /**
   * Compares the hashes of all members at the latest revision, and raises the CORRUPT alarm for each member that
   * differs.
   */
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

  /** Compares the hashes of all members at the last compacted revision. Each compaction is checked only once. */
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
    // Mark this compaction as checked only if every member gave a comparable hash, so that the check is repeated
    // otherwise.
    if (comparable.length === memberCount - 1) this.#checkedCompaction = compactRevision;
    const members = comparable.map(({ id }) => idText(id));
    this.#options.logger.info('finished compaction hash check', { revision: compactRevision, members });
  }

  async #answerHash(revision: number): Promise<Uint8Array> {
    try {
      return encodeHashAnswer(await hashMemberState(this.#options.machine, revision));
    } catch (error) {
      // Hashing throws if it finds a corrupt row. That means that this member's own storage is damaged, so this member
      // fails even though a peer requested the hash.
      this.#options.onFailure(error);
      throw error;
    }
  }

  /**
   * Queries all other members for their hash at a revision. Members that do not respond are omitted from the result.
   */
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
    const mayAsk = (): boolean => transport.connected(id) || clock.monotonicMs() >= connectDeadlineMs;
    if (!mayAsk()) await repeat(() => (mayAsk() ? 'stop' : undefined), { clock, signal, periodMs: connectMs });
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
