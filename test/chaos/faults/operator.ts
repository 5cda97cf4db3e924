/**
 * Changes the store's membership while faults are injected. New members join as learners and are promoted, and members
 * are removed or replaced with an empty disk. Changes run one at a time, and each request is retried until it has taken
 * effect, as a persistent administrator would do.
 */
import { once } from 'node:events';
import { setTimeout as delay } from 'node:timers/promises';
import { type etcdserverpb, toId } from '@flotilla/wire';
import { attempt, callTimeoutMs, insistently } from '../clients/attempts.ts';
import type { Callers } from '../clients/callers.ts';
import type { Stage } from '../testbed/testbed.ts';

type Listed = etcdserverpb.Member.$Properties;

const options = { timeoutMs: callTimeoutMs };
/** Pause before a request is retried or the member list is checked again, in milliseconds. */
const againMs = 50;
/** Some new members are killed while they join, at most this many milliseconds after their start. */
const infancyMs = 1200;

export interface OperatorOptions {
  readonly stage: Stage;
  readonly callers: Callers;
  /** Returns a random number in [0, 1). */
  readonly random: () => number;
  /** Aborted when the chaos round is stopped. All pending operations then reject. */
  readonly stopped: AbortSignal;
}

export class Operator {
  readonly #options: OperatorOptions;

  constructor(options: OperatorOptions) {
    this.#options = options;
  }

  /** Adds one member, first as a learner, and then promotes it to a voter. */
  async grow(): Promise<void> {
    await this.#bring(await this.#options.stage.addSeat());
  }

  /** Removes a member from the cluster, and waits until its process exits because of the removal. */
  async shrink(member = this.#someVoter()): Promise<void> {
    const { stage } = this.#options;
    stage.setStanding(member, 'leaving');
    await this.#remove(member);
    // A member that was down when it was removed learns of the removal after a restart. Restart it whenever a fault
    // kills it before it has exited by itself.
    while ((await this.#unlessStopped(stage.ended(member))) === undefined) await stage.start(member);
    stage.setStanding(member, 'gone');
  }

  async removeLeader(): Promise<void> {
    await this.shrink(await this.#leader());
  }

  /**
   * Simulates the loss of a member's disk: removes the member, and adds a new member with the same address and an empty
   * disk.
   */
  async replace(member = this.#someVoter()): Promise<void> {
    const { stage } = this.#options;
    stage.setStanding(member, 'gone');
    await stage.stop(member, 'SIGKILL');
    stage.loseDisk(member);
    await this.#remove(member);
    await this.#bring(member);
  }

  #someVoter(): number {
    const { stage, random } = this.#options;
    const { voters } = stage;
    return voters[Math.floor(random() * voters.length)] ?? 0;
  }

  async #remove(member: number): Promise<void> {
    const url = this.#options.stage.peerUrlOf(member);
    const listed = (await this.#members()).find((one) => isAt(one, url));
    if (!listed) return;
    const { ID = 0 } = listed;
    await this.#until(
      (members) => !members.some((one) => toId(one.ID ?? 0) === toId(ID)),
      () => this.#call(({ cluster }) => cluster.MemberRemove({ ID }, options)),
    );
  }

  /** Adds a member with an empty disk as a learner, kills it up to twice while it joins, and promotes it to a voter. */
  async #bring(member: number): Promise<void> {
    const { stage, random } = this.#options;
    const url = stage.peerUrlOf(member);
    await this.#until(
      (members) => members.some((one) => isAt(one, url)),
      () => this.#call(({ cluster }) => cluster.MemberAdd({ peerURLs: [url], isLearner: true }, options)),
    );
    let deaths = Math.floor(3 * random());
    for (let serves = false; !serves;) {
      stage.setInitialCluster(member, initialCluster(await this.#members(), { name: stage.nameOf(member), url }));
      stage.setStanding(member, 'joining');
      await stage.start(member);
      const killed = deaths-- > 0 ? this.#pause(infancyMs * random()).then(() => 'killed') : undefined;
      const served = this.#unlessStopped(stage.served(member));
      const outcome = await (killed ? Promise.race([served, killed]) : served);
      if (killed) await stage.stop(member, 'SIGKILL');
      else serves = outcome === undefined;
      await this.#pause(againMs);
    }
    stage.setStanding(member, 'learning');
    await this.#until(
      (members) => members.some((one) => isAt(one, url) && !one.isLearner),
      async () => {
        const { ID = 0 } = (await this.#members()).find((one) => isAt(one, url)) ?? {};
        await this.#call(({ cluster }) => cluster.MemberPromote({ ID }, options));
      },
    );
    stage.setStanding(member, 'voting');
  }

  /** Repeats a request until the member list satisfies `isDone`. */
  async #until(isDone: (members: readonly Listed[]) => boolean, ask: () => Promise<void>): Promise<void> {
    while (!isDone(await this.#members())) {
      await ask();
      await this.#pause(againMs);
    }
  }

  async #call(make: (client: ReturnType<Callers['at']>) => Promise<unknown>): Promise<void> {
    await attempt(() => make(this.#options.callers.any().client));
  }

  async #members(): Promise<readonly Listed[]> {
    const { callers, stopped } = this.#options;
    const ask = (): Promise<etcdserverpb.MemberListResponse.$Properties> =>
      callers.any().client.cluster.MemberList({ linearizable: true }, options);
    return (await insistently(ask, stopped)).members ?? [];
  }

  async #leader(): Promise<number> {
    const { stage, callers, stopped } = this.#options;
    for (;;) {
      stopped.throwIfAborted();
      for (const member of stage.voters) {
        const status = await attempt(() => callers.at(member).maintenance.Status({}, options));
        if (status && toId(status.leader) !== 0n && toId(status.leader) === toId(status.header?.member_id ?? 0))
          return member;
      }
    }
  }

  async #pause(ms: number): Promise<void> {
    await delay(ms, undefined, { signal: this.#options.stopped });
  }

  async #unlessStopped<T>(work: Promise<T>): Promise<T> {
    const { stopped } = this.#options;
    stopped.throwIfAborted();
    const done = new AbortController();
    try {
      return await Promise.race([
        work,
        once(stopped, 'abort', { signal: done.signal }).then(() => Promise.reject(stopped.reason as Error)),
      ]);
    } finally {
      done.abort();
    }
  }
}

function isAt({ peerURLs }: Listed, url: string): boolean {
  return peerURLs?.includes(url) === true;
}

/**
 * Returns the `--initial-cluster` value for a new member, as `etcdctl member add` prints it. The member list does not
 * contain the new member's name yet, so it is taken from `own`.
 */
function initialCluster(members: readonly Listed[], own: { readonly name: string; readonly url: string }): string {
  return members
    .flatMap((member, i) =>
      (member.peerURLs ?? []).map((url) => `${url === own.url ? own.name : member.name || `unstarted${i}`}=${url}`),
    )
    .join();
}
