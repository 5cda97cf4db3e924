/** The machine's programs that make worlds and pods: those of util-linux and iproute2. */
import { accessSync, constants } from 'node:fs';
import { delimiter, join } from 'node:path';

/** Program → package that has it. */
const tools: Readonly<Record<string, string>> = {
  unshare: 'util-linux',
  nsenter: 'util-linux',
  setpriv: 'util-linux',
  mount: 'util-linux',
  pivot_root: 'util-linux',
  ip: 'iproute2',
  hostname: 'hostname',
};

/** The directories of administration programs, which the PATH of an ordinary user often lacks. */
const path = '/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin';

/** The environment of these programs. It holds nothing that a pod's owner wrote, which could make them load a library. */
export function toolEnvironment(): NodeJS.ProcessEnv {
  return { PATH: path, LC_ALL: 'C' };
}

/** Packages that this machine lacks. */
export function missingPackages(): readonly string[] {
  const missing = Object.keys(tools).filter((tool) => !path.split(delimiter).some((bin) => isProgram(join(bin, tool))));
  return [...new Set(missing.map((tool) => tools[tool] ?? tool))];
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
