/**
 * Manages the machines of a simulator run: the initial machines, and those that are added and retired as the cluster's
 * membership changes.
 */
import { type StoreSettings, storeSettings } from '@flotilla/store-server';
import type { DriveSpeed } from '../disk/drive.ts';
import type { Chance } from '../environment/chance.ts';
import { Machine } from './machine.ts';
import { type Plan, slowButElecting } from '../plan/plan.ts';
import type { RunContext } from './run-context.ts';

const firstFreePort = 3000;

export class Fleet {
  /** The current machines. The array is updated in place, so callers can keep a reference to it. */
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

  /** Returns a peer URL that has not been used before in this run. */
  newUrl(): string {
    return `http://127.0.0.1:${firstFreePort + this.#urls++}`;
  }

  /** Makes the machine reachable at `url`, in addition to its existing URLs. */
  place(url: string, machine: Machine): void {
    this.#runContext.ports.place(url, machine.name);
  }

  /**
   * Creates a machine with an empty disk for a new member at `url`. The machine stays off until its `isHeld` flag is
   * cleared.
   */
  newcomer(url: string): Machine {
    const name = `m${++this.#count}`;
    const isSlow = this.#plan.membership?.disks === 'slow' && this.#chance.happens(0.3);
    const driveSpeed = isSlow ? slowButElecting(this.#plan) : (this.#plan.driveSpeeds.at(-1) as DriveSpeed);
    // The URL is looked up at each start, because the member's peer URL may have been updated before its data directory
    // was created.
    const flags = (id?: bigint): StoreSettings => this.#flags(name, this.#urlOf(id) ?? url);
    const machine = new Machine({ settings: flags(), driveSpeed, flags }, this.#chance.fork(), this.#runContext);
    machine.isHeld = true;
    if (this.#plan.scenario === 'newcomers lose power') this.#losePowerAsItBegins(machine);
    this.place(url, machine);
    this.machines.push(machine);
    return machine;
  }

  /**
   * Cuts the machine's power during or just after the write of the witness file, which is the first file that a member
   * writes.
   */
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

  /** Kills a machine and removes it from the fleet permanently. */
  retire(machine: Machine): void {
    machine.kill();
    machine.isHeld = true;
    this.machines.splice(this.machines.indexOf(machine), 1);
  }

  /**
   * Returns the settings for a joining member, with the flags that `etcdctl member add` would print for the current
   * membership.
   */
  #flags(name: string, url: string): StoreSettings {
    const [template] = this.#plan.settings as [StoreSettings];
    const urls = [...this.#runContext.ledger.membership.now.byId.values()].map(({ peerUrls }) => peerUrls[0] as string);
    const others = urls.filter((other) => other !== url).map((other, i) => `other${i + 1}=${other}`);
    const own = storeSettings({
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
