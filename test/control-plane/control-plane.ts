/**
 * A control plane on a test host, each part of which is Kubernetes' or Flotilla's. Both get the certificates, identities and flags that
 * the real kubeadm writes. All of it ends with the test. Needs root.
 *
 *     const plane = await startControlPlane(t, { store: 'real', apiserver: 'real' });
 *     await plane.api.resource(pods).list();
 *     await plane.start('controllers', 'real', ['--kube-api-qps=5000']);
 */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type ApiClient, createApiClient, loadKubeconfig } from '@flotilla/api-client';
import type { Teardown } from '../e2e/support/cluster.ts';
import { missingTools } from '../e2e/support/tools.ts';
import { until } from '../e2e/support/until.ts';
import type { Daemon } from '../hosts/commands.ts';
import type { Host } from '../hosts/host.ts';
import { type Hosts, hostsMissing, openHosts } from '../hosts/hosts.ts';
import { kubernetesProgram, skipWithout } from '../tools/programs.ts';
import { staticContainer, writeKubeadmFiles } from './kubeadm-files.ts';

export type Maker = 'real' | 'flotilla';

/** In the order in which they start. `health` is asked until it answers 200. */
const parts = {
  store: { real: 'etcd', flotilla: 'brain', health: 'http://127.0.0.1:2381/health' },
  apiserver: { real: 'kube-apiserver', flotilla: 'apiserver', health: 'https://127.0.0.1:6443/readyz' },
  controllers: { real: 'kube-controller-manager', flotilla: 'controllers', health: 'https://127.0.0.1:10257/healthz' },
  scheduler: { real: 'kube-scheduler', flotilla: 'scheduler', health: 'https://127.0.0.1:10259/livez' },
} as const;
export type Part = keyof typeof parts;

/** A part that is left out is not started. */
export interface ControlPlaneOptions extends Partial<Record<Part, Maker>> {
  /** Flags as `--name=value`. Each replaces kubeadm's flag of that name. */
  readonly flags?: Partial<Record<Part, readonly string[]>>;
}

export interface ControlPlane {
  readonly hosts: Hosts;
  /** Has kubeadm's `/etc/kubernetes`. */
  readonly host: Host;
  /** The API server as the test's own process reaches it: `https://127.0.0.1:PORT`. */
  readonly server: string;
  /** PEM-encoded credentials of a member of `system:masters`. */
  readonly tls: { readonly ca: string; readonly cert: string; readonly key: string };
  /** The path of a kubeconfig with `server` and `tls`. */
  readonly kubeconfig: string;
  /** A REST client with `server` and `tls`. */
  readonly api: ApiClient;
  /** The process that was last started for each part. */
  readonly daemons: Partial<Record<Part, Daemon>>;
  /** Starts a part and waits until it is healthy. */
  start(part: Part, maker: Maker, flags?: readonly string[]): Promise<Daemon>;
}

/** The kubeconfig of a member of `system:masters`, on the host. */
export const adminKubeconfig = '/etc/kubernetes/super-admin.conf';

/** The value of tap's `skip` for a test with a control plane. */
export const controlPlaneMissing = (): string | false =>
  hostsMissing() || missingTools('etcd', 'curl') || skipWithout('kubernetes');

export async function startControlPlane(t: Teardown, options: ControlPlaneOptions): Promise<ControlPlane> {
  const hosts = await openHosts(t);
  const host = await hosts.add('control-plane', { diskMegabytes: 16_384 });
  await writeKubeadmFiles(host);

  const server = `https://127.0.0.1:${await hosts.forward({ host: host.address, port: 6443 })}`;
  const kubeconfig = join(hosts.directory, 'kubeconfig');
  writeFileSync(kubeconfig, readFileSync(host.path(adminKubeconfig), 'utf8').replace(/https:\S+/, server));
  const { ca = '', cert = '', key = '' } = (await loadKubeconfig(kubeconfig)).tls ?? {};
  const tls = { ca, cert, key };
  const api = createApiClient({ transport: 'rest', server, tls });
  t.teardown(() => api.close());

  const daemons: ControlPlane['daemons'] = {};
  const start: ControlPlane['start'] = async (part, maker, flags = []) => {
    // Go programs then spend less CPU time on garbage collection.
    const daemon = host.start(commandOf(host, { part, maker, flags }), { env: { GOGC: '400' } });
    daemons[part] = daemon;
    await untilHealthy(host, daemon, healthOf(part, flags));
    return daemon;
  };
  const startChosen = async (part: Part): Promise<void> => {
    const maker = options[part];
    if (maker !== undefined) await start(part, maker, options.flags?.[part]);
  };
  await startChosen('store');
  await startChosen('apiserver');
  await Promise.all([startChosen('controllers'), startChosen('scheduler')]);
  return { hosts, host, server, tls, kubeconfig, api, daemons, start };
}

/** kubeadm writes these for etcd 3.6, and Debian has 3.4. */
const newerEtcdFlags = ['--feature-gates', '--watch-progress-notify-interval'];

const nameOf = (flag: string): string => flag.replace(/=.*/, '');

function commandOf(host: Host, choice: { part: Part; maker: Maker; flags: readonly string[] }): readonly string[] {
  const { part, maker, flags } = choice;
  const { real, flotilla } = parts[part];
  const isEtcd = maker === 'real' && part === 'store';
  const dropped = new Set([...flags.map(nameOf), ...(isEtcd ? newerEtcdFlags : [])]);
  const [, ...stock] = staticContainer(host, real).command ?? [];
  const program = maker === 'flotilla' ? ['flotilla', flotilla] : [isEtcd ? real : kubernetesProgram(real)];
  // By default this directory is made in `/usr`, which belongs to the machine.
  const plugins = maker === 'real' && part === 'controllers' ? ['--flex-volume-plugin-dir=/var/lib/flex'] : [];
  return [...program, ...stock.filter((flag) => !dropped.has(nameOf(flag))), ...plugins, ...flags];
}

function healthOf(part: Part, flags: readonly string[]): string {
  const port = flags.find((flag) => nameOf(flag) === '--secure-port')?.replace(/.*=/, '');
  return parts[part].health.replace(/:\d+/, (stock) => (port === undefined ? stock : `:${port}`));
}

/** Waits until `url` answers 200 on the host. Rejects, with the output of `daemon`, if it exits before. */
export async function untilHealthy(host: Host, daemon: Daemon, url: string): Promise<void> {
  const isHealthy = async (): Promise<boolean> => {
    if (daemon.hasExited()) throw new Error('the process has exited');
    return (await host.run(['curl', '--fail', '--insecure', '--max-time', '10', url])).code === 0;
  };
  await until(`${url} answers`, isHealthy, 300).catch((cause: unknown) => {
    throw new Error(`${url} did not answer:\n${daemon.output().slice(-4000)}`, { cause });
  });
}
