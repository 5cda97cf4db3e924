/**
 * A simulated operator that adds, promotes, updates, removes, replaces and lists members while faults are being
 * injected. It makes one change at a time, and compares the responses with the membership in the committed log.
 *
 * It follows the documented procedure: the machine of a removed member keeps running until the member stops by itself,
 * because the other members may need its vote until then.
 */
import { errorMessageOf } from '@flotilla/base';
import { etcdserverpb, fromUnsignedId, toId } from '@flotilla/wire';
import type { Fleet } from '../machines/fleet.ts';
import type { Machine } from '../machines/machine.ts';
import type { MemberRun } from '../machines/member-run.ts';
import { type ChangeName, type MembershipPlan, mostMembers } from '../plan/membership-plan.ts';
import type { Services } from '../machines/services.ts';
import type { Chance } from '../environment/chance.ts';
import type { Members } from '../checks/membership-model.ts';
import { type CallResult, buildCallContext } from './calls.ts';
import { type ClientContext, sleepSimulated } from './client-context.ts';
import type { DiskLosses } from './disk-losses.ts';

/** A membership change: the call that requests it, and a predicate for whether it has been committed. */
interface Change {
  readonly call: (services: Services) => Promise<unknown>;
  readonly hasHappened: () => boolean;
  /** The machine whose member is being changed. */
  readonly machine: Machine;
}

/**
 * Maximum number of attempts for one membership change. A change that the client gave up on may still be committed
 * later.
 */
const tries = 5;
/** The interval at which the client checks for machines whose members have left the cluster, in milliseconds. */
const lookMs = 100;

export class MembershipClient {
  readonly #shared: ClientContext;
  readonly #chance: Chance;
  readonly #fleet: Fleet;
  readonly #plan: MembershipPlan;
  readonly #losses: DiskLosses | undefined;

  /** @param options `losses` is omitted in runs that do not lose disks. */
  constructor(
    shared: ClientContext,
    chance: Chance,
    options: { readonly fleet: Fleet; readonly plan: MembershipPlan; readonly losses?: DiskLosses | undefined },
  ) {
    this.#shared = shared;
    this.#chance = chance;
    this.#fleet = options.fleet;
    this.#plan = options.plan;
    this.#losses = options.losses;
  }

  async run(): Promise<void> {
    await Promise.all([this.#changeAll(), this.#clearAway(this.#chance.fork())]);
  }

  async #changeAll(): Promise<void> {
    while (!this.#shared.isOver) {
      await sleepSimulated(this.#shared.scheduler, this.#plan.everyMs * this.#chance.between(0, 2));
      if (!(await this.#tendDisks())) await this.#one(this.#chance.pickWeighted(this.#plan.changes));
      if (this.#chance.happens(0.3)) await this.#list();
    }
  }

  /**
   * Replaces a member that has lost its disk, which takes priority over other changes, or sometimes causes a disk loss.
   * Returns false if it did neither.
   */
  async #tendDisks(): Promise<boolean> {
    const losses = this.#losses;
    if (!losses) return false;
    for (const machine of losses.removed) this.#fleet.retire(machine);
    const { lost } = losses;
    if (lost) await this.#replaceLost(lost);
    else if (losses.isDue) await losses.loseOne();
    else return false;
    return true;
  }

  async #replaceLost(machine: Machine): Promise<void> {
    const { marks, ledger } = this.#shared;
    const [url] = this.#members.byId.get(machine.id)?.peerUrls ?? [];
    await this.#removeMember(machine);
    if (!ledger.membership.removed.has(machine.id)) return;
    marks.hit('member with a lost disk removed');
    if (url !== undefined && this.#chance.happens(0.7)) {
      await this.#add(url, { isLearner: this.#chance.happens(0.3) });
    }
  }

  async #one(name: ChangeName): Promise<void> {
    switch (name) {
      case 'addVoter':
        return this.#add(this.#fleet.newUrl(), { isLearner: false });
      case 'addLearner':
        return this.#add(this.#fleet.newUrl(), { isLearner: true });
      case 'promote':
        return this.#promote();
      case 'update':
        return this.#update();
      case 'remove':
        return void (await this.#remove());
      case 'replace':
        return this.#replace();
    }
  }

  async #add(url: string, { isLearner }: { readonly isLearner: boolean }): Promise<void> {
    if (this.#members.byId.size >= mostMembers) return;
    // If an earlier attempt to add a machine had an unknown outcome, the client retries that machine instead of
    // creating a new one.
    const waiting = this.#shared.machines.find((machine) => !machine.isSettled && machine.isLost);
    const machine = waiting ?? this.#fleet.newcomer(url);
    const peerURLs = [...machine.settings.membership.self.peerUrls];
    const request = etcdserverpb.MemberAddRequest.create({ peerURLs, isLearner });
    await this.#make({
      machine,
      call: ({ cluster }) => {
        // The machine is allowed to start now, because it may become a member as soon as the call is sent.
        machine.isHeld = false;
        return Promise.resolve(cluster.MemberAdd(request, this.#context()));
      },
      hasHappened: () => !machine.isLost,
    });
  }

  async #promote(): Promise<void> {
    const learners = this.#known.filter((machine) => !machine.isVoter);
    if (learners.length === 0) return;
    const machine = this.#chance.pick(learners);
    const request = etcdserverpb.MemberPromoteRequest.create({ ID: fromUnsignedId(machine.id) });
    await this.#make({
      machine,
      call: ({ cluster }) => Promise.resolve(cluster.MemberPromote(request, this.#context())),
      hasHappened: () => machine.isVoter,
    });
  }

  async #update(): Promise<void> {
    const machine = this.#chance.pick(this.#known);
    const url = this.#fleet.newUrl();
    this.#fleet.place(url, machine);
    const request = etcdserverpb.MemberUpdateRequest.create({ ID: fromUnsignedId(machine.id), peerURLs: [url] });
    await this.#make({
      machine,
      call: ({ cluster }) => Promise.resolve(cluster.MemberUpdate(request, this.#context())),
      hasHappened: () => this.#members.byId.get(machine.id)?.peerUrls.join() === url,
    });
  }

  /** Removes a random member. Returns its machine if the removal was committed, and undefined otherwise. */
  async #remove(): Promise<Machine | undefined> {
    const voters = this.#known.filter(({ isVoter }) => isVoter);
    const leader = voters.find(({ leads }) => leads);
    const machine = leader && this.#chance.happens(this.#plan.leaderShare) ? leader : this.#chance.pick(this.#known);
    if (machine.isVoter && this.#members.config.voters.length < 2) return undefined;
    await this.#removeMember(machine);
    return this.#shared.ledger.membership.removed.has(machine.id) ? machine : undefined;
  }

  async #removeMember(machine: Machine): Promise<void> {
    const { id } = machine;
    const request = etcdserverpb.MemberRemoveRequest.create({ ID: fromUnsignedId(id) });
    await this.#make({
      machine,
      call: ({ cluster }) => Promise.resolve(cluster.MemberRemove(request, this.#context())),
      hasHappened: () => this.#shared.ledger.membership.removed.has(id),
    });
  }

  /** Replaces a member with a new machine that has an empty disk, a new member ID and the same peer URL. */
  async #replace(): Promise<void> {
    const machine = this.#chance.pick(this.#known);
    const [url] = this.#members.byId.get(machine.id)?.peerUrls ?? [];
    const gone = url === undefined ? undefined : await this.#remove();
    if (!gone || gone !== machine) return;
    while (!machine.hasLeft && !this.#shared.isOver) await sleepSimulated(this.#shared.scheduler, lookMs);
    if (this.#shared.isOver || url === undefined) return;
    await this.#add(url, { isLearner: this.#chance.happens(0.3) });
    if (this.#members.config.voters.length > 0) this.#shared.marks.hit('member replaced');
  }

  async #make({ machine, call, hasHappened }: Change): Promise<void> {
    const { scheduler, marks, verdict, machines } = this.#shared;
    for (let i = 0; i < tries && !hasHappened() && !this.#shared.isOver; i++) {
      const isOwn = machine.run !== undefined && this.#chance.happens(this.#plan.ownShare);
      const asked = isOwn ? machine : this.#chance.pick(machines);
      const result = await this.#call(asked, call);
      if (result.kind === 'answered') {
        if (isOwn) marks.hit('change of the members asked of whom it is about');
        if (!hasHappened()) verdict.violate(`p1 is told of a change of ${machine.name} that nobody committed`);
        return;
      }
      if (result.kind !== 'unreached') this.#losses?.changeIsUncertain();
      if (result.kind === 'failed') this.#failed(errorMessageOf(result.error));
      await sleepSimulated(scheduler, this.#chance.between(20, 200));
    }
  }

  #failed(text: string): void {
    const { marks } = this.#shared;
    if (/unhealthy|not enough started/.test(text)) marks.hit('change of the members refused by the strict check');
    if (text.includes('in sync with leader')) marks.hit('promotion refused: the learner is behind');
  }

  /**
   * Calls MemberList on a random member, and checks that the response matches a membership that was in effect during
   * the call.
   */
  async #list(): Promise<void> {
    const { scheduler, ledger, verdict, machines, marks } = this.#shared;
    const since = scheduler.stamp();
    const request = etcdserverpb.MemberListRequest.create({ linearizable: true });
    const asked = this.#chance.pick(machines);
    const result = await this.#call(asked, ({ cluster }) =>
      Promise.resolve(cluster.MemberList(request, this.#context())),
    );
    if (result.kind !== 'answered') return;
    marks.hit('members listed');
    const { members } = result.value as etcdserverpb.MemberListResponse.$Properties;
    const seen = (members ?? []).map(({ ID, peerURLs, isLearner }) => {
      return textOfMember(BigInt.asUintN(64, toId(ID)), { peerUrls: peerURLs ?? [], isLearner: isLearner === true });
    });
    const known = ledger.membership.since(since).map(textOfMembers);
    if (known.includes(seen.sort().join())) return;
    verdict.violate(`p1 is told by ${asked.name} that the members are ${seen.join()}, not ${known.join(' or ')}`);
  }

  /**
   * Takes the machines of removed members out of the simulation. About half of them are first restarted with their old
   * data, to exercise a removed member's refusal to start.
   */
  async #clearAway(chance: Chance): Promise<void> {
    const { scheduler, machines } = this.#shared;
    for (;;) {
      await sleepSimulated(scheduler, lookMs);
      for (const machine of machines.filter(({ hasLeft }) => hasLeft)) {
        // A machine without a data directory is not restarted, because it would try to join the cluster again.
        if (chance.happens(0.5) && !machine.isBlank) {
          machine.isHeld = false;
          machine.start();
          // Wait until the removed member refuses to start, which sets `isHeld` again. The wait is bounded because the
          // member may crash first.
          for (let i = 0; i < 20 && !machine.isHeld; i++) await sleepSimulated(scheduler, lookMs);
        }
        this.#fleet.retire(machine);
      }
      // If none of a removed member's known peers is running, it never learns of its removal, so this client turns it
      // off.
      for (const machine of this.#shared.isOver ? machines.filter(({ isStaying }) => isStaying) : []) {
        if (machine.member && machine.isStranded) this.#fleet.retire(machine);
      }
    }
  }

  get #members(): Members {
    return this.#shared.ledger.membership.now;
  }

  /** The machines whose members currently belong to the cluster. */
  get #known(): Machine[] {
    return this.#shared.machines.filter(({ isSettled, isLost }) => isSettled && !isLost);
  }

  #call<T>(machine: Machine, invoke: (services: Services, run: MemberRun) => Promise<T> | T): Promise<CallResult<T>> {
    return this.#shared.calls.make('p1', machine, invoke);
  }

  #context(): ReturnType<typeof buildCallContext> {
    return buildCallContext('p1', new Uint8Array(0), new AbortController().signal);
  }
}

function textOfMember(
  id: bigint,
  { peerUrls, isLearner }: { peerUrls: readonly string[]; isLearner: boolean },
): string {
  return `${id.toString(16)}@${peerUrls.join('+')}${isLearner ? ' learns' : ''}`;
}

function textOfMembers({ byId }: Members): string {
  return [...byId]
    .map(([id, member]) => textOfMember(id, member))
    .sort()
    .join();
}
