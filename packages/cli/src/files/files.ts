/**
 * Implements `flotilla files rm` and `flotilla files chown`, which act on files that containers created under the
 * user's subordinate user IDs.
 */
import { type SubordinateFiles, selectSubordinateFiles, visitSubordinateFiles } from '@flotilla/local-cluster';
import { pathWord } from '../cluster-choice/hints.ts';
import { confirmLoss } from '../terminal/ask.ts';
import type { ProgramContext } from '../terminal/context.ts';

export interface FilesFlags {
  readonly from?: number;
  readonly yes?: boolean;
}

type Action = 'remove' | 'chown';

const countFiles = (count: number): string => (count === 1 ? '1 file' : `${count} files`);

/**
 * Removes or takes ownership of the containers' files under each path, after asking for confirmation.
 * @throws OperatingError `INVALID_OPTIONS` if a path or `--from` is invalid
 * @throws OperatingError `NOT_CONFIRMED` if the user does not confirm
 * @throws OperatingError `OWNERS_FAILED` if the files cannot be changed
 */
export async function runFiles(
  action: Action,
  { paths, from: uid, yes = false }: FilesFlags & { readonly paths: readonly string[] },
  { screen, signal }: ProgramContext,
): Promise<void> {
  // All paths are checked before any file is changed.
  for (const files of paths.map((path) => selectSubordinateFiles(path, uid))) {
    const place = pathWord(files.path);
    const isConfirmed = yes || (await confirm(action, files, signal));
    const { matching, others } = await visitSubordinateFiles(isConfirmed ? action : 'count', files, signal);
    if (action === 'chown') screen.write(`${place}: you now own ${countFiles(matching)} more\n`);
    else
      screen.write(
        `${place}: removed ${countFiles(matching)}${others > 0 ? `, and kept ${others} of yours or of other users` : ''}\n`,
      );
  }
}

/**
 * Asks the user to confirm the action, and returns true if they do. Returns false without asking if no files match.
 * @throws OperatingError `NOT_CONFIRMED` if the user declines, or if there is no terminal to ask on
 */
async function confirm(action: Action, files: SubordinateFiles, signal: AbortSignal): Promise<boolean> {
  const { matching } = await visitSubordinateFiles('count', files, signal);
  if (matching === 0) return false;
  const what = `${action === 'remove' ? 'remove' : 'make you the owner of'} ${countFiles(matching)} in ${pathWord(files.path)}`;
  await confirmLoss({ action: `${what}, which no container should be using`, yes: false });
  return true;
}
