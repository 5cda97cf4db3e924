/** The files through which others find a running cluster: `running.json` for `down`, `status` and a second `up`, and `etcdctl.env`. */
import { existsSync, lstatSync, readFileSync, rmSync, statSync } from 'node:fs';
import { dirname } from 'node:path';
import { OperatingError } from '@flotilla/base';
import type { StoreTlsFiles } from '../spec.ts';
import { processIdentity, processOwner } from './process-identity.ts';
import { replaceFile } from './state-directory.ts';

export interface RunningProcess {
  readonly name: string;
  readonly component: string;
  readonly pid: number | undefined;
  readonly state: string;
  readonly restarts: number;
  /** On a host: how it last ended, such as `was killed (SIGKILL)`. */
  readonly lastExit?: string | undefined;
}

export interface RunningCluster {
  readonly cluster: string;
  readonly configFile: string;
  /** The `ClusterConfig` with which a local cluster was started, for `flotilla node`. */
  readonly config?: object;
  /** The schedulers' KubeSchedulerConfiguration, for `why` and `simulate`. */
  readonly schedulerConfig?: string | undefined;
  /** The supervisor's PID. */
  readonly pid: number;
  readonly identity: string;
  /** Device and inode of the state directory, which a rename keeps. Set by `writeRunning`. */
  readonly directoryId?: string;
  /** URL of the API load balancer. */
  readonly server: string;
  readonly kubeconfig: string;
  /** Absolute path of the `registries.yaml` with which its nodes pull. */
  readonly registries?: string | undefined;
  /** `host:port` of each member, for etcd clients; a URL if it serves TLS. */
  readonly brainEndpoints: readonly string[];
  /** The files that clients need to connect to members over TLS. */
  readonly storeCredential?: StoreTlsFiles | undefined;
  readonly apiServers: readonly { readonly name: string; readonly endpoint: string }[];
  /** Whether the cluster has been ready at least once. */
  readonly ready: boolean;
  /** True once a local cluster has begun to stop. */
  readonly stopping?: boolean;
  /** True if the supervisor gives each pod its grace period when it stops. Absent in the files of earlier versions. */
  readonly honorsGracePeriods?: boolean;
  /** A sentence for each thing that is stuck. */
  readonly problems?: readonly string[];
  /** A sentence that describes pod isolation on this machine; empty until it is known. */
  readonly pods: string;
  readonly processes: readonly RunningProcess[];
}

/** Device and inode of a file's directory. */
export function readDirectoryId(file: string): string {
  const { dev, ino } = statSync(dirname(file), { bigint: true });
  return `${dev}:${ino}`;
}

export function writeRunning(file: string, running: RunningCluster): void {
  replaceFile(file, `${JSON.stringify({ ...running, directoryId: readDirectoryId(file) }, undefined, 2)}\n`);
}

/**
 * Returns the running cluster; undefined if none is running, even if the file exists.
 * @throws OperatingError `STATE_BROKEN`, `STATE_NOT_OURS`
 */
export function readRunning(file: string): RunningCluster | undefined {
  if (!existsSync(file)) return undefined;
  let running: RunningCluster;
  try {
    running = JSON.parse(readFileSync(file, 'utf8')) as RunningCluster;
  } catch (error) {
    // The file is replaced in one step. Only a crash of the machine leaves a part of it, and that crash has ended the cluster.
    if (error instanceof SyntaxError) return undefined;
    throw new OperatingError('STATE_BROKEN', `${file} can't be read: remove it if no such cluster runs`, {
      cause: error,
    });
  }
  if (processIdentity(running.pid) !== running.identity || isCopy(file, running)) return undefined;
  checkWriter(file, running.pid);
  return running;
}

/** Whether the file came along with a copy of a running cluster's directory. `down` in the copy must not stop the original. */
function isCopy(file: string, { kubeconfig, directoryId }: RunningCluster): boolean {
  const own = readDirectoryId(file);
  try {
    // After a rename, a kubelet may have made the old path anew.
    return own !== directoryId && own !== readDirectoryId(kubeconfig);
  } catch {
    // The directory was moved while its cluster runs.
    return false;
  }
}

/**
 * Checks the owner of the file: `down` ends the process that it names, and another user could have named any.
 * Root may act on the clusters of others, but not on a process that is not theirs.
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

/** The content of `etcdctl.env`, for a shell to source. @param tls undefined if the store speaks plain HTTP */
export function etcdctlEnvironment(endpoints: readonly string[], tls: StoreTlsFiles | undefined): string {
  return shellExports({
    ETCDCTL_ENDPOINTS: endpoints.join(','),
    ETCDCTL_CACERT: tls?.authority,
    ETCDCTL_CERT: tls?.certificate,
    ETCDCTL_KEY: tls?.key,
  });
}

/** Returns an `export` line for each variable. One without a value is unset, so that the shell keeps no older value. */
export function shellExports(variables: Readonly<Record<string, string | undefined>>): string {
  const line = ([name, value]: [string, string | undefined]): string =>
    value === undefined ? `unset ${name}\n` : `export ${name}=${shellQuote(value)}\n`;
  return Object.entries(variables).map(line).join('');
}

export function shellQuote(text: string): string {
  return `'${text.replaceAll("'", `'\\''`)}'`;
}
