/**
 * Test hosts: machines made of namespaces, on a network of the test's own. Nothing of the real machine changes, and all of it ends
 * with the test, also after `kill -9`. Needs root.
 *
 *     const hosts = await openHosts(t);
 *     const [a, b] = await Promise.all([hosts.add('a'), hosts.add('b', { segment: 1 })]);
 *     await a.start(['flotilla', 'init', '--foreground']).printed(/flotilla join (\S+)/);
 *     await a.powerOff();
 */
import { once } from 'node:events';
import { existsSync, mkdtempSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, join } from 'node:path';
import { type ApiClient, createApiClient, loadKubeconfig } from '@flotilla/api-client';
import { spawn } from '@flotilla/base/child-process';
import type { Teardown } from '../e2e/support/cluster.ts';
import { missingTools } from '../e2e/support/tools.ts';
import { skipWithout } from '../tools/programs.ts';
import { type BootedHost, type BootedHostOptions, bootHost } from './booted-host.ts';
import { makeCgroup, ownCgroups, setCpuLimit, weighForHosts } from './cgroups.ts';
import { type Daemon, findFirstChild, commandsIn, sourceFile } from './commands.ts';
import { buildBusyboxArchive, startContainerd } from './containers.ts';
import { type Host, type HostOptions, type HostPlace, createHost } from './host.ts';
import { type Network, openNetwork } from './network.ts';

export interface Hosts extends Network {
  /** A directory that the test and all hosts see at the same path. */
  readonly directory: string;
  /** Boots a new host. Addresses end in 11, 12, … in the order of the calls. The name has at most 15 characters. */
  add(name: string, options?: HostOptions): Promise<Host>;
  /** Like `add`, for a host that boots Debian. Skip its test with {@link bootedHostsMissing}. */
  boot(name: string, options?: BootedHostOptions): Promise<BootedHost>;
  /** Limits all hosts together to this share of one core. `Infinity` lifts the limit. */
  limitCpu(cores: number): void;
  /** The path of an archive of `busyboxImage`, built on first use. */
  busyboxArchive(): Promise<string>;
  /** Starts containerd on a host. It has `busyboxImage`, which is also its pause image. */
  startContainerd(host: Host): Promise<Daemon>;
  /** A client of the API server at `port` of a host (default: 6443), with the credentials of a kubeconfig on that host. */
  apiClient(host: Pick<Host, 'path' | 'address'>, kubeconfig: string, port?: number): Promise<ApiClient>;
}

/** The value of tap's `skip` for a test on hosts. */
export function hostsMissing(): string | false {
  if (process.getuid?.() !== 0 || !existsSync('/dev/loop-control')) return 'needs root, and loop devices';
  return missingTools('ip', 'nft', 'mkfs.ext4', 'busybox', 'umoci', 'skopeo');
}

export function bootedHostsMissing(): string | false {
  return hostsMissing() || missingTools('systemd-nspawn', 'ssh') || skipWithout('debian-booted');
}

export async function openHosts(t: Teardown): Promise<Hosts> {
  const directory = mkdtempSync(join(tmpdir(), 'flotilla-hosts-'));
  const cgroups = ownCgroups().map((parent) => join(parent, basename(directory)));
  const keeper = spawn('sh', [sourceFile('keeper.sh'), directory, ...cgroups], {
    stdio: ['pipe', 'pipe', 'inherit'],
    detached: true,
  });
  const exited = once(keeper, 'exit');
  t.teardown(async () => {
    keeper.stdin.end();
    await exited;
  });
  for (const cgroup of cgroups) {
    makeCgroup(cgroup);
    weighForHosts(cgroup);
  }
  await once(keeper.stdout, 'readable');
  const router = findFirstChild(findFirstChild(keeper.pid));
  const enterOutside = ['nsenter', `--target=${router}`, '--net', '--mount', '--pid'];
  const outside = commandsIn(() => enterOutside, { ...process.env, PATH: `${process.env['PATH']}:/usr/sbin:/sbin` });
  const network = await openNetwork(outside, `/proc/${router}/ns/net`);
  t.teardown(() => network.close());

  let lastNumber = 10;
  const nextPlace = (name: string): HostPlace => ({
    name,
    number: ++lastNumber,
    directory: join(directory, 'hosts', name),
    cgroups: cgroups.map((parent) => join(parent, name)),
    outside,
    enterOutside,
  });
  let archive: Promise<string> | undefined;
  const busyboxArchive = (): Promise<string> => (archive ??= buildBusyboxArchive(directory));
  return {
    ...network,
    directory,
    add: (name, options = {}) => createHost(nextPlace(name), options),
    boot: (name, options = {}) => bootHost(nextPlace(name), options),
    limitCpu: (cores) => cgroups.forEach((cgroup) => setCpuLimit(cgroup, cores)),
    busyboxArchive,
    startContainerd: async (host) => startContainerd(host, await busyboxArchive()),
    async apiClient(host, kubeconfig, port = 6443) {
      const { tls, token } = await loadKubeconfig(host.path(kubeconfig));
      const server = `https://127.0.0.1:${await network.forward({ host: host.address, port })}`;
      const client = createApiClient({
        transport: 'rest',
        server,
        token,
        tls: tls && { ...tls, serverName: 'kubernetes' },
      });
      t.teardown(() => client.close());
      return client;
    },
  };
}
