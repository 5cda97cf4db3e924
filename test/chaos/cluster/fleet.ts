/**
 * A cluster of three servers and two workers on test hosts. The test plays the roles of systemd and of the
 * administrator.
 */
import { cpSync, existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { ApiClient } from '@flotilla/api-client';
import { assert } from '@flotilla/base';
import { stateDirectory } from '../../e2e/machines/machines.ts';
import type { Daemon } from '../../support/hosts/commands.ts';
import type { Host } from '../../support/hosts/host.ts';
import type { Hosts } from '../../support/hosts/hosts.ts';

export const runtimes = ['sandbox', 'containerd'] as const;
export type Runtime = (typeof runtimes)[number];

export const serverNames = ['a', 'b', 'c'] as const;
export const machineNames = [...serverNames, 'v', 'w'] as const;
export type MachineName = (typeof machineNames)[number];
/** The worker that is behind a NAT router. */
export const behindNat: MachineName = 'v';

const readyLine = /^This machine is /m;

/**
 * One machine of the chaos cluster. Its supervisor process is the last `flotilla init`, `join`, `restore`, `recover` or
 * `resume` command that was started on the host.
 */
export class ChaosMachine {
  readonly name: MachineName;
  readonly host: Host;
  readonly #hosts: Hosts;
  readonly #runtime: Runtime;
  readonly #commands: { readonly title: string; readonly daemon: Daemon }[] = [];
  #supervisor: Daemon | undefined;
  #isOn = true;

  constructor(hosts: Hosts, host: Host, { name, runtime }: { readonly name: MachineName; readonly runtime: Runtime }) {
    this.name = name;
    this.host = host;
    this.#hosts = hosts;
    this.#runtime = runtime;
  }

  get role(): 'server' | 'worker' {
    return serverNames.some((name) => name === this.name) ? 'server' : 'worker';
  }

  get isOn(): boolean {
    return this.#isOn;
  }

  get hasRecord(): boolean {
    return existsSync(this.host.path(`${stateDirectory}/machine.json`));
  }

  /** True if the machine's `machine.json` records that its setup is complete. */
  get hasJoined(): boolean {
    const record = this.hasRecord ? readFileSync(this.host.path(`${stateDirectory}/machine.json`), 'utf8') : '{}';
    return (JSON.parse(record) as { isComplete?: boolean }).isComplete === true;
  }

  /** Starts `flotilla`, and keeps its output for {@link saveLogs}. */
  start(...args: readonly string[]): Daemon {
    const daemon = this.host.start(['flotilla', ...args]);
    this.#commands.push({ title: `${new Date().toISOString()} flotilla ${args.join(' ')}`, daemon });
    return daemon;
  }

  /** Runs `flotilla` to completion, and returns its stdout. Rejects if it fails, unless its output matches `tolerated`. */
  async run(args: readonly string[], tolerated?: RegExp): Promise<string> {
    const daemon = this.start(...args);
    const code = await daemon.exited;
    if (code === 0 || tolerated?.test(daemon.output()) === true) return daemon.stdout().trim();
    throw new Error(`flotilla ${args.join(' ')} on ${this.name} exited with ${code}:\n${daemon.output()}`);
  }

  /** Starts a command that stays in the foreground as the supervisor. */
  startSetUp(command: 'init' | 'join' | 'restore' | 'recover', ...args: readonly string[]): Daemon {
    const runtime = command === 'recover' ? [] : [`--runtime=${this.#runtime}`];
    return (this.#supervisor = this.start(command, ...args, ...runtime, '--foreground'));
  }

  async setUp(...args: Parameters<ChaosMachine['startSetUp']>): Promise<void> {
    await this.startSetUp(...args).printed(args[0] === 'recover' ? /Its old data is in/ : readyLine);
  }

  /** Starts the supervisor if it is not running, as `Restart=always` in the systemd unit would. */
  resume(): void {
    if (this.#supervisor?.hasExited() !== false && this.hasRecord) this.#supervisor = this.start('resume');
  }

  async stopSupervisor(signal?: NodeJS.Signals): Promise<void> {
    await this.#supervisor?.stop(signal);
  }

  async powerOff(): Promise<void> {
    await this.host.powerOff();
    this.#isOn = false;
    await this.#supervisor?.exited;
  }

  /** Powers the host on and starts its container runtime, but does not start Flotilla. */
  async powerOn(): Promise<void> {
    await this.host.powerOn();
    this.#isOn = true;
    await this.startRuntime();
  }

  async startRuntime(): Promise<void> {
    if (this.#runtime === 'containerd') await this.#hosts.startContainerd(this.host);
  }

  /** Saves the output of all commands and the machine's logs in `directory`. Powers the host on first if it is off. */
  async saveLogs(directory: string): Promise<void> {
    mkdirSync(directory, { recursive: true });
    const transcript = this.#commands.map(({ title, daemon }) => `${title}\n${daemon.output()}\n`);
    writeFileSync(join(directory, 'commands.log'), transcript.join(''));
    if (!this.#isOn) await this.powerOn();
    const logs = this.host.path(`${stateDirectory}/logs`);
    if (existsSync(logs)) cpSync(logs, directory, { recursive: true });
  }
}

export interface Fleet {
  readonly hosts: Hosts;
  readonly machines: readonly ChaosMachine[];
  readonly servers: readonly ChaosMachine[];
  /**
   * Returns an administrator's client for the API server on the given machine. The client stays valid after a restore.
   */
  apiOf(server: ChaosMachine): ApiClient;
  machine(name: MachineName): ChaosMachine;
  /** Returns the first server other than the given machine. */
  serverBesides(machine: ChaosMachine): ChaosMachine;
}

export function tokenFor({ role }: ChaosMachine, server: ChaosMachine): Promise<string> {
  return server.run(['token', 'create', `--role=${role}`]);
}

export async function joinAll(machines: readonly ChaosMachine[], server: ChaosMachine): Promise<void> {
  await Promise.all(machines.map(async (machine) => machine.setUp('join', await tokenFor(machine, server))));
}

export async function startFleet(hosts: Hosts, runtime: Runtime): Promise<Fleet> {
  const machines = await Promise.all(
    machineNames.map(async (name) => {
      const machine = new ChaosMachine(
        hosts,
        await hosts.add(name, { movableClock: true, isBehindNat: name === behindNat }),
        { name, runtime },
      );
      await machine.startRuntime();
      return machine;
    }),
  );
  const find = (test: (machine: ChaosMachine) => boolean): ChaosMachine => {
    const found = machines.find(test);
    assert(found !== undefined, 'the fleet has such a machine');
    return found;
  };
  const first = find(() => true);
  await first.setUp('init');
  await joinAll(machines.slice(1), first);
  const servers = machines.filter(({ role }) => role === 'server');
  const apis = await Promise.all(servers.map(({ host }) => hosts.apiClient(host, `${stateDirectory}/kubeconfig`)));
  return {
    hosts,
    machines,
    servers,
    apiOf(server) {
      const api = apis[servers.indexOf(server)];
      assert(api !== undefined, `${server.name} is a server`);
      return api;
    },
    machine: (name) => find((one) => one.name === name),
    serverBesides: (machine) => find((one) => one !== machine && one.role === 'server'),
  };
}
