/**
 * A network in which each member has its own network namespace, connected by a veth pair (its "cable") to a bridge. The
 * clients are on the same bridge, and the members use TLS between each other.
 *
 * Use it only in a process that has its own network namespace (see `namespaces.ts`), so that the host's network is not
 * changed. The namespaces are anonymous, so the kernel removes them, their veth pairs and the bridge when their last
 * process exits, for whatever reason. A holder process keeps each namespace alive while its member is down, and exits
 * with this process.
 */
import { type ChildProcess, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { flotillaCommand } from '../../support/cluster.ts';
import { type CableFaults, type Link, Links, type Network, type Place } from './network.ts';

const bridge = 'flotilla0';
const addressOf = (number: number): string => `10.77.0.${number}`;
/** The last octet of the bridge's IP address, which the clients use. */
const ownNumber = 1;
const firstNumber = 10;
const [clientPort, peerPort] = [2379, 2380];
/** A MAC address that no interface has. Packets that are sent to it are lost. */
const nowhere = '02:00:00:00:00:01';
/**
 * On a kernel without netem, packet loss is simulated by dropping all packets for `outageMs` once in every
 * `outagePeriodMs`.
 */
const [outageMs, outagePeriodMs] = [60, 250];

interface Cable {
  readonly address: string;
  readonly holder: ChildProcess;
  /** The command prefix that runs a program in the member's network namespace. */
  readonly launcher: readonly string[];
  /**
   * The addresses that this member currently cannot send to. This field and `delayMs` describe the faults that are
   * currently injected on the member's network interface.
   */
  readonly held: Set<string>;
  delayMs: number;
}

export class NamespaceNetwork implements Network {
  readonly cables: CableFaults;
  /**
   * True if the kernel has netem. Without it, latency is simulated with a bandwidth limit, and packet loss with short,
   * complete outages.
   */
  readonly hasNetem: boolean;
  readonly #links = new Links();
  readonly #cables = new Map<string, Cable>();
  readonly #certificates = mkdtempSync(join(tmpdir(), 'flotilla-chaos-certs-'));

  /** Creates the bridge, and detects whether the kernel has netem. */
  constructor() {
    command('ip', 'link', 'set', 'lo', 'up');
    command('ip', 'link', 'add', bridge, 'type', 'bridge');
    command('ip', 'address', 'add', `${addressOf(ownNumber)}/24`, 'dev', bridge);
    command('ip', 'link', 'set', bridge, 'up');
    this.hasNetem = spawnSync('tc', ['qdisc', 'add', 'dev', bridge, 'root', 'netem', 'delay', '1ms']).status === 0;
    if (this.hasNetem) command('tc', 'qdisc', 'del', 'dev', bridge, 'root');
    this.cables = {
      unplug(name) {
        command('ip', 'link', 'set', name, 'down');
        return () => command('ip', 'link', 'set', name, 'up');
      },
      loseSome: (name) => (this.hasNetem ? this.#loseByNetem(name) : loseBySilence(name)),
    };
  }

  async settle(name: string): Promise<Place> {
    const address = addressOf(firstNumber + this.#cables.size);
    command(process.execPath, flotillaCommand, 'certs', `${name}=${address}`, `--dir=${this.#certificates}`);
    const holder = spawn('unshare', ['--net', 'sh', '-c', 'echo there; exec cat'], {
      stdio: ['pipe', 'pipe', 'inherit'],
    });
    await once(holder.stdout, 'data');
    const launcher = ['nsenter', `--net=/proc/${holder.pid ?? 0}/ns/net`];
    this.#cables.set(name, { address, holder, launcher, held: new Set(), delayMs: 0 });
    command('ip', 'link', 'add', name, 'type', 'veth', 'peer', 'name', 'eth0', 'netns', String(holder.pid));
    command('ip', 'link', 'set', name, 'master', bridge, 'up');
    command(...launcher, 'ip', 'link', 'set', 'lo', 'up');
    command(...launcher, 'ip', 'address', 'add', `${address}/24`, 'dev', 'eth0');
    command(...launcher, 'ip', 'link', 'set', 'eth0', 'up');
    const [clientUrl, peerUrl] = [`https://${address}:${clientPort}`, `https://${address}:${peerPort}`];
    const file = (suffix: string): string => join(this.#certificates, suffix);
    return {
      options: {
        'listen-client-urls': [clientUrl],
        'advertise-client-urls': [clientUrl],
        'listen-peer-urls': [peerUrl],
        'initial-advertise-peer-urls': [peerUrl],
        'cert-file': file(`${name}-server.crt`),
        'key-file': file(`${name}-server.key`),
        'peer-cert-file': file(`${name}-peer.crt`),
        'peer-key-file': file(`${name}-peer.key`),
        'peer-trusted-ca-file': file('ca.crt'),
        'peer-client-cert-auth': true,
      },
      endpoint: { target: `${address}:${clientPort}`, tls: { ca: readFileSync(file('ca.crt')) } },
      launcher,
      open: () => Promise.resolve(),
      shut: () => Promise.resolve(),
    };
  }

  link(from: string, to: string): Link {
    return this.#links.of(from, to);
  }

  update(): void {
    for (const [name, cable] of this.#cables) {
      const others = [...this.#cables].filter(([other]) => other !== name);
      for (const [other, { address }] of others) this.#reach(cable, address, !this.link(name, other).held);
      const delayMs = Math.max(0, ...others.map(([other]) => this.link(name, other).delayMs));
      if (delayMs !== cable.delayMs) this.#slow(cable, delayMs);
    }
  }

  /**
   * Does nothing in this network: TCP retransmits the packets that were in flight, as after any short outage, so no
   * message is lost.
   */
  breakConnections(): void {}

  async close(): Promise<void> {
    for (const { holder } of this.#cables.values()) {
      holder.stdin?.end();
      if (holder.exitCode === null) await once(holder, 'exit');
    }
    this.#cables.clear();
    rmSync(this.#certificates, { recursive: true, force: true });
    if (spawnSync('ip', ['link', 'show', bridge]).status === 0) command('ip', 'link', 'del', bridge);
  }

  /** Blocks or unblocks the packets from a member to one address. Packets in the opposite direction still arrive. */
  #reach({ held, launcher }: Cable, address: string, reaches: boolean): void {
    if (held.has(address) !== reaches) return;
    const neighbour = ['dev', 'eth0', 'nud', 'permanent'];
    if (reaches) {
      held.delete(address);
      command(...launcher, 'ip', 'neighbour', 'del', address, 'dev', 'eth0');
    } else {
      held.add(address);
      command(...launcher, 'ip', 'neighbour', 'replace', address, 'lladdr', nowhere, ...neighbour);
    }
  }

  /** Delays all packets that a member sends, including those to clients. A delay of 0 removes the fault. */
  #slow(cable: Cable, delayMs: number): void {
    const { launcher } = cable;
    if (cable.delayMs > 0) command(...launcher, 'tc', 'qdisc', 'del', 'dev', 'eth0', 'root');
    cable.delayMs = delayMs;
    if (delayMs === 0) return;
    const narrow = ['tbf', 'rate', `${Math.ceil(8000 / delayMs)}kbit`, 'burst', '4kb', 'latency', '400ms'];
    const late = ['netem', 'delay', `${delayMs}ms`, `${Math.ceil(delayMs / 3)}ms`];
    command(...launcher, 'tc', 'qdisc', 'add', 'dev', 'eth0', 'root', ...(this.hasNetem ? late : narrow));
  }

  /**
   * Drops, duplicates and reorders the packets that are sent to a member, with netem on the bridge's end of its veth
   * pair. Returns a function that ends the fault.
   */
  #loseByNetem(name: string): () => void {
    const disturbance = ['netem', 'loss', '20%', 'duplicate', '5%', 'delay', '5ms', 'reorder', '75%'];
    command('tc', 'qdisc', 'add', 'dev', name, 'root', ...disturbance);
    return () => command('tc', 'qdisc', 'del', 'dev', name, 'root');
  }
}

/**
 * Simulates packet loss in both directions by periodically detaching a member's veth from the bridge. Returns a
 * function that ends the fault.
 */
function loseBySilence(name: string): () => void {
  const silence = (is: boolean): void =>
    command('ip', 'link', 'set', name, ...(is ? ['nomaster'] : ['master', bridge]));
  let end: NodeJS.Timeout | undefined;
  const outage = setInterval(() => {
    silence(true);
    end = setTimeout(() => silence(false), outageMs);
  }, outagePeriodMs);
  return () => {
    clearInterval(outage);
    clearTimeout(end);
    silence(false);
  };
}

function command(program = '', ...args: readonly string[]): void {
  const { status, stderr, error } = spawnSync(program, args, { encoding: 'utf8' });
  if (status !== 0) throw new Error(`${program} ${args.join(' ')} failed: ${error?.message ?? stderr.trim()}`);
}
