/**
 * Tar archives of files that containers wrote. The system's `tar` runs as root in a user namespace with the cluster's
 * mapping, so it reads the files of subordinate ids, and an archive has the owners that containers see.
 */
import { once } from 'node:events';
import { chmodSync, existsSync, lstatSync, mkdtempSync, readdirSync, renameSync } from 'node:fs';
import { basename, dirname, join, resolve } from 'node:path';
import { text } from 'node:stream/consumers';
import { OperatingError, codeOf } from '@flotilla/base';
import { spawn } from '@flotilla/base/child-process';
import { removeTree } from './remove-tree.ts';
import { toolEnvironment } from './tools.ts';
import { hasSubordinateIds, newUserNamespaceArgs } from './user-namespace.ts';

export interface ArchiveOptions {
  /** `-` is standard input or output. */
  readonly archive: string;
  readonly signal: AbortSignal;
}

/**
 * Compresses if the archive's name says so. An existing file is replaced only by a complete archive.
 * @returns the warnings of `tar`, such as that a file changed while it was read
 * @throws OperatingError `ARCHIVE_FAILED`
 */
export async function packTree(directory: string, { archive, signal }: ArchiveOptions): Promise<string> {
  // GNU tar exits with 1 for a file that changed.
  const options = { directory, signal, maxCode: process.platform === 'linux' ? 1 : 0 };
  if (archive === '-') return runTar(['-cf', '-', '.'], options);
  const target = resolve(archive);
  if (!existsSync(`${dirname(target)}/`))
    throw new OperatingError('ARCHIVE_FAILED', `there is no directory ${dirname(target)}: create it first`);
  // A link, a device or a pipe must not be replaced.
  if (lstatSync(target, { throwIfNoEntry: false })?.isFile() === false) return runTar(['-caf', target, '.'], options);
  const draft = join(mkdtempSync(join(dirname(target), '.export-')), basename(target));
  try {
    const warnings = await runTar(['-caf', draft, '.'], options);
    chmodSync(draft, 0o600);
    renameSync(draft, target);
    return warnings;
  } finally {
    await removeTree(dirname(draft));
  }
}

/**
 * Replaces a directory by the content of an archive. It stays as it is unless all was unpacked.
 * @param confirm called just before the replacement, which it prevents by throwing
 * @throws OperatingError `ARCHIVE_FAILED`
 */
export async function unpackTree(
  directory: string,
  { archive, signal }: ArchiveOptions,
  confirm: () => Promise<void>,
): Promise<void> {
  const draft = mkdtempSync(join(dirname(directory), '.import-'));
  try {
    // Containers run as users of their own. An entry for `.` overrides this.
    chmodSync(draft, 0o777);
    const args = ['-xpf', archive === '-' ? archive : resolve(archive)];
    const output = await runTar(args, { directory: draft, signal, maxCode: 0, reportsEnd: true });
    if (output.includes('** End of File **')) throw new OperatingError('ARCHIVE_FAILED', 'the archive is incomplete');
    if (!mayHaveFiles(draft) && mayHaveFiles(directory))
      throw new OperatingError('ARCHIVE_FAILED', 'the archive has no files');
    await confirm();
    renameSync(directory, `${draft}.old`);
    renameSync(draft, directory);
    await removeTree(`${draft}.old`);
  } finally {
    await removeTree(draft);
  }
}

/** Also true for a directory that a container has closed to this user. */
export function mayHaveFiles(directory: string): boolean {
  try {
    return readdirSync(directory).length > 0;
  } catch (error) {
    if (codeOf(error) !== 'EACCES') throw error;
    return true;
  }
}

interface TarOptions {
  readonly directory: string;
  readonly signal: AbortSignal;
  /** The highest exit code that counts as success. */
  readonly maxCode: number;
  /** GNU tar accepts an archive that was cut between two files. With this, its output says so. */
  readonly reportsEnd?: boolean;
}

/** `tar -C` would interpret backslashes in the path. */
const inDirectory = 'cd "$0" || exit 2; exec tar --numeric-owner "$@"';

async function runTar(args: readonly string[], options: TarOptions): Promise<string> {
  const { directory, signal, maxCode, reportsEnd = false } = options;
  // Other tars ignore the variable.
  const script = reportsEnd ? `export TAR_OPTIONS=--block-number; ${inDirectory} >&2` : inDirectory;
  const asRoot = hasSubordinateIds() ? ['unshare', ...newUserNamespaceArgs()] : [];
  const [program = '', ...argv] = [...asRoot, 'sh', '-c', script, directory, ...args];
  signal.throwIfAborted();
  const child = spawn(program, argv, { env: toolEnvironment(), stdio: ['inherit', 'inherit', 'pipe'] });
  const kill = (): void => void child.kill();
  signal.addEventListener('abort', kill);
  const [output] = await Promise.all([text(child.stderr), once(child, 'exit')]).finally(() =>
    signal.removeEventListener('abort', kill),
  );
  if ((child.exitCode ?? Infinity) <= maxCode) return output;
  throw new OperatingError('ARCHIVE_FAILED', output.replace(/^block \d+: .*\n/gm, '').trim() || 'tar was interrupted');
}
