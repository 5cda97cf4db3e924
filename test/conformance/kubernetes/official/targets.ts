/**
 * Starts the cluster that Kubernetes' tests judge. Every target runs on test hosts, so it has no route to the outside,
 * and shares no port, image store or state with another run.
 */
import { cpSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { until } from '@flotilla/base/test/support/until';
import { allReal } from '../../../differential/swap/cells.ts';
import { listDaemons, startMixedCluster } from '../../../differential/swap/cluster.ts';
import { stateDirectory } from '../../../e2e/machines/machines.ts';
import { type Teardown, flotillaCommand } from '../../../support/cluster.ts';
import { adminKubeconfig } from '../../../support/control-plane/control-plane.ts';
import type { Daemon } from '../../../support/hosts/commands.ts';
import type { Host } from '../../../support/hosts/host.ts';
import { type Hosts, openHosts } from '../../../support/hosts/hosts.ts';
import { internetAddress } from '../../../support/hosts/network.ts';
import { buildImages, imageRegistry } from './images.ts';
import { writeStorage } from './registry-storage.ts';

/** `kubernetes` is the real one, with a single node. It shows whether a failure lies in the images or the machine. */
export const targets = ['local', 'user', 'machines', 'kubernetes'] as const;
export type Target = (typeof targets)[number];

export interface ClusterChoice {
  readonly target: Target;
  /** Whether a local cluster has IPv6 too. */
  readonly dualStack: boolean;
}

export interface JudgedCluster {
  /** The host on which the test program runs. */
  readonly host: Host;
  /** The path of an administrator's kubeconfig on that host. */
  readonly kubeconfig: string;
  readonly nodes: number;
  /** The processes whose output is worth keeping, by name. */
  readonly daemons: Readonly<Record<string, Daemon>>;
  /** A directory of that host with further logs. */
  readonly logDirectory?: string;
}

const mirror = `${internetAddress}:5000`;
const registries = JSON.stringify({ mirrors: { [imageRegistry]: { endpoint: [`http://${mirror}`] } } });
const disk = { diskMegabytes: 65_536 };
const user = 1500;

function writeOn(host: Host, path: string, text: string): void {
  mkdirSync(host.path(dirname(path)), { recursive: true });
  writeFileSync(host.path(path), text);
}

/** Serves the stand-in images on the router, and returns the name of the pause image. */
async function serveImages(hosts: Hosts): Promise<string> {
  const [rootdirectory, config] = [join(hosts.directory, 'registry'), join(hosts.directory, 'registry.json')];
  const images = await buildImages();
  writeStorage(rootdirectory, images);
  const log = { accesslog: { disabled: true } };
  const settings = { version: '0.1', log, storage: { filesystem: { rootdirectory } }, http: { addr: mirror } };
  writeFileSync(config, JSON.stringify(settings));
  await hosts.outside.start(['docker-registry', 'serve', config]).printed(/listening on/);
  return `${imageRegistry}/${[...images.keys()].find((name) => name.startsWith('pause:'))}`;
}

/**
 * Copies the built command, and returns the copy's path. A run takes long, and is then not disturbed by a rebuild. Every
 * user can read the copy.
 */
function copyCommand(directory: string): string {
  const source = join(dirname(flotillaCommand), '../../..');
  const parts = ['bin', 'dist/bundle', 'package.json'].map((part) => `packages/cli/${part}`);
  for (const part of ['package.json', 'cluster-configs', ...parts])
    cpSync(join(source, part), join(directory, 'flotilla', part), { recursive: true });
  return join(directory, 'flotilla/packages/cli/bin/flotilla.js');
}

/** Gives the ordinary user a home, subordinate IDs and a cgroup, as a login on a machine with systemd has them. */
const userLogin = `id=${user}
  echo "user:x:$id:$id::/var/lib/user:/bin/sh" >>/etc/passwd
  echo user:200000:65536 | tee /etc/subuid >/etc/subgid
  install -d -o $id -g $id /var/lib/user
  for root in /sys/fs/cgroup /sys/fs/cgroup/*; do
    [ -d "$root/init.scope" ] && [ ! -L "$root" ] || continue
    [ ! -e "$root/cgroup.controllers" ] || sed 's/[a-z]*/+&/g; /^+$/d' "$root/cgroup.controllers" >"$root/cgroup.subtree_control"
    mkdir "$root/user"
    [ ! -e "$root/cpuset.mems" ] || for name in cpus mems; do cat "$root/cpuset.$name" >"$root/user/cpuset.$name"; done
    chown -R $id:$id "$root/user"
    echo $$ >"$root/user/cgroup.procs"
  done
  exec setpriv --reuid=$id --regid=$id --clear-groups "$@"`;

async function startLocal(hosts: Hosts, command: string, { target, dualStack }: ClusterChoice): Promise<JudgedCluster> {
  const host = await hosts.add('laptop', disk);
  const nodes = 2;
  writeOn(host, '/etc/registries.yaml', registries);
  const home = target === 'user' ? '/var/lib/user' : '/var/lib/root';
  const login = target === 'user' ? ['sh', '-ec', userLogin, 'sh'] : [];
  const flags = [`--nodes=${nodes}`, '--registries=/etc/registries.yaml', `--state-dir=${home}/clusters`];
  if (dualStack) {
    const single = readFileSync(join(dirname(command), '../../../cluster-configs/single.yaml'), 'utf8');
    writeOn(host, '/etc/single.yaml', `${single}dualStack: true\n`);
    flags.push('--config=/etc/single.yaml');
  }
  const up = host.start([...login, 'env', `--chdir=${home}`, `HOME=${home}`, command, 'up', ...flags]);
  const state = `${home}/clusters/single`;
  await until(
    'the cluster is ready',
    async () => {
      if (up.hasExited()) throw new Error(`flotilla up has exited:\n${up.output()}`);
      return (await host.run(['grep', '-qE', '^ {0,2}"ready": ?true', `${state}/running.json`])).code === 0;
    },
    { pauseMs: 500 },
  );
  return { host, kubeconfig: `${state}/kubeconfig`, nodes, daemons: { up }, logDirectory: `${state}/logs` };
}

const containerdConfig = (pauseImage: string): string => `version = 2
[plugins."io.containerd.internal.v1.opt"]
  path = "/var/lib/containerd/opt"
[plugins."io.containerd.grpc.v1.cri"]
  sandbox_image = "${pauseImage}"
  restrict_oom_score_adj = true
  [plugins."io.containerd.grpc.v1.cri".cni]
    bin_dir = "/usr/lib/cni"
  [plugins."io.containerd.grpc.v1.cri".registry]
    config_path = "/etc/containerd/certs.d"
`;

async function addMachine(hosts: Hosts, name: string, pauseImage: string): Promise<Host> {
  const host = await hosts.add(name, { ...disk, isBehindNat: name === 'c' });
  writeOn(host, '/etc/flotilla/registries.yaml', registries);
  writeOn(host, '/etc/containerd/config.toml', containerdConfig(pauseImage));
  writeOn(host, `/etc/containerd/certs.d/${imageRegistry}/hosts.toml`, `[host."http://${mirror}"]\n`);
  await host.start(['containerd']).printed(/containerd successfully booted/);
  return host;
}

/** Starts one server and two workers, of which `c` is behind NAT. */
async function startMachines(hosts: Hosts, command: string, pauseImage: string): Promise<JudgedCluster> {
  const add = (name: string): Promise<Host> => addMachine(hosts, name, pauseImage);
  const start = (host: Host, ...args: readonly string[]): Daemon =>
    host.start([command, ...args, '--runtime=containerd', '--foreground']);
  const [server, first, second] = await Promise.all([add('a'), add('b'), add('c')]);
  const a = start(server, 'init');
  const [, joinString = ''] = await a.printed(/^flotilla join (\S+)\n/m);
  const daemons = { a, b: start(first, 'join', joinString), c: start(second, 'join', joinString) };
  await Promise.all(Object.values(daemons).map((daemon) => daemon.printed(/^This machine is /m)));
  return { host: server, kubeconfig: `${stateDirectory}/kubeconfig`, nodes: 3, daemons };
}

async function startKubernetes(t: Teardown): Promise<JudgedCluster> {
  const owner = {
    teardown: (callback: () => Promise<void> | void) => t.teardown(callback),
    name: 'kubernetes',
    passing: () => true,
  };
  const cluster = await startMixedCluster(
    owner,
    { ...allReal, ingress: undefined },
    {
      flags: ['--cgroups-per-qos=true'],
      addHost: async (hosts, name) => addMachine(hosts, name, await serveImages(hosts)),
    },
  );
  const daemons = Object.fromEntries(listDaemons(cluster));
  return { host: cluster.plane.host, kubeconfig: adminKubeconfig, nodes: 1, daemons };
}

export async function startTarget(t: Teardown, choice: ClusterChoice): Promise<JudgedCluster> {
  if (choice.target === 'kubernetes') return startKubernetes(t);
  const hosts = await openHosts(t);
  await hosts.outside.sh('chmod 755 "$1"', hosts.directory);
  const command = copyCommand(hosts.directory);
  const pauseImage = await serveImages(hosts);
  return choice.target === 'machines' ? startMachines(hosts, command, pauseImage) : startLocal(hosts, command, choice);
}
