/** Finds the host programs that are needed to create namespaces and pods, mostly from util-linux and iproute2. */
import { accessSync, constants } from 'node:fs';
import { delimiter, join } from 'node:path';

/** Maps each required program to the package that provides it. */
const tools: Readonly<Record<string, string>> = {
  unshare: 'util-linux',
  nsenter: 'util-linux',
  prlimit: 'util-linux',
  setpriv: 'util-linux',
  mount: 'util-linux',
  ip: 'iproute2',
  perl: 'perl',
};

/** The PATH for host programs. It includes the sbin directories, which an ordinary user's PATH often lacks. */
const path = '/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin';

/**
 * Returns the environment for running host programs. It contains no variables from a pod spec, because those could make
 * a host program load a library.
 */
export function toolEnvironment(): NodeJS.ProcessEnv {
  return { PATH: path, LC_ALL: 'C' };
}

/**
 * Returns the required packages that are not installed.
 * @param more additional required programs, each mapped to its package
 */
export function missingPackages(more: typeof tools = {}): readonly string[] {
  const wanted = { ...tools, ...more };
  const missing = Object.keys(wanted).filter((tool) => !isInstalled(tool));
  return [...new Set(missing.map((tool) => wanted[tool] ?? tool))];
}

/** True if the program is on the PATH of `toolEnvironment`. */
export function isInstalled(program: string): boolean {
  return findTool(program) !== undefined;
}

/**
 * Returns the absolute path of a program on the PATH of `toolEnvironment`, for a caller that must start it with the
 * user's environment.
 */
export function findTool(program: string): string | undefined {
  return path
    .split(delimiter)
    .map((bin) => join(bin, program))
    .find(isProgram);
}

function isProgram(file: string): boolean {
  try {
    accessSync(file, constants.X_OK);
    return true;
  } catch {
    // The program is missing here or not executable. Either way, try the next directory.
    return false;
  }
}
