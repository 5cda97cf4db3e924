/**
 * The operator of the members: adds, promotes, moves, removes and replaces them while everything else goes wrong, one
 * change at a time, and lists them. The answers are compared with the log's membership.
 *
 * It does what operators are told to do: a removed member's machine goes on until its member has stopped by itself,
 * because the others may need its vote until then.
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

/** A change as it is called, and how the log shows that it has happened. */
interface Change {
  readonly call: (services: Services) => Promise<unknown>;
  readonly hasHappened: () => boolean;
  /** The machine that the event is about. */
  readonly machine: Machine;
}

/** The most calls for one change. A change that was given up may still happen later. */
const tries = 5;
/** The interval of checks for machines whose members have left. */
const lookMs = 100;

export class MembershipClient {
  readonly #shared: ClientContext;
  readonly #chance: Chance;
  readonly #fleet: Fleet;
  readonly #plan: MembershipPlan;
  readonly #losses: DiskLosses | undefined;

  /** @param options `losses`: absent where no disk is lost */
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

  /** An operator replaces a lost disk before any other change. Returns false when there was nothing to do. */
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
    // A machine whose addition is uncertain is tried again.
    const waiting = this.#shared.machines.find((machine) => !machine.isSettled && machine.isLost);
    const machine = waiting ?? this.#fleet.newcomer(url);
    const peerURLs = [...machine.settings.membership.self.peerUrls];
    const request = etcdserverpb.MemberAddRequest.create({ peerURLs, isLearner });
    await this.#make({
      machine,
      call: ({ cluster }) => {
        // From now on it may be a member.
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

  /** Returns the machine whose member was removed for sure. */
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

  /** Another machine, with an empty disk, takes the place: under a new id, at the same URL. */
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

  /** Lists the members as one of them knows them, at some moment of the call. */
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

  /** Starts the machines of removed members once more on their old disks, and then retires them. */
  async #clearAway(chance: Chance): Promise<void> {
    const { scheduler, machines } = this.#shared;
    for (;;) {
      await sleepSimulated(scheduler, lookMs);
      for (const machine of machines.filter(({ hasLeft }) => hasLeft)) {
        // A machine without a data directory would try to join again, so its operator does not start it.
        if (chance.happens(0.5) && !machine.isBlank) {
          machine.isHeld = false;
          machine.start();
          // The member refuses to start and is held again, unless it crashes first.
          for (let i = 0; i < 20 && !machine.isHeld; i++) await sleepSimulated(scheduler, lookMs);
        }
        this.#fleet.retire(machine);
      }
      // A member that was removed and knows no living member never hears of its removal, so its operator turns it off.
      for (const machine of this.#shared.isOver ? machines.filter(({ isStaying }) => isStaying) : []) {
        if (machine.member && machine.isStranded) this.#fleet.retire(machine);
      }
    }
  }

  get #members(): Members {
    return this.#shared.ledger.membership.now;
  }

  /** Machines of members. */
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
