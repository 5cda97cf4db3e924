/**
 * Keeps this machine's end of the WireGuard tunnel in step with the Nodes, and publishes its state on the machine's own
 * Node. Until the Nodes are known, it maintains the setup that it saved last.
 */
import { isDeepStrictEqual } from 'node:util';
import {
  type Node,
  type TunnelReport,
  internalAddressOf,
  isServerNode,
  readTunnelReport,
  tunnelAddressIn,
} from '@flotilla/api';
import type { ApiClient } from '@flotilla/api-client';
import { type Clock, type Logger, type TaskGroup, errorMessageOf, repeat, untilSharedMoment } from '@flotilla/base';
import { pinMasqueradedConnections } from '@flotilla/linux';
import type { NodeRanges } from '../machine/kernel-network.ts';
import { createReportWriter } from './report-writer.ts';
import { createServerWatch } from './server-watch.ts';
import { isKeyReplacementPending, openTunnelKeys } from './tunnel-keys.ts';
import {
  type Member,
  type Peer,
  type Phase,
  type TunnelEnd,
  findMembers,
  nextPhase,
  planPeers,
} from './tunnel-plan.ts';
import type { TunnelSetup } from './tunnel-routes.ts';
import { applySetup, readSetup, saveSetup } from './tunnel-setup.ts';
import { hasSession, readDevice } from './wireguard.ts';

export interface TunnelSettings extends Omit<TunnelEnd, keyof NodeRanges> {
  /** The directory of the key and the saved setup. */
  readonly directory: string;
  /** Further addresses at which workers behind NAT may dial this machine, if it is a server. */
  readonly externalAddresses: readonly string[];
}

/** The services that the tunnel needs from the process in which it runs. */
export interface TunnelHost {
  readonly client: ApiClient;
  /** Asks for a call of `reconcile`. */
  readonly requestPass: () => void;
  readonly clock: Clock;
}

interface TunnelOptions extends TunnelSettings, TunnelHost, NodeRanges {
  readonly privatePorts: readonly number[];
  /** Replaces the content of the tunnel's nftables table. */
  readonly writeRules: (content: string) => Promise<void>;
  readonly logRepairs: (changes: readonly string[]) => void;
  readonly logger: Logger;
}

/** A machine that was removed stays in the routes for this long, until no Service has an endpoint at its address. */
const lingerMs = 30_000;
const watchPeriodMs = 1_000;
/** The most nodes that a report names as unreached before the switch. */
const unreachedMax = 5;

export class Tunnel {
  readonly #options: TunnelOptions;
  readonly #keys;
  readonly #servers;
  readonly #writer;
  #setup: TunnelSetup | undefined;
  #applied: TunnelSetup | undefined;
  #saved: TunnelSetup | undefined;
  #members: readonly Member[] = [];
  #peers: readonly Peer[] = [];
  /** The servers that this machine probes. */
  #watched: readonly Peer[] = [];
  /** Before the switch: the peers with which this machine has no session. */
  #unproved: readonly string[] = [];
  /** For each machine that has gone, the monotonic time until which its address is still routed into the tunnel. */
  readonly #lingering = new Map<string, number>();

  constructor(options: TunnelOptions) {
    this.#options = options;
    this.#setup = this.#saved = readSetup(options.directory);
    this.#keys = openTunnelKeys(options.directory);
    this.#servers = createServerWatch(this.#saved?.peers ?? [], options.clock);
    this.#writer = createReportWriter(options);
  }

  get phase(): Phase {
    return this.#setup?.phase ?? 'sends VXLAN';
  }

  start(group: TaskGroup): void {
    const { clock, logger } = this.#options;
    const warning = { logger, message: 'failed to check the tunnel' };
    const round = async () => {
      if (await this.#hasNews()) this.#options.requestPass();
      return { delayMs: untilSharedMoment(clock, this.#watched.length > 0 ? watchPeriodMs : 2 * watchPeriodMs) };
    };
    group.run('tunnel report', (signal) => this.#writer.run(signal));
    group.run('tunnel checks', (signal) => repeat(round, { clock, signal, periodMs: watchPeriodMs, warning }));
  }

  /**
   * Corrects the tunnel. Calls must not overlap. Before the switch, a failure is only published, because VXLAN works.
   * @param nodes undefined until they are known
   * @throws OperatingError `NETWORK_SETUP_FAILED` or `NFT_FAILED` if the tunnel is in use and can't be set up
   */
  async reconcile(nodes: readonly Node[] | undefined): Promise<void> {
    const own = nodes?.find(({ metadata }) => metadata.name === this.#options.nodeName);
    try {
      if (!nodes || !own) return this.#setup && (await this.#apply({ ...this.#setup, ...this.#describeEnd() }));
      if (await this.#keys.notePublished(readTunnelReport(own)?.publicKey)) this.#applied = undefined;
      await this.#apply(await this.#plan(nodes, own));
      this.#writer.set(own, await this.#report(nodes));
    } catch (error) {
      // After the switch the report keeps the key, so that the peers go on routing this machine into the tunnel.
      if (this.phase !== 'sends VXLAN') throw error;
      if (own) this.#writer.set(own, { stage: 'unable', problem: errorMessageOf(error) });
    }
  }

  /** Returns true if something has changed of which neither the kernel nor the API server gives notice. */
  async #hasNews(): Promise<boolean> {
    const { directory, clock } = this.#options;
    const hasLingered = [...this.#lingering.values()].some((endMs) => endMs < clock.monotonicMs());
    if ((await this.#servers.probe(this.#watched)) || hasLingered || isKeyReplacementPending(directory)) return true;
    const isProving = this.phase === 'sends VXLAN' && this.#applied !== undefined;
    return isProving && !isDeepStrictEqual(await this.#findUnproved(), this.#unproved);
  }

  async #findUnproved(): Promise<readonly string[]> {
    const nowMs = this.#options.clock.wallMs();
    const peers = this.#applied && this.#peers.length > 0 ? (await readDevice()).peers : [];
    const proved = new Set(peers.filter((peer) => hasSession(peer, nowMs)).map(({ publicKey }) => publicKey));
    return this.#peers.filter(({ publicKey }) => !proved.has(publicKey)).map(({ nodeName }) => nodeName);
  }

  #describeEnd(): Omit<TunnelSetup, 'phase' | 'peers' | 'machines'> {
    const { nodeName, nodeAddress, ownRanges, clusterRanges, serviceRange, isBehindNat, privatePorts } = this.#options;
    return { nodeName, nodeAddress, ownRanges, clusterRanges, serviceRange, isBehindNat, privatePorts };
  }

  #isProved(nodes: readonly Node[]): boolean {
    return this.#members.length === nodes.length - 1 && this.#unproved.length === 0;
  }

  async #plan(nodes: readonly Node[], own: Node): Promise<TunnelSetup> {
    const end = this.#describeEnd();
    const members = (this.#members = findMembers(nodes, end));
    const role = { ...end, isServer: isServerNode(own), unreached: readTunnelReport(own)?.unreached };
    const peers = (this.#peers = planPeers(members, role).map((peer) => this.#servers.withBestHost(peer)));
    // A device that can't be read proves nothing, and is repaired next.
    if (this.phase === 'sends VXLAN')
      this.#unproved = await this.#findUnproved().catch(() => peers.map(({ nodeName }) => nodeName));
    const phase = nextPhase({ ...end, nodes, phase: this.phase, isProved: this.#isProved(nodes) });
    const hasRelays = !role.isServer && (end.isBehindNat || members.some(({ address }) => address === undefined));
    const servers = new Set(members.flatMap(({ nodeName, isServer }) => (isServer ? nodeName : [])));
    this.#watched = hasRelays && phase !== 'sends VXLAN' ? peers.filter(({ nodeName }) => servers.has(nodeName)) : [];
    return { ...end, phase, peers, machines: this.#listMachines(nodes) };
  }

  /** Returns the members' addresses, and earlier ones that a Node still has or has just had. */
  #listMachines(nodes: readonly Node[]): readonly string[] {
    const { clock, nodeAddress } = this.#options;
    const machines = new Set(this.#members.flatMap(({ address }) => address ?? []));
    const reported = new Set(nodes.map(internalAddressOf));
    for (const address of this.#setup?.machines ?? []) {
      const endMs = this.#lingering.get(address) ?? clock.monotonicMs() + lingerMs;
      this.#lingering.delete(address);
      if (machines.has(address) || address === nodeAddress || endMs < clock.monotonicMs()) continue;
      if (!reported.has(address)) this.#lingering.set(address, endMs);
      machines.add(address);
    }
    return [...machines].sort();
  }

  async #apply(setup: TunnelSetup): Promise<void> {
    const { directory, logRepairs, logger } = this.#options;
    if (this.phase === 'sends VXLAN' && setup.phase !== 'sends VXLAN') await this.#prepareSwitch(setup);
    this.#setup = setup;
    try {
      if (!isDeepStrictEqual(setup, this.#saved)) saveSetup(directory, setup);
      this.#saved = setup;
    } catch (error) {
      // A full disk must not keep a removed node connected.
      logger.warn("failed to save the tunnel's setup for the next boot", { reason: errorMessageOf(error) });
    }
    const changes = await applySetup(setup, {
      ...this.#options,
      keys: this.#keys,
      earlier: this.#applied?.peers ?? [],
    });
    if (isDeepStrictEqual(setup, this.#applied)) logRepairs(changes);
    this.#applied = setup;
  }

  async #prepareSwitch({ ownRanges, machines }: TunnelSetup): Promise<void> {
    const { logger } = this.#options;
    logger.info('sending through the WireGuard tunnel from now on');
    await pinMasqueradedConnections([tunnelAddressIn(ownRanges) ?? '', ...machines]).catch((error: unknown) =>
      logger.warn('connections from before the upgrade may be reset', { reason: errorMessageOf(error) }),
    );
  }

  async #report(nodes: readonly Node[]): Promise<TunnelReport> {
    const { isBehindNat, nodeAddress, externalAddresses } = this.#options;
    const isSending = this.phase !== 'sends VXLAN';
    const unreached = isSending ? this.#servers.unreached() : this.#unproved.slice(0, unreachedMax);
    const beforeSwitch = this.#isProved(nodes) ? 'proved' : 'accepting';
    return {
      stage: isSending ? 'sending' : beforeSwitch,
      publicKey: await this.#keys.toPublish(),
      ...(!isBehindNat && { address: nodeAddress }),
      ...(externalAddresses.length > 0 && { externalAddresses }),
      ...(unreached.length > 0 && { unreached }),
    };
  }
}
