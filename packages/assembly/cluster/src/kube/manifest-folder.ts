/**
 * Applies a folder of manifests at startup, and reapplies each file when it changes. A failed object is retried, and
 * blocks neither the startup nor other objects. As in k3s, removing a file does not delete its objects.
 *
 * The folder is polled, because file watches miss a replaced folder, changes to symlink targets, and changes in the
 * shared folders of virtual machines.
 */
import { readdir, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { type Clock, errorMessageOf, repeat } from '@flotilla/base';
import type { ApiClient } from '@flotilla/api-client';
import { discoverResources, explainApiError } from '@flotilla/api-client/rest';
import { isManifestName } from './manifest-files.ts';
import { type Manifest, readManifests } from './manifests.ts';
import { applyUnlessOutdated } from './newest-manifest.ts';
import { inApplyOrder, serverSideApply } from './server-side-apply.ts';

export interface ManifestFolderOptions {
  readonly folder: string;
  /**
   * Creates a client of the API server. It is called for each batch of files, so that renewed certificates are picked
   * up.
   */
  readonly connect: (limits: { readonly timeoutMs: number }) => ApiClient | Promise<ApiClient>;
  /**
   * This machine's name. Set it if several servers apply their folders to the same cluster. If their files differ for
   * an object, the newest file then wins.
   */
  readonly server?: string;
  /** Formats a path for use in a message. Default: the path is shown unchanged. */
  readonly showPath?: (path: string) => string;
  readonly tell: (line: string) => void;
  /**
   * Called with an error message when a manifest file cannot be applied, and with undefined when all files have been
   * applied.
   */
  readonly onProblem: (problem: string | undefined) => void;
  readonly clock: Clock;
  readonly signal: AbortSignal;
}

/** The apply state of one version of a manifest file. */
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
/** Timeout for each API request. It is longer than the maximum timeout of an admission webhook. */
const requestTimeoutMs = 40_000;

/** Polls the folder and applies new and changed files until the signal is aborted. Never rejects. */
export async function followManifestFolder(options: ManifestFolderOptions): Promise<void> {
  const { folder, tell, onProblem, clock, signal, showPath = String } = options;
  let files: readonly ManifestFile[] = [];
  const round = async (): Promise<void> => {
    try {
      const known = new Map(files.map((file) => [file.path + file.version, file]));
      files = (await filesIn(folder)).map((file) => known.get(file.path + file.version) ?? file);
      const due = files.filter(({ dueAtMs }) => dueAtMs <= clock.monotonicMs());
      if (due.length > 0) await applyFiles(due, options);
      for (const file of due) {
        const backoffMs = Math.min(maxRetryMs, pollMs * 2 ** file.attempts++);
        file.dueAtMs = file.problem === undefined ? Infinity : clock.monotonicMs() + backoffMs;
        if (file.problem === undefined) tell(`applied ${showPath(file.path)}`);
      }
      // Report a file only after its second failure. A first failure is common, because the file may be half written or
      // a new kind may not be served yet.
      const [first, ...others] = files.flatMap(({ problem, attempts }) => (attempts > 1 && problem) || []);
      onProblem(others.length > 0 ? `${first} (and ${others.length} more)` : first);
    } catch (error) {
      onProblem(`the manifests in ${showPath(folder)} can't be applied: ${errorMessageOf(explainApiError(error))}`);
    }
  };
  await repeat(round, { clock, signal, periodMs: pollMs });
}

/**
 * Lists the manifest files in a folder and its subfolders, sorted by name. Hidden files are skipped because editors use
 * them for drafts.
 */
async function filesIn(folder: string): Promise<readonly ManifestFile[]> {
  const entries = (await readdir(folder, { withFileTypes: true })).filter(({ name }) => !name.startsWith('.'));
  const files: ManifestFile[] = [];
  for (const entry of entries.sort((a, b) => (a.name < b.name ? -1 : 1))) {
    const path = join(folder, entry.name);
    if (entry.isDirectory()) files.push(...(await filesIn(path)));
    else if (isManifestName(entry.name)) {
      // Skip anything but regular files, because reading a FIFO would block the whole process. A broken symlink is
      // kept, and reported when it is read.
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
  const { server, clock, signal, showPath = String } = options;
  const fileOf = new Map(files.flatMap((file) => pendingOf(file).map((manifest) => [manifest, file] as const)));
  const client = await options.connect({ timeoutMs: requestTimeoutMs });
  const close = (): void => client.close();
  signal.addEventListener('abort', close);
  try {
    const how = {
      resources: (await discoverResources(client, { signal })).allVersions,
      namespace: 'default',
      fieldManager: 'flotilla-manifests',
    };
    for (const manifest of inApplyOrder([...fileOf.keys()])) {
      const file = fileOf.get(manifest) as ManifestFile;
      const applying =
        server === undefined
          ? serverSideApply(client, manifest, how)
          : stat(file.path).then(({ mtimeMs: modifiedMs }) =>
              applyUnlessOutdated(client, manifest, { ...how, server, modifiedMs, nowMs: clock.wallMs() }),
            );
      await applying.then(
        () => file.pending?.delete(manifest),
        (error: unknown) =>
          (file.problem ??= `${showPath(file.path)}: ${manifest.kind} ${manifest.name}: ${errorMessageOf(explainApiError(error))}`),
      );
    }
  } finally {
    signal.removeEventListener('abort', close);
    close();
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
