/**
 * etcd's extra checks before a membership change is proposed. A voter is added or removed only if a majority of the
 * resulting voters has started and has been reachable for five seconds. A learner is promoted only once it has caught
 * up.
 */
import type { Clock } from '@flotilla/base';
import type { NodeId, RaftStatus } from '@flotilla/raft';
import type { MemberRecord, StoreErrorCode } from '@flotilla/mvcc';
import { etcdserverpb, toId } from '@flotilla/wire';
import type { StoreSettings } from '../config/options.ts';
import type { PeerTransport } from '../transport/transport.ts';
import { encodeValue } from '../transport/frame.ts';
import type { PeerList } from './peer-list.ts';
import type { StateMachine } from './state-machine.ts';

/** Milliseconds for which a member must have been continuously reachable to count as healthy. */
const healthMs = 5000;
/** Milliseconds in which a connected voter must answer before another voter is added or removed. */
const answerMs = 2000;
/** The fraction of the leader's log that a learner must have before it can be promoted. */
const readyShare = 0.9;

export interface ReconfigurationRulesOptions {
  readonly settings: StoreSettings;
  readonly machine: StateMachine;
  readonly peerList: Pick<PeerList, 'aliveSinceMs'>;
  readonly transport: Pick<PeerTransport, 'ask'>;
  readonly clock: Clock;
}

export class ReconfigurationRules {
  readonly #options: ReconfigurationRulesOptions;

  constructor(options: ReconfigurationRulesOptions) {
    this.#options = options;
  }

  async rejectedAdd({ isLearner }: { readonly isLearner: boolean }): Promise<StoreErrorCode | undefined> {
    if (!this.#isStrict || (isLearner && !this.#options.settings.checksLearnerAdds)) return undefined;
    const voters = this.#voters;
    const started = startedCount(voters);
    // A single-member cluster is exempt from the majority check. Otherwise it could never grow, because the second
    // member cannot start before it is added.
    const isSecond = started === 1 && voters.size === 1;
    if (!isLearner && !isSecond && started < majority(voters.size + 1)) return 'notEnoughStartedMembers';
    // The healthy voters must be a majority of the enlarged cluster. The new member counts as an unhealthy voter here,
    // even if it is a learner.
    const silent = isLearner ? [] : await this.#findSilent([...voters.keys()]);
    const isEnough = voters.size === 1 || this.#healthyCount(voters, silent) >= majority(voters.size + 1);
    return isEnough ? undefined : 'unhealthy';
  }

  async rejectedRemoval(id: NodeId): Promise<StoreErrorCode | undefined> {
    const { machine, peerList, settings } = this.#options;
    if (!this.#isStrict || machine.store.membership.members.get(id)?.isLearner === true) return undefined;
    const voters = this.#voters;
    const rest = new Map([...voters].filter(([voter]) => voter !== id));
    if (startedCount(rest) < majority(rest.size)) return 'notEnoughStartedMembers';
    // Removing an unreachable member is allowed, because it does not reduce the number of healthy voters.
    if (id !== settings.membership.self.id && peerList.aliveSinceMs(id) === undefined) return undefined;
    const silent = await this.#findSilent([...rest.keys()]);
    return this.#healthyCount(voters, silent) - 1 < majority(voters.size - 1) ? 'unhealthy' : undefined;
  }

  /** The link to a voter that has lost power stays connected for up to 20 s, so a healthy voter must also answer. */
  async #findSilent(ids: readonly NodeId[]): Promise<readonly NodeId[]> {
    const { settings, peerList, transport, clock } = this.#options;
    const asked = ids.filter((id) => id !== settings.membership.self.id && peerList.aliveSinceMs(id) !== undefined);
    const timeout = new AbortController();
    const timer = clock.after(answerMs, () => timeout.abort());
    // Members of every version answer this question, and it changes nothing.
    const ask = async (id: NodeId) => await transport.ask(id, encodeValue({ kind: 'isRemoved' }), timeout.signal);
    const answers = await Promise.allSettled(asked.map(ask));
    timer.cancel();
    return asked.filter((_, index) => answers[index]?.status === 'rejected');
  }

  /**
   * Returns the error code with which to reject a learner's promotion, or undefined if it is allowed. Call this only on
   * the leader.
   * @param body the encoded MemberPromoteRequest
   */
  rejectedPromotion({ id: leader, progress }: RaftStatus, body: Uint8Array): StoreErrorCode | undefined {
    const id = BigInt.asUintN(64, toId(etcdserverpb.MemberPromoteRequest.decode(body).ID));
    const match = progress.get(id)?.match;
    if (match !== undefined && match < (progress.get(leader)?.match ?? 0) * readyShare) return 'learnerNotReady';
    const voters = this.#voters;
    // The learner being promoted counts as a started member, hence the + 1.
    const isEnough = startedCount(voters) + 1 >= majority(voters.size + 1);
    return this.#isStrict && !isEnough ? 'notEnoughStartedMembers' : undefined;
  }

  get #isStrict(): boolean {
    return this.#options.settings.strictReconfigCheck;
  }

  get #voters(): ReadonlyMap<NodeId, MemberRecord> {
    const { members } = this.#options.machine.store.membership;
    return new Map([...members].filter(([, { isLearner }]) => !isLearner));
  }

  #healthyCount(voters: ReadonlyMap<NodeId, MemberRecord>, silent: readonly NodeId[]): number {
    const { settings, peerList, clock } = this.#options;
    const sinceMs = clock.monotonicMs() - healthMs;
    const isHealthy = (id: NodeId): boolean =>
      id === settings.membership.self.id || (peerList.aliveSinceMs(id) ?? Infinity) < sinceMs;
    return [...voters.keys()].filter((id) => isHealthy(id) && !silent.includes(id)).length;
  }
}

function startedCount(members: ReadonlyMap<NodeId, MemberRecord>): number {
  return [...members.values()].filter(({ name }) => name !== '').length;
}

function majority(count: number): number {
  return Math.floor(count / 2) + 1;
}
