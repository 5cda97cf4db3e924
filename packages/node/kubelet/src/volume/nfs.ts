/**
 * Mounts NFS volumes. The machine's `mount.nfs` mounts an export once for each pod that uses it, below the pod's
 * directory.
 *
 * Any access to an NFS mount hangs while its server is down. So only child processes access a mount until its server
 * has responded.
 */
import { mkdirSync, realpathSync } from 'node:fs';
import { isIPv6 } from 'node:net';
import { join } from 'node:path';
import type { Pod, Volume } from '@flotilla/api';
import type { ApiClient } from '@flotilla/api-client';
import { OperatingError } from '@flotilla/base';
import { runProgram } from '@flotilla/base/child-process';
import type { NodeRuntime } from '@flotilla/cri';
import { isInstalled, machineMounts, toolEnvironment } from '@flotilla/linux';
import { readEnforcedLevel } from '../pod/pod-security.ts';
import type { ResolvedVolume } from './volume-metrics.ts';

/** The name of the subdirectory of a pod's `volumes` directory that contains its NFS mounts. */
export const nfsMountsName = 'kubernetes.io~nfs';

type NfsSource = NonNullable<Volume['nfs']>;

const mountTimeoutMs = 120_000;
const answerTimeoutMs = 20_000;
const ownMachine = { isInstalled, machineMounts, runProgram };

export interface NfsOptions {
  readonly client: ApiClient;
  readonly runtime: Pick<NodeRuntime, 'isMachine' | 'missesMount'>;
}

interface NfsRequest extends ResolvedVolume {
  readonly pod: Pod;
  /** The `nfs` field of the pod's volume, or of its PersistentVolume. */
  readonly source: NfsSource;
  /** The directory that contains the pod's NFS mounts. */
  readonly directory: string;
  readonly signal: AbortSignal;
}

/**
 * Mounts the export, or checks that the server of an existing mount answers.
 * @returns the path of the mount
 * @throws OperatingError `VOLUME_UNSUPPORTED`, `MOUNT_FAILED`
 */
export async function mountNfs(options: NfsOptions, request: NfsRequest, machine = ownMachine): Promise<string> {
  const { source, volume, directory, signal } = request;
  await checkSupport(options, request, machine);
  mkdirSync(directory, { recursive: true, mode: 0o750 });
  const path = join(realpathSync(directory), volume.name);
  const isMounted = machine.machineMounts().some(({ point }) => point === path);
  if (!isMounted) mkdirSync(path, { recursive: true });
  const [argv, timeoutMs] = isMounted
    ? [['stat', '--file-system', path], answerTimeoutMs]
    : [mountCommand(source, request, path), mountTimeoutMs];
  const { code, stderr } = await machine.runProgram(argv, { env: toolEnvironment(), timeoutMs, signal });
  if (code === null)
    throw new OperatingError(
      'MOUNT_FAILED',
      `the NFS server ${source.server} did not answer within ${timeoutMs / 1000} s`,
    );
  if (code !== 0) throw new OperatingError('MOUNT_FAILED', stderr.trim() || `${argv[0]} exited with code ${code}`);
  if (options.runtime.missesMount?.(path) !== true) return path;
  const message = `containers would not see the mount at ${path}: run "mount --make-rshared /" on the machine before Flotilla starts`;
  throw new OperatingError('MOUNT_FAILED', message);
}

async function checkSupport(
  { client, runtime }: NfsOptions,
  { pod, source, bound, signal }: NfsRequest,
  machine: typeof ownMachine,
): Promise<void> {
  const refusal = (message: string) => new OperatingError('VOLUME_UNSUPPORTED', message);
  if (runtime.isMachine !== true)
    throw refusal(
      'nfs volumes are not supported on this node: they need a machine of "flotilla init" or "flotilla join"',
    );
  // In a namespace that enforces a Pod Security level, a pod may not name an NFS server in its own spec. Otherwise the
  // pod could make the machine connect to any address. That would bypass NetworkPolicies, and give the pod the access
  // that NFS exports grant to the machine's address.
  const level = bound ? undefined : await readEnforcedLevel(client, pod, signal);
  if (level !== undefined)
    throw refusal(
      `the namespace enforces the Pod Security level "${level}", so its pods can't name an NFS server: claim a PersistentVolume instead`,
    );
  if (source.server.startsWith('-')) throw refusal(`"${source.server}" is not the name of a server`);
  if (!machine.isInstalled('mount.nfs'))
    throw refusal('this machine has no mount.nfs: install the package nfs-common, or nfs-utils');
}

function mountCommand(source: NfsSource, { volume, bound }: ResolvedVolume, target: string): readonly string[] {
  const { server, path, readOnly = false } = source;
  const isReadOnly = readOnly || volume.persistentVolumeClaim?.readOnly === true;
  // The kubelet retries, and reports each failure. Without `retry=0`, mount.nfs would retry silently for two minutes.
  const options = ['retry=0', ...(bound?.persistentVolume.spec.mountOptions ?? []), ...(isReadOnly ? ['ro'] : [])];
  return ['mount.nfs', `${isIPv6(server) ? `[${server}]` : server}:${path}`, target, '-o', options.join(',')];
}
