/** The container's side of `compose cp`. It runs the image's `sh` and `tar`, as root if the user may. */
import { once } from 'node:events';
import { posix } from 'node:path';
import { PassThrough, type Readable } from 'node:stream';
import { type Pod, pods } from '@flotilla/api';
import { errorCodeOf, markHandled, sleep, systemClock } from '@flotilla/base';
import { type ServiceState, buildFilesPod, releaseFiles } from '@flotilla/compose/project';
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

export function openContainerFiles(session: Session, pod: Pod): ContainerFiles {
  let user: string | undefined = '0:0';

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
  const { api, signal, report } = session;
  const wanted = buildFilesPod(service, index);
  await releaseFiles(session, service.object);
  let pod = await api.resource(pods).create(wanted);
  const stateOf = () => pod.status?.containerStatuses?.[0]?.state ?? {};
  const hide = session.waits?.show(
    () => `the pod for the stopped service's files has not started (${stateOf().waiting?.message ?? 'Pending'})`,
  );
  try {
    while (!stateOf().running) {
      const { terminated, waiting } = stateOf();
      if (terminated || pod.status?.phase === 'Failed' || /Err|Invalid/.test(waiting?.reason ?? '')) {
        const why = terminated?.message ?? waiting?.message ?? pod.status?.message ?? '';
        throw copyFailure(`can't reach the files of a stopped service, which needs sh in its image: ${why}`);
      }
      await sleep(systemClock, pollMs, signal);
      pod = await api.resource(pods).get(pod.metadata, { signal });
    }
    hide?.();
    if (!pod.status?.containerStatuses?.[0]?.containerID?.startsWith('sandbox://'))
      report(
        'warning: with containerd, a service that does not run has only the files of its image, volumes and bind mounts',
      );
    await use(pod);
  } finally {
    hide?.();
    await releaseFiles(session, service.object);
  }
}
