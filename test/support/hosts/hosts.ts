/**
 * The entry point for test hosts: simulated machines made of Linux namespaces, on a private network. They change
 * nothing on the real machine, and are cleaned up when the test ends, even after `kill -9`. They require root. Example:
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
import type { Teardown } from '../cluster.ts';
import { missingTools } from '../tools.ts';
import { skipWithout } from '../programs.ts';
import { type BootedHost, type BootedHostOptions, bootHost } from './booted-host.ts';
import { makeCgroup, ownCgroups, setCpuLimit, weighForHosts } from './cgroups.ts';
import { type Daemon, findFirstChild, commandsIn, sourceFile } from './commands.ts';
import { buildBusyboxArchive, startContainerd } from './containers.ts';
import { type Host, type HostOptions, type HostPlace, createHost } from './host.ts';
import { type Network, openNetwork } from './network.ts';

export interface Hosts extends Network {
  /** A directory that the test and all hosts see at the same path. */
  readonly directory: string;
  /**
   * Creates and boots a new host. The hosts' addresses end in 11, 12, … in the order of the calls. `name` may have at
   * most 15 characters.
   */
  add(name: string, options?: HostOptions): Promise<Host>;
  /**
   * Like `add`, but the host boots a full Debian with systemd. Use {@link bootedHostsMissing} as the `skip` option of
   * tests that call this.
   */
  boot(name: string, options?: BootedHostOptions): Promise<BootedHost>;
  /** Limits all hosts together to `cores` CPUs, which may be a fraction. `Infinity` removes the limit. */
  limitCpu(cores: number): void;
  /** Returns the path of an archive of `busyboxImage`. The archive is built on the first call. */
  busyboxArchive(): Promise<string>;
  /** Starts containerd on a host, and imports `busyboxImage`, which also serves as the pause image. */
  startContainerd(host: Host): Promise<Daemon>;
  /**
   * Returns a client for the API server that listens on `port` (default: 6443) of a host. `kubeconfig` is the path on
   * that host of the kubeconfig whose credentials are used.
   */
  apiClient(host: Pick<Host, 'path' | 'address'>, kubeconfig: string, port?: number): Promise<ApiClient>;
}

/**
 * Returns the value of tap's `skip` option for a test that needs test hosts: the reason why this machine cannot run
 * them, or false.
 */
export function hostsMissing(): string | false {
  if (process.getuid?.() !== 0 || !existsSync('/dev/loop-control')) return 'needs root, and loop devices';
  return missingTools('ip', 'nft', 'wg', 'wireguard-go', 'mkfs.ext4', 'busybox', 'umoci', 'skopeo');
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
