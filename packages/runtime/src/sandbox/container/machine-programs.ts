/** The machine's programs that containers see. */
import { statSync } from 'node:fs';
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
