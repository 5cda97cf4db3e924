/** The machines of a run: those that it begins with, and those that come and go as the members of the cluster change. */
import { type BrainSettings, brainSettings } from '@flotilla/brain';
import type { DriveSpeed } from '../disk/drive.ts';
import type { Chance } from '../environment/chance.ts';
import { Machine } from './machine.ts';
import { type Plan, slowButElecting } from '../plan/plan.ts';
import type { RunContext } from './run-context.ts';

const firstFreePort = 3000;

export class Fleet {
  /** The present machines. The list itself stays the same object. */
  readonly machines: Machine[];
  readonly #plan: Plan;
  readonly #runContext: RunContext;
  readonly #chance: Chance;
  #count: number;
  #urls = 0;

  /** @param chance the random source for new machines */
  constructor(machines: Machine[], options: { plan: Plan; runContext: RunContext; chance: Chance }) {
    this.machines = machines;
    this.#plan = options.plan;
    this.#runContext = options.runContext;
    this.#chance = options.chance;
    this.#count = machines.length;
    for (const { name, settings } of machines) {
      for (const url of settings.membership.self.peerUrls) this.#runContext.ports.place(url, name);
    }
  }

  /** A URL that no machine has had. */
  newUrl(): string {
    return `http://127.0.0.1:${firstFreePort + this.#urls++}`;
  }

  /** The machine gets a URL beside those that it has. */
  place(url: string, machine: Machine): void {
    this.#runContext.ports.place(url, machine.name);
  }

  /** A machine with an empty disk, for a member at a URL; it stays off while it is held. */
  newcomer(url: string): Machine {
    const name = `m${++this.#count}`;
    const isSlow = this.#plan.membership?.disks === 'slow' && this.#chance.happens(0.3);
    const driveSpeed = isSlow ? slowButElecting(this.#plan) : (this.#plan.driveSpeeds.at(-1) as DriveSpeed);
    // The member may have been moved to another URL before its data directory was created.
    const flags = (id?: bigint): BrainSettings => this.#flags(name, this.#urlOf(id) ?? url);
    const machine = new Machine({ settings: flags(), driveSpeed, flags }, this.#chance.fork(), this.#runContext);
    machine.isHeld = true;
    if (this.#plan.scenario === 'newcomers lose power') this.#losePowerAsItBegins(machine);
    this.place(url, machine);
    this.machines.push(machine);
    return machine;
  }

  /** Cuts the power during the write of the witness, which is the member's first file, or just after it. */
  #losePowerAsItBegins(machine: Machine): void {
    const { scheduler, marks } = this.#runContext;
    const { syncMs, writeMs } = machine.drive.speed;
    machine.atNext('witnessWrite', () =>
      scheduler.after(this.#chance.between(0, 2 * (syncMs + writeMs)), () => {
        marks.hit('newcomer lost power as it began');
        machine.losePower();
      }),
    );
  }

  #urlOf(id: bigint | undefined): string | undefined {
    return id === undefined ? undefined : this.#runContext.ledger.membership.now.byId.get(id)?.peerUrls[0];
  }

  /** Removes a machine for good. */
  retire(machine: Machine): void {
    machine.kill();
    machine.isHeld = true;
    this.machines.splice(this.machines.indexOf(machine), 1);
  }

  /** The flags that `etcdctl member add` would print, from the present members. */
  #flags(name: string, url: string): BrainSettings {
    const [template] = this.#plan.settings as [BrainSettings];
    const urls = [...this.#runContext.ledger.membership.now.byId.values()].map(({ peerUrls }) => peerUrls[0] as string);
    const others = urls.filter((other) => other !== url).map((other, i) => `other${i + 1}=${other}`);
    const own = brainSettings({
      name,
      'data-dir': `/${name}`,
      'listen-peer-urls': [url],
      'initial-advertise-peer-urls': [url],
      'initial-cluster': [...others, `${name}=${url}`].join(),
      'initial-cluster-state': 'existing',
    });
    const { dataDir, membership, initialClusterState, listenPeerUrls } = own;
    return { ...template, name, dataDir, membership, initialClusterState, listenPeerUrls };
  }
}
