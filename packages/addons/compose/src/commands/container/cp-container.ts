/**
 * Reads and writes a container's files for `compose cp`. It runs the image's `sh` and `tar`, as root if the user has
 * permission to do so.
 */
import { once } from 'node:events';
import { posix } from 'node:path';
import { PassThrough, type Readable } from 'node:stream';
import { type Pod, pods } from '@flotilla/api';
import { awaitCondition } from '@flotilla/api-client';
import { OperatingError, errorCodeOf, markHandled, readBytes } from '@flotilla/base';
import { type ServiceState } from '../../project/cluster/project-state.ts';
import { buildFilesPod, releaseFiles } from '../../project/cluster/file-access.ts';
import { runInPod } from './exec.ts';
import type { Session } from '../session/session.ts';
import { type Entry, copyFailure, unpackEntries } from './cp-entries.ts';

export interface PathInfo {
  readonly type: 'directory' | 'file' | 'absent';
  /** The requested path, or the link's target if a symbolic link was followed. */
  readonly path: string;
}

export interface ContainerFiles {
  /**
   * Returns whether a path in the container is a file, a directory or absent.
   * @param options.follows whether to follow a symbolic link at the end of the path. A link that is not followed is
   *   reported as a file.
   */
  describe(path: string, options: { readonly follows: boolean }): Promise<PathInfo>;
  /** Yields the entries of a file or directory tree in the container. Throws if any part of it could not be read. */
  read(source: PathInfo, options?: { readonly skipsMounts: boolean }): AsyncIterable<Entry>;
  listMountPoints(): Promise<readonly string[]>;
  /** @throws OperatingError `COMPOSE_COPY_FAILED` if the pod has the image's files at this path, not the replica's */
  checkAvailable(path: string): Promise<void>;
  /** Unpacks a tar archive into an existing directory of the container. */
  write(archive: Readable, directory: string): Promise<void>;
}

/**
 * A shell script that prints a path's type and its resolved name. `$1` is the path. If `$2` is not empty, a symbolic
 * link is followed.
 */
const describeScript = `
command -v tar >/dev/null || exit 127
path=$1
if [ -L "$path" ] && [ -n "$2" ]; then path=$(readlink -f "$path") || exit 1; fi
if [ -L "$path" ]; then type=file; elif [ -d "$path" ]; then type=directory; elif [ -e "$path" ]; then type=file; else type=absent; fi
printf '%s %s' "$type" "$path"`;
/**
 * Packs the root file system without what is mounted on it. Not every BusyBox can exclude paths, so the script prints
 * two archives in a row: the directories that lead to mounts, and then their other contents. A file name may contain any
 * character, so the two lists hold references to variables, and `eval` never sees a name.
 */
const packRootScript = String.raw`
cd / || exit
newline='
'
mounts=$newline parents= trees= count=0
while read -r source path rest; do mounts=$mounts.$(printf %b "$path")$newline; done < /proc/self/mounts
add() {
  count=$((count + 1))
  eval "path$count=\$2; $1=\$$1' \"\$path$count\"'"
}
walk() {
  add parents "$1"
  for path in "$1"/* "$1"/.[!.]* "$1"/..?*; do
    case $mounts in
      *"$newline$path$newline"*) if [ -d "$path" ]; then add parents "$path"; fi ;;
      *"$newline$path/"*) walk "$path" ;;
      *) if [ -e "$path" ] || [ -L "$path" ]; then add trees "$path"; fi ;;
    esac
  done
}
walk .
eval "tar -cf - --no-recursion $parents && exec tar -cf - $trees"`;
const mountPointsScript = String.raw`while read -r source path rest; do printf '%b\0' "$path"; done < /proc/self/mounts`;
/** Prints each argument with the symbolic links among its directories resolved. */
const realPathsScript = String.raw`
for path; do
  if [ -d "$path" ]; then directory=$path name=; else directory=$(dirname "$path") name=/$(basename "$path"); fi
  if cd -P "$directory" 2>/dev/null; then path=$PWD$name; fi
  printf '%s\0' "$path"
done`;
const mountPointsMaxBytes = 1 << 20;
const messageMaxLength = 4096;

export const runsInSandbox = ({ status }: Pod): boolean =>
  status?.containerStatuses?.[0]?.containerID?.startsWith('sandbox://') === true;

/**
 * Returns true if `compose cp` should run as root in this pod. If the container has dropped DAC_OVERRIDE, only
 * Flotilla's own sandbox runtime can restore that capability. With other runtimes, the container's own user can then
 * access more of its files than root can.
 */
export function copiesAsRoot(pod: Pod): boolean {
  const { privileged, capabilities: { add = [], drop = [] } = {} } = pod.spec.containers[0]?.securityContext ?? {};
  const isDropped = drop.includes('DAC_OVERRIDE') || (drop.includes('ALL') && !add.includes('DAC_OVERRIDE'));
  return runsInSandbox(pod) || privileged === true || !isDropped;
}

/** @param options.hasOnlyMounts true if the pod shares a replica's volumes, but not its writable layer */
export function openContainerFiles(session: Session, pod: Pod, { hasOnlyMounts = false } = {}): ContainerFiles {
  let user = copiesAsRoot(pod) ? '0:0' : undefined;

  /**
   * Runs a shell script with arguments in the container.
   * @throws OperatingError `COMPOSE_COPY_FAILED` if the script fails
   */
  async function sh(
    [script = '', ...args]: readonly string[],
    {
      stdin,
      onStdout,
      signal,
    }: { stdin?: Readable; onStdout?: (bytes: Buffer) => Promise<unknown> | void; signal?: AbortSignal },
  ): Promise<void> {
    let message = '';
    const code = await runInPod(signal ? { ...session, signal: AbortSignal.any([signal, session.signal]) } : session, {
      pod,
      user,
      hasFileRights: true,
      stdin,
      command: ['sh', '-c', script, 'sh', ...args],
      onOutput(bytes, stream) {
        if (stream === 'stdout') return onStdout?.(bytes);
        message = (message + bytes.toString()).slice(0, messageMaxLength);
      },
    });
    // This is only a warning: GNU tar exits with 1 if a file changed while it was being read, but the archive is still
    // complete.
    // oxlint-disable-next-line mechanisms/no-error-text -- tar's exit code 1 has several meanings
    if (code === 1 && /^(tar: .*: file changed as we read it\n)+$/.test(message))
      return session.report(`warning: ${message.trim()}`);
    if (code === 127) throw copyFailure(`cp needs sh and tar in the image of ${pod.metadata.name}`);
    if (code !== 0)
      throw copyFailure(`copying failed in ${pod.metadata.name}: ${message.trim() || `exit code ${code}`}`);
  }

  /** Runs a script that prints paths, each followed by a NUL byte. */
  async function listPaths(command: readonly string[]): Promise<readonly string[]> {
    const output = new PassThrough();
    const listing = sh(command, { onStdout: (bytes) => void output.write(bytes) }).finally(() => output.end());
    const [bytes] = await Promise.all([readBytes(output, mountPointsMaxBytes), listing]);
    return bytes.toString().split('\0').slice(0, -1);
  }

  const files: ContainerFiles = {
    async describe(path, options) {
      let text = '';
      const onStdout = (bytes: Buffer): void => void (text = (text + bytes.toString()).slice(0, 2 * messageMaxLength));
      try {
        await sh([describeScript, path, options.follows ? 'follow' : ''], { onStdout });
      } catch (error) {
        if (errorCodeOf(error) !== 'EXEC_FORBIDDEN' || user === undefined) throw error;
        session.report("warning: copying as the container's user, because only an administrator can act as its root");
        user = undefined;
        return files.describe(path, options);
      }
      const [, type, found = ''] = /^(directory|file|absent) (\/.*)$/s.exec(text) ?? [];
      if (type === undefined) throw copyFailure(`the shell of ${pod.metadata.name} could not describe ${path}`);
      return { type: type as PathInfo['type'], path: found };
    },
    async *read({ type, path }, options) {
      const [directory, name] = type === 'directory' ? [path, '.'] : [posix.dirname(path), `./${posix.basename(path)}`];
      const [bytes, over] = [new PassThrough(), new AbortController()];
      const onStdout = (chunk: Buffer): Promise<unknown> | undefined => {
        const wasFull = bytes.writableNeedDrain;
        return bytes.write(chunk) || wasFull ? undefined : once(bytes, 'drain');
      };
      const script = options?.skipsMounts ? packRootScript : 'cd "$1" && exec tar -cf - "$2"';
      const packing = sh([script, directory, name], { onStdout, signal: over.signal });
      markHandled(
        packing.then(
          () => bytes.end(),
          (error: Error) => bytes.destroy(error),
        ),
      );
      try {
        yield* unpackEntries(bytes, (message) => session.report(`warning: ${message}`));
        await packing;
      } finally {
        over.abort();
      }
    },
    listMountPoints: () => listPaths([mountPointsScript]),
    async checkAvailable(path) {
      if (hasOnlyMounts) await checkInVolume(pod, path, (paths) => listPaths([realPathsScript, ...paths]));
    },
    async write(archive, directory) {
      const broken = new AbortController();
      archive.once('error', (error) => broken.abort(error));
      await sh(['cd "$1" && exec tar -xf -', directory], { stdin: archive, signal: broken.signal }).catch(
        (error: unknown) => {
          broken.signal.throwIfAborted();
          throw error;
        },
      );
    },
  };
  return files;
}

async function checkInVolume(
  pod: Pod,
  path: string,
  resolvePaths: (paths: readonly string[]) => Promise<readonly string[]>,
): Promise<void> {
  const mounts = pod.spec.containers[0]?.volumeMounts ?? [];
  const paths = [path, ...mounts.map(({ mountPath }) => mountPath)];
  const [real, ...points] = (await resolvePaths(paths)).map((one) => posix.join(one, '/'));
  const innermost = points.filter((point) => real?.startsWith(point)).toSorted((a, b) => b.length - a.length)[0];
  const mount = mounts.find((_, index) => innermost !== undefined && points[index] === innermost);
  const volume = pod.spec.volumes?.find(({ name }) => name === mount?.name);
  if (volume && !volume.emptyDir) return;
  const problem = `${path} is outside the volumes and bind mounts`;
  throw copyFailure(`${problem}, which are all that containerd keeps of a stopped service: start the service`);
}

/**
 * Starts a temporary pod that exposes the files of a stopped or exited replica, calls `use` with those files, and then
 * removes the pod.
 */
export async function withFilesPod(
  session: Session,
  { service, index }: { readonly service: ServiceState; readonly index: number },
  use: (files: ContainerFiles) => Promise<void>,
): Promise<void> {
  try {
    const pod = await startFilesPod(session, service, buildFilesPod(service, index));
    const { running, terminated, waiting } = stateOf(pod);
    if (!running) {
      const why = terminated?.message ?? waiting?.message ?? pod.status?.message ?? '';
      throw copyFailure(`can't reach the files of a stopped service, which needs sh in its image: ${why}`);
    }
    await use(openContainerFiles(session, pod, { hasOnlyMounts: !runsInSandbox(pod) }));
  } finally {
    await releaseFiles(session, service.object);
  }
}

const stateOf = ({ status }: Pod) => status?.containerStatuses?.[0]?.state ?? {};

/**
 * Starts the temporary pod that exposes a stopped service's files, replacing any earlier such pod. Returns the pod once
 * it is running or has failed.
 */
async function startFilesPod(session: Session, service: ServiceState, wanted: Pod): Promise<Pod> {
  const { api, signal } = session;
  await releaseFiles(session, service.object);
  let pod = await api.resource(pods).create(wanted);
  const hide = session.waits?.show(
    () => `the pod for the stopped service's files has not started (${stateOf(pod).waiting?.message ?? 'Pending'})`,
  );
  try {
    const isSettled = (current: Pod | undefined): boolean => {
      if (!current)
        throw new OperatingError('COMPOSE_BUSY', "the pod for the stopped service's files was deleted: try again");
      pod = current;
      const { running, terminated, waiting } = stateOf(pod);
      return (
        Boolean(running ?? terminated) || pod.status?.phase === 'Failed' || /Err|Invalid/.test(waiting?.reason ?? '')
      );
    };
    await awaitCondition(api, pods, isSettled, { ...pod.metadata, signal });
    return pod;
  } finally {
    hide?.();
  }
}
