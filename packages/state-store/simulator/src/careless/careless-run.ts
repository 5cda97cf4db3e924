/**
 * Runs one seed with a careless operator. Clients write, a service manager restarts whatever has stopped, and mistakes
 * and faults happen side by side. Then the operator follows the printed remedies, and the second round begins.
 *
 * Several histories can exist at once here, so the ledger and the linearizability check of the other runs do not apply.
 */
import { errorMessageOf } from '@flotilla/base';
import type { StoreMetrics } from '@flotilla/store-server';
import { Verdict } from '../checks/verdict.ts';
import { Chance } from '../environment/chance.ts';
import { Marks } from '../environment/marks.ts';
import { Scheduler } from '../environment/scheduler.ts';
import { Trace } from '../environment/trace.ts';
import { Network } from '../network/network.ts';
import { PeerPorts } from '../network/peers.ts';
import type { RunReport } from '../plan/run-report.ts';
import { Invariant } from './invariant.ts';
import { type Mishap, faults, interrupt, mistakes, upgrades } from './mishaps.ts';
import { followRemedies } from './recovery.ts';
import { Site } from './site.ts';

const rounds = 2;
const superviseEveryMs = 100;

export class CarelessRun {
  readonly #seed: number;
  readonly #verdict = new Verdict();
  readonly #site: Site;
  readonly #kinds = new Set<string>();
  #isCareless = false;

  constructor(seed: number, { keepsTrace, metrics }: { readonly keepsTrace: boolean; readonly metrics: StoreMetrics }) {
    const [chance, scheduler, marks] = [Chance.about(seed, 'a careless operator'), new Scheduler(), new Marks()];
    const plan = {
      manner: chance.pick(['streams', 'parcels'] as const),
      latencyMs: chance.magnitude(0.1, 10),
      lossShare: chance.magnitude(0.001, 0.05),
      doubleShare: chance.magnitude(0.001, 0.05),
    };
    this.#seed = seed;
    this.#site = new Site({
      chance,
      scheduler,
      marks,
      metrics,
      trace: new Trace(scheduler, { keepsAll: keepsTrace }),
      ports: new PeerPorts(new Network({ scheduler, chance: chance.fork(), marks, plan })),
      invariant: new Invariant(this.#verdict, marks),
      participants: new WeakMap(),
      printed: new Set(),
    });
  }

  rejected(error: unknown): void {
    this.#verdict.violate(`unhandled error: ${error instanceof Error ? error.stack : errorMessageOf(error)}`);
  }

  async go(): Promise<RunReport> {
    const { scheduler, invariant, marks, trace } = this.#site.simulation;
    const rejected = (error: unknown): void => this.rejected(error);
    let isOver = false;
    this.#play().then(() => (isOver = true), rejected);
    const done = (): boolean => isOver || invariant.isExcused || this.#verdict.violation !== undefined;
    await scheduler.run({ limitMs: Infinity, done }).catch(rejected);
    return {
      seed: this.#seed,
      profile: 'even',
      violation: this.#verdict.violation,
      counts: invariant.acknowledged > 0 && !invariant.isExcused,
      members: this.#site.hosts.length,
      acknowledged: invariant.acknowledged,
      leaderChanges: marks.count('leader elected'),
      faultKinds: this.#kinds.size,
      virtualMs: scheduler.nowMs,
      happened: scheduler.happened,
      undecided: false,
      marks: marks.counts,
      traceHash: trace.hash,
      trace: trace.lines,
    };
  }

  async #play(): Promise<void> {
    const site = this.#site;
    const { chance, invariant, trace, printed } = site.simulation;
    for (const host of site.hosts) {
      if (chance.happens(0.2)) host.downUntilMs = chance.magnitude(50, 5000);
      else if (chance.happens(0.25)) void interrupt(site, host);
    }
    this.#supervise();
    for (let round = 0; round < rounds; round++) {
      printed.clear();
      this.#setCareless(true);
      if (round === 1 && chance.happens(0.5)) await this.#cause(upgrades);
      await Promise.all([this.#makeMistakes(), this.#injectFaults()]);
      trace.note('!', 'the operator follows the remedies');
      const problem = await followRemedies(site);
      if (problem !== undefined) invariant.violate(problem);
      invariant.recovered();
      for (const host of site.hosts) host.downUntilMs = 0;
    }
  }

  #setCareless(isCareless: boolean): void {
    this.#isCareless = isCareless;
    this.#site.simulation.ports.network.isUnreliable = isCareless;
  }

  async #makeMistakes(): Promise<void> {
    const { chance } = this.#site.simulation;
    for (let left = chance.within(1, 5); left > 0; left--) {
      await this.#site.wait(chance.happens(0.25) ? chance.magnitude(5, 300) : chance.between(300, 2000));
      await this.#cause(mistakes);
    }
    await this.#site.wait(chance.between(1000, 4000));
    this.#setCareless(false);
  }

  async #injectFaults(): Promise<void> {
    while (this.#isCareless) {
      await this.#site.wait(this.#site.simulation.chance.magnitude(100, 3000));
      if (this.#isCareless) await this.#cause(faults);
    }
  }

  async #cause(mishaps: Readonly<Record<string, Mishap>>): Promise<void> {
    const { hosts, simulation } = this.#site;
    const [[name, mishap], host] = [simulation.chance.pick(Object.entries(mishaps)), simulation.chance.pick(hosts)];
    simulation.trace.note('!', `${name} (${host.name})`);
    this.#kinds.add(name);
    await mishap(this.#site, host);
  }

  /** Acts as the service manager and as the clients. */
  #supervise(): void {
    const { hosts, twins, simulation } = this.#site;
    const all = [...hosts, ...twins];
    for (const host of all) if (!host.process && host.downUntilMs <= simulation.scheduler.nowMs) host.start();
    if (this.#isCareless) void this.#site.write(simulation.chance.pick(all));
    simulation.scheduler.after(superviseEveryMs, () => this.#supervise());
  }
}
