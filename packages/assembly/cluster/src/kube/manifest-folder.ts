/**
 * Applies a folder of manifests at the start, and each file again when it changes. What fails is retried, and holds up
 * neither the start nor other objects. As in k3s, removing a file deletes nothing.
 *
 * It polls: file watches miss a folder that is replaced, the targets of symlinks, and shared folders of virtual machines.
 */
import { readdir, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { type Clock, errorMessageOf, sleep, timeoutSignal } from '@flotilla/base';
import type { KubeConnection } from './connection.ts';
import { discoverResources } from './discovery.ts';
import { isManifestName } from './manifest-files.ts';
import { type Manifest, readManifests } from './manifests.ts';
import { applyUnlessOutdated } from './newest-manifest.ts';
import { inApplyOrder, serverSideApply } from './server-side-apply.ts';

export interface ManifestFolderOptions {
  readonly folder: string;
  /** Called for each batch of files, because certificates are renewed. */
  readonly connect: () => KubeConnection | Promise<KubeConnection>;
  /** This machine's name, if other servers apply folders of their own to the same cluster. The newest file of an object then wins. */
  readonly server?: string;
  /** Formats a path for a message. Default: as it is. */
  readonly showPath?: (path: string) => string;
  readonly tell: (line: string) => void;
  /** Gets undefined when all is applied. */
  readonly onProblem: (problem: string | undefined) => void;
  readonly clock: Clock;
  readonly signal: AbortSignal;
}

/** One version of a file. */
interface ManifestFile {
  readonly path: string;
  readonly version: string;
  /** The objects that are not applied yet. Undefined until the file has been read. */
  pending?: Set<Manifest>;
  problem?: string | undefined;
  attempts: number;
  dueAtMs: number;
}

const pollMs = 1_000;
const maxRetryMs = 30_000;
/** Longer than a webhook may take. */
const requestTimeoutMs = 40_000;

/** Runs until the signal is aborted. Never rejects. */
export async function followManifestFolder(options: ManifestFolderOptions): Promise<void> {
  const { folder, tell, onProblem, clock, signal, showPath = String } = options;
  let files: readonly ManifestFile[] = [];
  while (!signal.aborted) {
    try {
      const known = new Map(files.map((file) => [file.path + file.version, file]));
      files = (await filesIn(folder)).map((file) => known.get(file.path + file.version) ?? file);
      const due = files.filter(({ dueAtMs }) => dueAtMs <= clock.monotonicMs());
      if (due.length > 0) await applyFiles(due, options);
      for (const file of due) {
        const retryMs = Math.min(maxRetryMs, pollMs * 2 ** file.attempts++);
        file.dueAtMs = file.problem === undefined ? Infinity : clock.monotonicMs() + retryMs;
        if (file.problem === undefined) tell(`applied ${showPath(file.path)}`);
      }
      // A first failure is common: a file is half written, or a new kind is not served yet.
      const [first, ...others] = files.flatMap(({ problem, attempts }) => (attempts > 1 && problem) || []);
      onProblem(others.length > 0 ? `${first} (and ${others.length} more)` : first);
    } catch (error) {
      onProblem(`the manifests in ${showPath(folder)} can't be applied: ${errorMessageOf(error)}`);
    }
    await sleep(clock, pollMs, signal);
  }
}

/** In the order of their names, with those of subfolders. Hidden files are left out: editors keep their drafts in such. */
async function filesIn(folder: string): Promise<readonly ManifestFile[]> {
  const entries = (await readdir(folder, { withFileTypes: true })).filter(({ name }) => !name.startsWith('.'));
  const files: ManifestFile[] = [];
  for (const entry of entries.sort((a, b) => (a.name < b.name ? -1 : 1))) {
    const path = join(folder, entry.name);
    if (entry.isDirectory()) files.push(...(await filesIn(path)));
    else if (isManifestName(entry.name)) {
      // Reading a FIFO would block the whole process. A broken link is reported when it is read.
      const version = await stat(path).then(
        (one) => one.isFile() && `:${one.ino}:${one.ctimeMs}:${one.size}`,
        errorMessageOf,
      );
      if (version !== false) files.push({ path, version, attempts: 0, dueAtMs: 0 });
    }
  }
  return files;
}

async function applyFiles(files: readonly ManifestFile[], options: ManifestFolderOptions): Promise<void> {
  const { server, clock, showPath = String } = options;
  const fileOf = new Map(files.flatMap((file) => pendingOf(file).map((manifest) => [manifest, file] as const)));
  const opened = await options.connect();
  const connection: KubeConnection = {
    ...opened,
    send: (request) =>
      opened.send({ ...request, signal: AbortSignal.any([options.signal, timeoutSignal(requestTimeoutMs)]) }),
  };
  try {
    const how = {
      resources: await discoverResources(connection),
      namespace: 'default',
      fieldManager: 'flotilla-manifests',
    };
    for (const manifest of inApplyOrder([...fileOf.keys()])) {
      const file = fileOf.get(manifest) as ManifestFile;
      const applying =
        server === undefined
          ? serverSideApply(connection, manifest, how)
          : stat(file.path).then(({ mtimeMs: modifiedMs }) =>
              applyUnlessOutdated(connection, manifest, { ...how, server, modifiedMs, nowMs: clock.wallMs() }),
            );
      await applying.then(
        () => file.pending?.delete(manifest),
        (error: unknown) =>
          (file.problem ??= `${showPath(file.path)}: ${manifest.kind} ${manifest.name}: ${errorMessageOf(error)}`),
      );
    }
  } finally {
    connection.close();
  }
}

function pendingOf(file: ManifestFile): readonly Manifest[] {
  try {
    file.problem = undefined;
    file.pending ??= new Set(readManifests(file.path));
    return [...file.pending];
  } catch (error) {
    file.problem = errorMessageOf(error).split('\n')[0];
    return [];
  }
}
