/**
 * Reads and writes the files through which other programs find a running cluster: `running.json`, which `down`,
 * `status` and a second `up` read, and `etcdctl.env`.
 */
import { existsSync, lstatSync, readFileSync, rmSync, statSync } from 'node:fs';
import { dirname } from 'node:path';
import { OperatingError, shellQuote } from '@flotilla/base';
import type { StoreTlsFiles } from '../spec.ts';
import { processIdentity, processOwner } from './process-identity.ts';
import { replaceFile } from '@flotilla/base/atomic-file';

export interface RunningProcess {
  readonly name: string;
  readonly component: string;
  readonly pid: number | undefined;
  readonly state: string;
  readonly restarts: number;
  /** How the process last exited, such as `was killed (SIGKILL)`. Set only on machines set up by `init` or `join`. */
  readonly lastExit?: string | undefined;
}

export interface RunningCluster {
  readonly cluster: string;
  readonly configFile: string;
  /** The `ClusterConfig` with which a local cluster was started, for `flotilla node`. */
  readonly config?: object;
  /** The path of the schedulers' KubeSchedulerConfiguration, used by `flotilla why` and `flotilla simulate`. */
  readonly schedulerConfig?: string | undefined;
  /** The supervisor's PID. */
  readonly pid: number;
  readonly identity: string;
  /**
   * The device and inode numbers of the state directory, which do not change when it is renamed. Set by `writeRunning`.
   */
  readonly directoryId?: string;
  /** URL of the API load balancer. */
  readonly server: string;
  /** The administrator's private kubeconfig, which is in the state directory. */
  readonly kubeconfig: string;
  /** Absolute path of the `registries.yaml` that the cluster's nodes use to pull images. */
  readonly registries?: string | undefined;
  /** The endpoint of each store member for etcd clients: `host:port`, or a URL if the member uses TLS. */
  readonly storeEndpoints: readonly string[];
  /** The files that clients need to connect to members over TLS. */
  readonly storeCredential?: StoreTlsFiles | undefined;
  readonly apiServers: readonly { readonly name: string; readonly endpoint: string }[];
  /** Whether the cluster has been ready at least once. */
  readonly ready: boolean;
  /** True once a local cluster has begun to stop. */
  readonly stopping?: boolean;
  /** One sentence for each problem that currently blocks a component. */
  readonly problems?: readonly string[];
  /** A sentence that describes how pods are isolated on this machine. It is empty until that has been determined. */
  readonly pods: string;
  readonly processes: readonly RunningProcess[];
}

/** Returns the device and inode numbers of the directory that contains `file`, as `DEVICE:INODE`. */
export function readDirectoryId(file: string): string {
  const { dev, ino } = statSync(dirname(file), { bigint: true });
  return `${dev}:${ino}`;
}

export function writeRunning(file: string, running: RunningCluster): void {
  replaceFile(file, `${JSON.stringify({ ...running, directoryId: readDirectoryId(file) }, undefined, 2)}\n`);
}

/**
 * Reads `running.json`. Returns undefined if the cluster is not running, even if the file exists.
 * @throws OperatingError `STATE_BROKEN` if the file cannot be read, or `STATE_NOT_OURS` if another user wrote it
 */
export function readRunning(file: string): RunningCluster | undefined {
  if (!existsSync(file)) return undefined;
  let running: RunningCluster;
  try {
    running = JSON.parse(readFileSync(file, 'utf8')) as RunningCluster;
  } catch (error) {
    // The file is replaced atomically, so invalid JSON can result only from a machine crash. That crash has also
    // stopped the cluster.
    if (error instanceof SyntaxError) return undefined;
    throw new OperatingError('STATE_BROKEN', `${file} can't be read: remove it if no such cluster runs`, {
      cause: error,
    });
  }
  if (processIdentity(running.pid) !== running.identity || isCopy(file, running)) return undefined;
  checkWriter(file, running.pid);
  return running;
}

/**
 * Returns true if `running.json` was copied along with the state directory of a running cluster. Running `down` in the
 * copy must not stop the original cluster.
 */
function isCopy(file: string, { kubeconfig, directoryId }: RunningCluster): boolean {
  const own = readDirectoryId(file);
  try {
    // This state directory is a copy only if its ID (device and inode) differs both from the ID recorded in
    // `running.json` and from the ID of the directory that is now at the recorded path. The path alone is not enough,
    // because a kubelet may recreate it after the state directory was renamed.
    return own !== directoryId && own !== readDirectoryId(kubeconfig);
  } catch {
    // The recorded path no longer exists, so the directory was moved while its cluster was running, not copied.
    return false;
  }
}

/**
 * Throws if another user wrote `running.json`, because `down` stops the process named in it and that user could have
 * named any process. Root may use another user's file, but only if the named process belongs to that user.
 */
function checkWriter(file: string, pid: number): void {
  const uid = process.getuid?.();
  const writer = lstatSync(file).uid;
  if (uid === undefined || writer === uid || (uid === 0 && writer === processOwner(pid))) return;
  throw new OperatingError(
    'STATE_NOT_OURS',
    `${file} was written by user ${writer}: choose a --state-dir of your own, or be that user`,
  );
}

export function removeRunning(file: string): void {
  rmSync(file, { force: true });
}

/**
 * Returns the content of `etcdctl.env`, a file that a shell can source.
 * @param tls undefined if the store uses plain HTTP
 */
export function etcdctlEnvironment(endpoints: readonly string[], tls: StoreTlsFiles | undefined): string {
  return shellExports({
    ETCDCTL_ENDPOINTS: endpoints.join(','),
    ETCDCTL_CACERT: tls?.authority,
    ETCDCTL_CERT: tls?.certificate,
    ETCDCTL_KEY: tls?.key,
  });
}

/**
 * Returns a shell `export` line for each variable. A variable without a value gets an `unset` line, so that the shell
 * does not keep an old value.
 */
export function shellExports(variables: Readonly<Record<string, string | undefined>>): string {
  const line = ([name, value]: [string, string | undefined]): string =>
    value === undefined ? `unset ${name}\n` : `export ${name}=${shellQuote(value)}\n`;
  return Object.entries(variables).map(line).join('');
}
