/**
 * Starts a control plane on a test host, in which each component is either the real Kubernetes program or Flotilla's.
 * Both kinds get the certificates, identities and flags that the real kubeadm writes. Everything is stopped when the
 * test ends. Needs root.
 *
 *     const plane = await startControlPlane(t, { store: 'real', apiserver: 'real' });
 *     await plane.api.resource(pods).list();
 *     await plane.start('controllers', 'real', ['--kube-api-qps=5000']);
 */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type ApiClient, createApiClient, loadKubeconfig } from '@flotilla/api-client';
import { until } from '@flotilla/base/test/support/until';
import type { Teardown } from '../cluster.ts';
import { missingTools } from '../tools.ts';
import type { Daemon } from '../hosts/commands.ts';
import type { Host } from '../hosts/host.ts';
import { type Hosts, hostsMissing, openHosts } from '../hosts/hosts.ts';
import { kubernetesProgram, skipWithout } from '../programs.ts';
import { staticContainer, writeKubeadmFiles } from './kubeadm-files.ts';

export type Maker = 'real' | 'flotilla';

/**
 * The components of the control plane, in start order. After a component starts, its `health` URL is polled until it
 * returns 200.
 */
const parts = {
  store: { real: 'etcd', flotilla: 'store', health: 'http://127.0.0.1:2381/health' },
  apiserver: { real: 'kube-apiserver', flotilla: 'apiserver', health: 'https://127.0.0.1:6443/readyz' },
  controllers: { real: 'kube-controller-manager', flotilla: 'controllers', health: 'https://127.0.0.1:10257/healthz' },
  scheduler: { real: 'kube-scheduler', flotilla: 'scheduler', health: 'https://127.0.0.1:10259/livez' },
} as const;
export type Part = keyof typeof parts;

/** Selects the real or the Flotilla implementation for each component. A component that is omitted is not started. */
export interface ControlPlaneOptions extends Partial<Record<Part, Maker>> {
  /** Extra flags for each component, as `--name=value`. Each replaces kubeadm's flag of the same name. */
  readonly flags?: Partial<Record<Part, readonly string[]>>;
}

export interface ControlPlane {
  readonly hosts: Hosts;
  /** The test host on which the components run. It has the `/etc/kubernetes` that kubeadm wrote. */
  readonly host: Host;
  /** The API server's URL as seen from the test process: `https://127.0.0.1:PORT`. */
  readonly server: string;
  /** PEM-encoded credentials of a member of `system:masters`. */
  readonly tls: { readonly ca: string; readonly cert: string; readonly key: string };
  /** The path of a kubeconfig file that uses the `server` URL and the `tls` credentials. */
  readonly kubeconfig: string;
  /** A REST client that uses the `server` URL and the `tls` credentials. */
  readonly api: ApiClient;
  /** The most recently started process of each component. */
  readonly daemons: Partial<Record<Part, Daemon>>;
  /** Starts a component of the control plane, and waits until it is healthy. */
  start(part: Part, maker: Maker, flags?: readonly string[]): Promise<Daemon>;
}

/** The path, on the test host, of the kubeconfig for a member of `system:masters`. */
export const adminKubeconfig = '/etc/kubernetes/super-admin.conf';

/** Returns the value for tap's `skip` option of a test that needs a control plane: what is missing, or false. */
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
    // A higher GOGC makes the Go programs spend less CPU time on garbage collection.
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

/** Flags that are dropped for the real etcd, because kubeadm writes them for etcd 3.6 and Debian ships 3.4. */
const newerEtcdFlags = ['--feature-gates', '--watch-progress-notify-interval'];

const nameOf = (flag: string): string => flag.replace(/=.*/, '');

function commandOf(host: Host, choice: { part: Part; maker: Maker; flags: readonly string[] }): readonly string[] {
  const { part, maker, flags } = choice;
  const { real, flotilla } = parts[part];
  const isEtcd = maker === 'real' && part === 'store';
  const dropped = new Set([...flags.map(nameOf), ...(isEtcd ? newerEtcdFlags : [])]);
  const [, ...stock] = staticContainer(host, real).command ?? [];
  const program = maker === 'flotilla' ? ['flotilla', flotilla] : [isEtcd ? real : kubernetesProgram(real)];
  // Move the plugin directory, because kube-controller-manager would otherwise create it under `/usr`, which the test
  // host shares with the real machine.
  const plugins = maker === 'real' && part === 'controllers' ? ['--flex-volume-plugin-dir=/var/lib/flex'] : [];
  return [...program, ...stock.filter((flag) => !dropped.has(nameOf(flag))), ...plugins, ...flags];
}

function healthOf(part: Part, flags: readonly string[]): string {
  const port = flags.find((flag) => nameOf(flag) === '--secure-port')?.replace(/.*=/, '');
  return parts[part].health.replace(/:\d+/, (stock) => (port === undefined ? stock : `:${port}`));
}

/** Waits until `url` returns 200 on the host. Rejects with the output of `daemon` if that process exits first. */
async function untilHealthy(host: Host, daemon: Daemon, url: string): Promise<void> {
  const isHealthy = async (): Promise<boolean> => {
    if (daemon.hasExited()) throw new Error('the process has exited');
    return (await host.run(['curl', '--fail', '--insecure', '--max-time', '10', url])).code === 0;
  };
  await until(`${url} answers`, isHealthy, { pauseMs: 300 }).catch((cause: unknown) => {
    throw new Error(`${url} did not answer:\n${daemon.output().slice(-4000)}`, { cause });
  });
}
