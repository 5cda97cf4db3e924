/** The machine's programs that containers see. */
import { existsSync, realpathSync, statSync } from 'node:fs';
import { isAbsolute, join } from 'node:path';
import { defaultPath, isSeenByContainers } from './container-root.ts';

export function hasProgram(program: string): boolean {
  // Containers always have the Node that runs this process, wherever it is installed.
  if (program === 'node') return true;
  if (program.includes('/')) return isAbsolute(program) && isSeenByContainers(program) && isProgram(program);
  return defaultPath.split(':').some((directory) => isProgram(join(directory, program)));
}

function isProgram(path: string): boolean {
  const stat = statSync(path, { throwIfNoEntry: false });
  return stat?.isFile() === true && (stat.mode & 0o111) !== 0;
}

/** Returns those of the paths that containers would see, without links, and none that lies below another. */
export function pathsToCover(privatePaths: readonly string[]): readonly string[] {
  const real = new Set(privatePaths.filter((path) => existsSync(path)).map((path) => realpathSync(path)));
  const seen = [...real].filter((path) => isSeenByContainers(path) && !holdsPrograms(path));
  return seen.filter((path) => !seen.some((other) => path.startsWith(`${other}/`)));
}

/** The homes of system accounts are directories such as /usr/sbin. */
function holdsPrograms(path: string): boolean {
  return defaultPath.split(':').some((directory) => `${directory}/`.startsWith(`${path}/`));
}
