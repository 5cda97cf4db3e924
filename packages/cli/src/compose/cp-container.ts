/** The container's side of `compose cp`. It runs the image's `sh` and `tar`, as root if the user may. */
import { once } from 'node:events';
import { posix } from 'node:path';
import { PassThrough, type Readable } from 'node:stream';
import { type Pod, pods } from '@flotilla/api';
import { errorCodeOf, markHandled, sleep, systemClock } from '@flotilla/base';
import { type ServiceState, buildFilesPod, findLastImageId, releaseFiles } from '@flotilla/compose/project';
import { runInPod } from './exec.ts';
import type { Session } from './session.ts';
import { type Entry, copyFailure, unpackEntries } from './cp-entries.ts';

export interface PathInfo {
  readonly type: 'directory' | 'file' | 'absent';
  /** The path itself, or where its link leads. */
  readonly path: string;
}

export interface ContainerFiles {
  /** @param follows whether a link at the end of the path is followed; if it is not, it counts as a file */
  describe(path: string, options: { readonly follows: boolean }): Promise<PathInfo>;
  /** Yields a file or a tree, and ends normally only if all of it was read. */
  read(source: PathInfo): AsyncIterable<Entry>;
  /** Unpacks a tar archive in a directory that exists. */
  write(archive: Readable, directory: string): Promise<void>;
}

/** Arguments: the path, and a word if a link is followed. */
const describeScript = `
command -v tar >/dev/null || exit 127
path=$1
if [ -L "$path" ] && [ -n "$2" ]; then path=$(readlink -f "$path") || exit 1; fi
if [ -L "$path" ]; then type=file; elif [ -d "$path" ]; then type=directory; elif [ -e "$path" ]; then type=file; else type=absent; fi
printf '%s %s' "$type" "$path"`;
const messageMaxLength = 4096;

const runsInSandbox = ({ status }: Pod): boolean =>
  status?.containerStatuses?.[0]?.containerID?.startsWith('sandbox://') === true;

/** Only the sandbox can give root back its rights over files. Without those, the container's own user reaches more of its files. */
export function copiesAsRoot(pod: Pod): boolean {
  const { privileged, capabilities: { add = [], drop = [] } = {} } = pod.spec.containers[0]?.securityContext ?? {};
  const isDropped = drop.includes('DAC_OVERRIDE') || (drop.includes('ALL') && !add.includes('DAC_OVERRIDE'));
  return runsInSandbox(pod) || privileged === true || !isDropped;
}

export function openContainerFiles(session: Session, pod: Pod): ContainerFiles {
  let user = copiesAsRoot(pod) ? '0:0' : undefined;

  /** @throws OperatingError `COMPOSE_COPY_FAILED` unless the script succeeds */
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
    // GNU tar exits with 1 after a complete archive, if a program has written to one of its files meanwhile.
    if (code === 1 && /^(tar: .*: file changed as we read it\n)+$/.test(message))
      return session.report(`warning: ${message.trim()}`);
    if (code === 127) throw copyFailure(`cp needs sh and tar in the image of ${pod.metadata.name}`);
    if (code !== 0)
      throw copyFailure(`copying failed in ${pod.metadata.name}: ${message.trim() || `exit code ${code}`}`);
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
    async *read({ type, path }) {
      const [directory, name] = type === 'directory' ? [path, '.'] : [posix.dirname(path), `./${posix.basename(path)}`];
      const [bytes, over] = [new PassThrough(), new AbortController()];
      const onStdout = (chunk: Buffer): Promise<unknown> | undefined => {
        const wasFull = bytes.writableNeedDrain;
        return bytes.write(chunk) || wasFull ? undefined : once(bytes, 'drain');
      };
      const packing = sh(['cd "$1" && exec tar -cf - "$2"', directory, name], { onStdout, signal: over.signal });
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

const pollMs = 100;

/** Calls `use` with a running pod that has the files of a replica which is stopped or has exited. */
export async function withFilesPod(
  session: Session,
  { service, index }: { readonly service: ServiceState; readonly index: number },
  use: (pod: Pod) => Promise<void>,
): Promise<void> {
  const [imageId, { image }] = [findLastImageId(service, index), service.object.spec.task];
  const start = (id?: string) => startFilesPod(session, service, buildFilesPod(service, index, id));
  try {
    let pod = await start(imageId);
    if (stateOf(pod).waiting?.reason === 'ErrImageNeverPull') {
      pod = await start();
      session.report(
        `warning: ${image} is no longer the image that the service ran. You see the files that it wrote on top of the new image. ` +
          'Those outside volumes and bind mounts are deleted when it starts again',
      );
    }
    const { running, terminated, waiting } = stateOf(pod);
    if (!running) {
      const why = terminated?.message ?? waiting?.message ?? pod.status?.message ?? '';
      throw copyFailure(`can't reach the files of a stopped service, which needs sh in its image: ${why}`);
    }
    if (!runsInSandbox(pod))
      session.report(
        'warning: with containerd, a service that does not run has only the files of its image, volumes and bind mounts',
      );
    await use(pod);
  } finally {
    await releaseFiles(session, service.object);
  }
}

const stateOf = ({ status }: Pod) => status?.containerStatuses?.[0]?.state ?? {};

/** Replaces any earlier pod for the service's files. Returns the new one once it runs or has failed. */
async function startFilesPod(session: Session, service: ServiceState, wanted: Pod): Promise<Pod> {
  const { api, signal } = session;
  await releaseFiles(session, service.object);
  let pod = await api.resource(pods).create(wanted);
  const hide = session.waits?.show(
    () => `the pod for the stopped service's files has not started (${stateOf(pod).waiting?.message ?? 'Pending'})`,
  );
  try {
    for (;;) {
      const { running, terminated, waiting } = stateOf(pod);
      if (running || terminated || pod.status?.phase === 'Failed' || /Err|Invalid/.test(waiting?.reason ?? ''))
        return pod;
      await sleep(systemClock, pollMs, signal);
      pod = await api.resource(pods).get(pod.metadata, { signal });
    }
  } finally {
    hide?.();
  }
}
