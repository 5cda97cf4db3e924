/**
 * Exchanges introductions with the peers, and carries out what `admission-rules.ts` decides. A member that is not
 * admitted keeps asking all peers. An admitted member calls only a peer for which it has news, so a settled cluster
 * exchanges nothing. An introduction shows only what is durable.
 */
import { type Clock, type Logger, type Randomness, type TaskGroup, errorMessageOf } from '@flotilla/base';
import type { NodeId, Raft } from '@flotilla/raft';
import type { DiskSpacePolicy } from '@flotilla/mvcc';
import type { StoreSettings } from '../config/options.ts';
import type { PeerList } from '../driver/peer-list.ts';
import type { StateMachine } from '../driver/state-machine.ts';
import { idText } from '../log/startup-errors.ts';
import { decodeValue, encodeValue } from '../transport/frame.ts';
import type { Caller, Peer, PeerTransport } from '../transport/transport.ts';
import type { AdmissionStep, Survey } from './admission-rules.ts';
import type { IdentityFile } from './identity-file.ts';
import { type Identity, type Introduction, isIntroduction, toListedMember } from './identity.ts';
import { choiceRemedy, dataLostError } from './remedies.ts';

const askEveryMs = 200;
const firstReportMs = 2000;
const reportEveryMs = 30_000;

/** The rules of `admission-rules.ts` and the texts of `remedies.ts`, to which a migration of the data may add its own. */
export interface AdmissionPolicy {
  plan(own: Introduction, survey: Survey, randomness: Randomness): AdmissionStep | { kind: 'failed'; error: Error };
  /** True if the member must learn the voters from its own log before it can be admitted. */
  takesVotersFromLog(identity: Identity): boolean;
  describeData(member: Introduction): string;
  describeWait(identity: Identity): { readonly message: string; readonly remedy: string };
}

export interface AdmissionOptions {
  readonly policy: AdmissionPolicy;
  readonly clock: Clock;
  readonly randomness: Randomness;
  readonly logger: Logger;
  readonly settings: StoreSettings;
  readonly file: IdentityFile;
  readonly diskSpace: DiskSpacePolicy;
  readonly machine: StateMachine;
  readonly raft: Pick<Raft, 'config' | 'commit'>;
  readonly peerList: PeerList;
  readonly transport: PeerTransport;
  readonly tasks: TaskGroup;
  readonly onRemoved: () => void;
  readonly onFailure: (error: unknown) => void;
}

/** The state of the exchange with one peer. */
interface Contact {
  /** The peer's latest introduction, or the reason why it did not answer. */
  heard?: Introduction | string;
  /** The identity that was last sent to the peer. */
  told?: Identity;
  isAsking?: boolean;
  isLinked?: boolean;
}

export class Admission {
  readonly #options: AdmissionOptions;
  readonly #contacts = new Map<NodeId, Contact>();
  /** The refusals since the last report. Their text stays the same meanwhile, so that neither side floods its log. */
  readonly #refusals = new Map<string, string>();
  #isWriting = false;
  #askAtMs = 0;
  #reportAtMs: number;

  constructor(options: AdmissionOptions) {
    this.#options = options;
    this.#reportAtMs = options.clock.monotonicMs() + firstReportMs;
  }

  get isAdmitted(): boolean {
    return this.#options.file.identity.history !== undefined;
  }

  get #takesVotersFromLog(): boolean {
    return this.#options.policy.takesVotersFromLog(this.#options.file.identity);
  }

  /**
   * True once this member may open its link to a peer. It waits for a founder that is about to be admitted, because the
   * backoff after a refused connection would delay the first election.
   */
  mayLink(id: NodeId): boolean {
    const { history } = this.#options.file.identity;
    if (!history) return false;
    const contact = this.#contact(id);
    const peer = typeof contact.heard === 'object' ? contact.heard.identity : undefined;
    return (contact.isLinked ||= !peer || peer.history !== undefined || !history.founders.includes(peer.incarnation));
  }

  /** Repeats the introductions that are still needed. Call this at the start and on every tick. */
  consider(): void {
    const nowMs = this.#options.clock.monotonicMs();
    if (nowMs < this.#askAtMs) return;
    this.#askAtMs = nowMs + askEveryMs;
    for (const peer of this.#options.peerList.peers)
      if (!this.mayLink(peer.id) || this.#lacksRecords(peer)) this.#ask(peer);
    // It may have no peer whose answer would prompt the next step.
    if (this.#takesVotersFromLog) this.#step();
    if (nowMs < this.#reportAtMs) return;
    this.#reportAtMs = nowMs + reportEveryMs;
    this.#refusals.clear();
    if (!this.isAdmitted) this.#reportWaiting();
  }

  /** Takes a peer's introduction, and returns this member's. @throws Error if the introduction is malformed. */
  answer(bytes: Uint8Array): Uint8Array {
    const { peerList, file, settings } = this.#options;
    const heard = decodeIntroduction(bytes);
    const from = BigInt(`0x${heard.id}`);
    const isFellow = heard.clusterId === idText(settings.membership.clusterId);
    // This member may have missed the addition of a voter, which cannot be admitted without it.
    const listed = isFellow && this.#takesVotersFromLog ? heard.started.find(({ id }) => id === heard.id) : undefined;
    if (listed && from !== settings.membership.self.id) peerList.standing({ ...listed, id: from });
    if (isFellow && peerList.peers.some(({ id }) => id === from)) {
      Object.assign(this.#contact(from), { heard, told: file.identity });
      this.#step();
    }
    return encodeValue(this.#introduce(from));
  }

  /** Returns the reason why this member exchanges nothing but introductions with a peer, if there is one. */
  refusal({ clusterId, history, revision, ...peer }: Caller): string | undefined {
    const { settings, file, peerList, logger } = this.#options;
    if (history === file.identity.history?.id) {
      this.#linkBack(peer.id);
      return undefined;
    }
    const own = this.#options.policy.describeData(this.#introduce());
    if (!this.isAdmitted) {
      // The caller may be a voter that the flags do not list, and that this member has to ask.
      if (clusterId === settings.membership.clusterId && peer.id !== settings.membership.self.id)
        peerList.standing(peer);
      return `${own}, and is not admitted to the cluster yet`;
    }
    const key = peerList.isStranger(peer.id) ? 'stranger' : idText(peer.id);
    const other = `member ${idText(peer.id)} at ${peer.peerUrls.join()} has history ${history}`;
    const known = this.#refusals.get(key);
    if (known?.includes(other) === true) return known;
    const reason = `different histories: ${own}, but ${other} up to revision ${revision}. ${choiceRemedy}`;
    if (known === undefined) logger.error('refusing a peer that has a different history', { reason });
    this.#refusals.set(key, reason);
    return reason;
  }

  #contact(id: NodeId): Contact {
    const contact = this.#contacts.get(id) ?? {};
    this.#contacts.set(id, contact);
    return contact;
  }

  #linkBack(id: NodeId): void {
    const contact = this.#contacts.get(id);
    if (!contact || contact.isLinked === true) return;
    contact.isLinked = true;
    this.#options.peerList.refresh();
  }

  #lacksRecords({ id }: Peer): boolean {
    const { file, transport } = this.#options;
    const { heard } = this.#contact(id);
    const theirs = typeof heard === 'object' ? heard.identity.recorded : [];
    return transport.connected(id) && file.identity.recorded.some((incarnation) => !theirs.includes(incarnation));
  }

  #introduce(to?: NodeId): Introduction {
    const { settings, file, machine, raft, peerList } = this.#options;
    const { identity } = file;
    const { appliedIndex, revision, membership } = machine.store;
    // A restore is an explicit request for a new cluster, whatever the flags of the next start say.
    const mustJoin = settings.initialClusterState === 'existing' && identity.origin === '';
    return {
      id: idText(settings.membership.self.id),
      clusterId: idText(settings.membership.clusterId),
      identity: mustJoin ? { ...identity, mayFound: false } : identity,
      appliedIndex,
      revision,
      started: membership.config ? peerList.members.filter(({ name }) => name !== '').map(toListedMember) : [],
      voters: raft.config.voters.map(idText),
      votersOutgoing: raft.config.votersOutgoing.map(idText),
      ...(to !== undefined && peerList.mayDismiss(to) && { dismisses: idText(to) }),
    };
  }

  #ask(peer: Peer): void {
    const { file, transport, tasks, onFailure } = this.#options;
    const contact = this.#contact(peer.id);
    if (contact.isAsking === true || tasks.signal.aborted) return;
    const before = contact.heard;
    contact.isAsking = true;
    contact.told = file.identity;
    transport
      .introduce(peer, encodeValue(this.#introduce(peer.id)), tasks.signal)
      .then(decodeIntroduction)
      .catch(errorMessageOf)
      .then((heard) => {
        contact.isAsking = false;
        // An introduction that the peer has sent meanwhile may be newer than its answer.
        if (contact.heard === before || isNewer(heard, contact.heard)) contact.heard = heard;
        this.#step();
      })
      .catch(onFailure);
  }

  #step(): void {
    const { policy, settings, file, machine, raft, peerList, randomness, tasks, onRemoved, onFailure } = this.#options;
    peerList.refresh();
    if (this.#isWriting || tasks.signal.aborted) return;
    // The voters are known only once the committed entries of the member's own log are applied.
    if (this.#takesVotersFromLog && machine.store.appliedIndex < raft.commit) return;
    const own = this.#introduce();
    const answers = peerList.peers.map(({ id }) => this.#contact(id).heard);
    // One member can answer at two URLs, and must not count twice.
    const byId = new Map(answers.filter((heard) => typeof heard === 'object').map((heard) => [heard.id, heard]));
    const peers = [...byId.values()].filter(({ id, identity }) => id !== own.id || identity.history);
    const step = policy.plan(own, { peers, isComplete: !answers.includes(undefined) }, randomness);
    if (step.kind === 'removed') return onRemoved();
    if (step.kind === 'failed') return onFailure(step.error);
    if (step.kind === 'lost') {
      const evidence = `${policy.describeData(step.peer)}, and knows this member with another data directory`;
      return onFailure(dataLostError(settings, { id: step.id, evidence }));
    }
    if (step.kind === 'write') {
      this.#isWriting = true;
      tasks.run('write the identity', () => this.#write(step.identity).catch(onFailure));
    }
    for (const peer of peerList.peers) {
      const { heard, told } = this.#contact(peer.id);
      if (typeof heard === 'object' && !heard.identity.history && told !== file.identity) this.#ask(peer);
    }
  }

  async #write(next: Identity): Promise<void> {
    const { file, diskSpace, logger } = this.#options;
    const wasAdmitted = this.isAdmitted;
    const write = (): Promise<void> => file.write(next);
    await write().catch((error: unknown) => diskSpace.repeat(error, write));
    this.#isWriting = false;
    if (next.history && !wasAdmitted) {
      logger.info('admitted to the cluster', { history: next.history.id, incarnation: next.incarnation });
    }
    this.#step();
  }

  #reportWaiting(): void {
    const { policy, file, peerList, logger } = this.#options;
    const peers = peerList.peers.map(({ id, peerUrls }) => {
      const { heard = 'no response yet' } = this.#contact(id);
      const url = peerUrls.join();
      return typeof heard === 'string'
        ? `${url} does not answer (${heard})`
        : `at ${url}, ${policy.describeData(heard)}`;
    });
    const reason = [`here, ${policy.describeData(this.#introduce())}`, ...peers].join('; ');
    const { message, remedy } = policy.describeWait(file.identity);
    logger.warn(message, { reason, remedy });
  }
}

function decodeIntroduction(bytes: Uint8Array): Introduction {
  const value: unknown = decodeValue(bytes);
  if (!isIntroduction(value)) throw new Error('malformed introduction');
  return value;
}

/** Compares two results from one peer. Every write of an identity increases one of the numbers that are added here. */
function isNewer(a: Contact['heard'], b: Contact['heard']): boolean {
  const progress = (heard: Contact['heard']): number => {
    if (typeof heard !== 'object') return -Infinity;
    const { ballot, proposal, history, mayFound, recorded } = heard.identity;
    return ballot + (proposal?.ballot ?? -1) + Number(history !== undefined) + Number(!mayFound) + recorded.length;
  };
  return progress(a) > progress(b);
}
