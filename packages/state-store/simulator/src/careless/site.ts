/** The hosts of a careless run, and the commands that its operator and its clients have. */
import { type Member, clusterHandlers } from '@flotilla/store-server';
import { etcdserverpb, fromUnsignedId } from '@flotilla/wire';
import { buildCallContext } from '../clients/calls.ts';
import type { Process } from '../environment/process.ts';
import { keyOfWrite } from './directory.ts';
import { type Backup, Host, type Simulation, readKeys } from './host.ts';

const callTimeoutMs = 3000;
const context = buildCallContext('operator', new Uint8Array(0), new AbortController().signal);

export class Site {
  readonly simulation: Simulation;
  readonly hosts: readonly Host[];
  /** Hosts that run a copy of a member with that member's flags. No URL leads to them. */
  readonly twins: Host[] = [];
  readonly backups: Backup[] = [];
  /** The `--initial-…` flags of a new cluster on all hosts. */
  readonly foundingFlags: Host['flags'];
  /** The calls that a member has not answered, including those that the caller has given up on. */
  readonly #openCalls = new Set<{ readonly process: Process }>();
  #writes = 0;

  constructor(simulation: Simulation) {
    const { chance, ports } = simulation;
    this.simulation = simulation;
    const places = Array.from({ length: chance.pick([2, 3, 3, 3, 3, 4, 5, 5]) }, (_, i) => ({
      name: `m${i + 1}`,
      url: `http://127.0.0.1:${2380 + i}`,
    }));
    this.foundingFlags = { 'initial-cluster': listMembers(places), 'initial-cluster-state': 'new' };
    const shared = {
      ...this.foundingFlags,
      'data-dir': '/data',
      'election-timeout': chance.pick([500, 1000]),
      'snapshot-count': chance.pick([10, 1000]),
      'snapshot-catchup-entries': chance.within(1, 20),
      'pre-vote': chance.happens(0.8),
      'strict-reconfig-check': chance.happens(0.4),
    };
    this.hosts = places.map(({ name, url }) => {
      ports.place(url, name);
      return new Host(simulation, { name, url, flags: { ...shared, name, 'initial-advertise-peer-urls': [url] } });
    });
  }

  get leaders(): readonly Host[] {
    return this.hosts.filter(({ isReady, member }) => isReady && member?.leadership.leads === true);
  }

  get hasOpenCalls(): boolean {
    return [...this.#openCalls].some(({ process }) => process.isAlive);
  }

  /** True if, in some history, a majority of the voters that its most advanced member knows is running. */
  get hasQuorum(): boolean {
    const running = this.hosts.flatMap(({ name, member }) => {
      const end = this.simulation.ports.end(name);
      return end && member?.isAdmitted === true ? { member, id: end.id, history: end.receiver.greeting().history } : [];
    });
    running.sort((a, b) => b.member.machine.store.appliedIndex - a.member.machine.store.appliedIndex);
    return running.some(({ history }) => {
      const fellows = running.filter((one) => one.history === history);
      const voters = fellows[0]?.member.raft.status().config.voters ?? [];
      return 2 * fellows.filter(({ id }) => voters.includes(id)).length > voters.length;
    });
  }

  wait(ms: number): Promise<void> {
    return new Promise((resolve) => void this.simulation.scheduler.after(ms, resolve));
  }

  /** Returns false if the condition has not become true in time. */
  async until(withinMs: number, condition: () => boolean | Promise<boolean>): Promise<boolean> {
    const { scheduler } = this.simulation;
    const endMs = scheduler.nowMs + withinMs;
    for (; scheduler.nowMs < endMs; await this.wait(200)) if (await condition()) return true;
    return false;
  }

  /** Writes a new key, and returns it if the write was acknowledged. */
  write(host: Host): Promise<string | undefined> {
    const key = keyOfWrite(++this.#writes);
    return this.#call(host, async ({ proposals }) => {
      const { ok } = await proposals.submit('put', etcdserverpb.PutRequest.encode({ key: Buffer.from(key) }).finish());
      if (ok) this.simulation.invariant.acknowledge(key);
      return ok ? key : undefined;
    });
  }

  async saveBackup(host: Host): Promise<void> {
    await this.#call(host, async (member) => {
      const { state, store } = member.machine;
      const keys = readKeys(member);
      await state.reachedEntry(store.appliedIndex);
      const exported = state.exportSnapshot();
      const chunks: Uint8Array[] = [];
      for await (const chunk of exported.chunks) chunks.push(new Uint8Array(chunk));
      await exported.close();
      this.backups.push({ chunks, keys });
    });
  }

  /** Removes the member at a host's URL. Returns true if the cluster no longer has one. */
  async remove(host: Host, { via }: { readonly via: Host }): Promise<boolean> {
    const isDone = await this.#call(via, async (member) => {
      const id = findMember(member, host);
      const request = new etcdserverpb.MemberRemoveRequest({ ID: fromUnsignedId(id ?? 0n) });
      if (id !== undefined) await this.#cluster(member).MemberRemove?.(request, context);
      this.simulation.trace.note(via.name, `has removed ${host.name}`);
      return true;
    });
    return isDone === true;
  }

  /** Adds a member at a host's URL, and returns the flags that `etcdctl member add` prints. */
  add(host: Host, { via }: { readonly via: Host }): Promise<Host['flags'] | undefined> {
    return this.#call(via, async (member) => {
      const request = new etcdserverpb.MemberAddRequest({ peerURLs: [host.url] });
      if (findMember(member, host) === undefined) await this.#cluster(member).MemberAdd?.(request, context);
      const listed = this.hosts.filter((one) => findMember(member, one) !== undefined);
      return { 'initial-cluster': listMembers(listed), 'initial-cluster-state': 'existing' };
    });
  }

  #cluster(member: Member): ReturnType<typeof clusterHandlers> {
    return clusterHandlers(member, { clock: { wallMs: () => this.simulation.scheduler.nowMs } });
  }

  /** Returns undefined if the member does not serve, or the call fails or times out. */
  #call<T>({ member, process, isReady }: Host, act: (member: Member) => Promise<T>): Promise<T | undefined> {
    return new Promise((resolve) => {
      const giveUp = (): void => resolve(undefined);
      if (!member || !process || !isReady) return giveUp();
      this.simulation.scheduler.after(callTimeoutMs, giveUp);
      const call = { process };
      this.#openCalls.add(call);
      process.take(
        () =>
          void act(member)
            .then(resolve, giveUp)
            .finally(() => this.#openCalls.delete(call)),
      );
    });
  }
}

function listMembers(hosts: readonly Pick<Host, 'name' | 'url'>[]): string {
  return hosts.map(({ name, url }) => `${name}=${url}`).join();
}

export function findMember({ machine }: Member, { url }: Host): bigint | undefined {
  return [...machine.store.membership.members].find(([, { peerUrls }]) => peerUrls.includes(url))?.[0];
}
