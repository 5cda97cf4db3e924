/**
 * Starts the two clusters of the soak test: three servers, and a single-machine "laptop" cluster. Even the laptop
 * cluster runs on a simulated host, so that its mounts, cgroups, network interfaces and files can be counted apart from
 * those of other programs, and so that nothing of it outlives the test.
 */
import { join } from 'node:path';
import { type ApiClient, createApiClient, loadKubeconfig } from '@flotilla/api-client';
import type { DialTarget } from '@flotilla/base';
import { createSocketFactory } from '@flotilla/linux';
import { createToken, stateDirectory } from '../../e2e/machines/machines.ts';
import type { Teardown } from '../../support/cluster.ts';
import { root } from '../../support/readme.ts';
import { missingTools } from '../../support/tools.ts';
import type { Daemon } from '../../support/hosts/commands.ts';
import type { Host } from '../../support/hosts/host.ts';
import { type Hosts, hostsMissing } from '../../support/hosts/hosts.ts';
import { openRelay } from '../../support/hosts/network.ts';

export interface SoakMachine {
  readonly host: Host;
  /** The running `flotilla up`, `init` or `join`. */
  readonly daemon: Daemon;
  /** The path of the cluster's state directory on the host. */
  readonly state: string;
}

export interface SoakCluster {
  readonly name: string;
  /** Commands such as kubectl run on the first machine. */
  readonly machines: readonly [SoakMachine, ...SoakMachine[]];
  /**
   * A directory outside of the machines' disks, for the test's own files, which must not count toward the measured disk
   * usage.
   */
  readonly scratch: string;
  /** An API client with administrator credentials. */
  readonly api: ApiClient;
  /** Opens another client of the administrator, which the caller must close. */
  connect(transport: 'rest' | 'grpc'): ApiClient;
}

/** Test hosts share `/tmp` with the real machine. Temporary files go to the host's own disk instead, where they are counted. */
export const hostEnvironment = { TMPDIR: '/var/lib/tmp' };

/** The only setting that is not the default. Three days of deleted volumes would look like a leak. */
const briefTrash = 'nodes: { volumeTrashSeconds: 1 }';

/** Returns the value of tap's `skip`: false, or the reason why the soak test cannot run on this machine. */
export function soakMissing(): string | false {
  return hostsMissing() || missingTools('kubectl', 'etcdctl');
}

/** Starts the default cluster of `flotilla up`. @param nodeOptions options for each of the cluster's Node processes */
export async function startLaptop(t: Teardown, hosts: Hosts, nodeOptions = ''): Promise<SoakCluster> {
  const host = await addHost(hosts, 'laptop');
  const env = { ...hostEnvironment, FLOTILLA_NODE_OPTIONS: nodeOptions };
  await host.sh('{ cat "$1"; echo "$2"; } >~/single.yaml', join(root, 'cluster-configs/single.yaml'), briefTrash);
  const daemon = host.start(['sh', '-c', 'cd && exec flotilla up --config ./single.yaml'], { env });
  await daemon.printed(/KUBECONFIG=/);
  const state = await host.sh('echo ~/.local/state/flotilla/projects/*/single');
  return await describeCluster(t, hosts, 'laptop', [{ host, daemon, state }]);
}

/** Starts three servers with default settings. @param nodeOptions options for each of the cluster's Node processes */
export async function startServers(t: Teardown, hosts: Hosts, nodeOptions: string): Promise<SoakCluster> {
  const start = async (name: string, ...args: readonly string[]): Promise<SoakMachine> => {
    const host = await addHost(hosts, name);
    await host.sh('mkdir -p /etc/flotilla; echo "$1" >/etc/flotilla/config.yaml', briefTrash);
    const env = { ...hostEnvironment, NODE_OPTIONS: nodeOptions };
    const daemon = host.start(['flotilla', ...args, '--foreground'], { env });
    await daemon.printed(/^This machine is /m);
    return { host, daemon, state: stateDirectory };
  };
  const first = await start('server-a', 'init');
  const second = await start('server-b', 'join', await createToken(first, 'server'));
  const third = await start('server-c', 'join', await createToken(first, 'server'));
  return await describeCluster(t, hosts, 'servers', [first, second, third]);
}

async function addHost(hosts: Hosts, name: string): Promise<Host> {
  const host = await hosts.add(name, { diskMegabytes: 4096 });
  await host.sh('mkdir -m 1777 "$1"', hostEnvironment.TMPDIR);
  return host;
}

async function describeCluster(
  t: Teardown,
  hosts: Hosts,
  name: string,
  machines: SoakCluster['machines'],
): Promise<SoakCluster> {
  const [{ host, daemon, state }] = machines;
  const { server, tls, token } = await loadKubeconfig(host.path(`${state}/kubeconfig`));
  // A local cluster's API server listens only on loopback, so connect to it from inside the test host's network
  // namespace.
  const sockets = createSocketFactory([`--net=/proc/${daemon.pid()}/ns/net`]);
  const { hostname, port } = new URL(server);
  const target: DialTarget = { host: hostname, port: Number(port) };
  const relay = await openRelay(() => sockets.dial(target));
  const access = { server: `https://127.0.0.1:${relay.port}`, token, tls: tls && { ...tls, serverName: 'kubernetes' } };
  const connect: SoakCluster['connect'] = (transport) => createApiClient({ ...access, transport });
  const api = connect('rest');
  t.teardown(() => {
    api.close();
    relay.close();
    sockets.close();
  });
  return { name, machines, scratch: `${hosts.directory}/${name}`, api, connect };
}
