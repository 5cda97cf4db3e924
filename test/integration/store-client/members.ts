/** Runs Flotilla's store or a real etcd as processes that a test can kill, pause and partition. */
import { type ChildProcess, execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { makeRamDirectory } from '@flotilla/base/test/support/ram-disk';
import { timeoutMs, until } from '@flotilla/base/test/support/until';
import { createEtcdClient } from '@flotilla/store-client';
import { type ConnectOptions, connect } from 'flotilla/store';
import { ProxyNetwork } from '../../chaos/network/proxy-network.ts';
import { type Teardown, flotillaCommand } from '../../support/cluster.ts';

export const storeCommands = {
  Flotilla: [process.execPath, flotillaCommand, 'store'],
  etcd: [process.env['ETCD_PATH'] ?? 'etcd'],
};

export type Members = Awaited<ReturnType<typeof startMembers>>;

export async function startMembers(t: Teardown, [program = '', ...args]: readonly string[], size: number) {
  const directory = makeRamDirectory('flotilla-store-client-');
  const network = new ProxyNetwork();
  const names = Array.from({ length: size }, (_, i) => `m${i}`);
  const children = new Map<string, ChildProcess>();
  const memberOf = (holds: (pid: number) => boolean) => [...children].find(([, { pid = 0 }]) => holds(pid))?.[0];
  const places = await Promise.all(names.map(async (name) => ({ name, ...(await network.settle(name, memberOf)) })));
  const cluster = places.map(({ name, options }) => `${name}=${options['initial-advertise-peer-urls']?.join()}`);

  const members = places.map(({ name, options, endpoint, open, shut }) => ({
    endpoint: endpoint.target,
    async start() {
      await open();
      const flags = {
        ...options,
        name,
        'data-dir': join(directory, name),
        'initial-cluster': cluster,
        'pre-vote': true,
        'bcrypt-cost': 4,
      };
      const argv = Object.entries(flags).map(([flag, value]) => `--${flag}=${String(value)}`);
      children.set(name, spawn(program, [...args, ...argv], { stdio: 'ignore' }));
    },
    async kill() {
      const child = children.get(name);
      children.delete(name);
      if (child?.kill('SIGKILL') === true) await once(child, 'exit');
      await shut();
    },
    wipe: () => rmSync(join(directory, name), { recursive: true }),
    async pause() {
      const child = children.get(name);
      child?.kill('SIGSTOP');
      await until(() => execFileSync('ps', ['-o', 'state=', '-p', String(child?.pid)]).toString(), { includes: 'T' });
    },
    resume: () => void children.get(name)?.kill('SIGCONT'),
    /** Blocks or unblocks the traffic with the other members. Clients can still connect. */
    setLinks({ held }: { readonly held: boolean }) {
      for (const other of names) network.link(name, other).held = network.link(other, name).held = held;
      network.update();
    },
  }));
  const endpoints = members.map(({ endpoint }) => endpoint);
  const admin = createEtcdClient({ endpoints, timeoutMs });
  t.teardown(async () => {
    admin.close();
    await Promise.all(members.map((member) => member.kill()));
    rmSync(directory, { recursive: true });
  });

  const findLeader = async () => {
    const statuses = await Promise.all(endpoints.map((one) => admin.maintenance.status(one, { timeoutMs: 5000 })));
    return members[statuses.findIndex(({ header }) => statuses.every(({ leader }) => leader === header.memberId))];
  };
  const leader = () => until(findLeader, { retryOn: () => true });
  for (const member of members) await member.start();
  await leader();

  const etcdctlFlags = [`--endpoints=${endpoints.join()}`, '--dial-timeout=60s', '--command-timeout=60s'];
  return {
    endpoints,
    admin,
    /** Returns the number of watch events that the first member has sent. */
    async eventsSent() {
      const metrics = await (await fetch(`http://${endpoints[0]}/metrics`)).text();
      return Number(/^etcd_debugging_mvcc_events_total (\S+)/m.exec(metrics)?.[1]);
    },
    /** Waits until all members follow one leader. */
    leader,
    async connect(scope: Teardown, options?: ConnectOptions) {
      const client = await connect({ endpoints, timeoutMs, ...options });
      scope.teardown(() => client.close());
      return client;
    },
    /** Blocks the event loop, so that no client in this process hears of the command before the next `await`. */
    etcdctl: (...words: readonly string[]) =>
      execFileSync('etcdctl', [...etcdctlFlags, ...words], { encoding: 'utf8', stdio: 'pipe' }),
    spawnEtcdctl(scope: Teardown, ...words: readonly string[]) {
      const child = spawn('etcdctl', [...etcdctlFlags, ...words], { stdio: ['ignore', 'pipe', 'ignore'] });
      scope.teardown(() => void child.kill('SIGKILL'));
      let output = '';
      child.stdout.on('data', (bytes) => (output += String(bytes)));
      return { output: () => output, interrupt: () => void child.kill('SIGINT') };
    },
  };
}

export async function collect<T>(items: AsyncIterable<T>, into: T[] = []): Promise<T[]> {
  for await (const item of items) into.push(item);
  return into;
}
