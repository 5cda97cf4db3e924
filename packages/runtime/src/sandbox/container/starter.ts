/**
 * The host programs that start an image's program: a shell to find it, `env` to set its environment, and `setpriv` to
 * drop the last capabilities. They come with their own libraries and dynamic loader, because an image may have
 * different ones or none. They run as the container's user.
 */
import { createHash } from 'node:crypto';
import { chmodSync, copyFileSync, existsSync, mkdirSync, realpathSync, renameSync, rmSync, statSync } from 'node:fs';
import { basename, join } from 'node:path';
import { OperatingError } from '@flotilla/base';
import { runProgramSync } from '@flotilla/base/child-process';
import { toolEnvironment } from '@flotilla/linux';

/** Directory of the starter's programs in a container. */
export const starterPath = '/dev/.start';

/** A script fragment that runs one of these programs. */
export function starterCommand(program: 'sh' | 'env' | 'setpriv'): string {
  return `${starterPath}/loader --library-path ${starterPath} ${starterPath}/${program}`;
}

/**
 * Copies the programs below `directory`, unless they are there already.
 * @throws OperatingError `STARTER_FAILED`
 */
export function makeStarter(directory: string): string {
  const { loader, libraries } = librariesOf(['/bin/sh', '/usr/bin/env', '/usr/bin/setpriv']);
  const programs = { sh: '/bin/sh', env: '/usr/bin/env', setpriv: '/usr/bin/setpriv', loader };
  const files = new Map([...Object.entries(programs), ...libraries]);
  const versions = [...files.values()].map((path) => `${realpathSync(path)} ${statSync(path).mtimeMs}`);
  const path = join(
    directory,
    `starter-${createHash('sha256').update(versions.join('\n')).digest('hex').slice(0, 16)}`,
  );
  if (existsSync(path)) return path;
  const draft = `${path}.new`;
  rmSync(draft, { recursive: true, force: true });
  mkdirSync(draft, { recursive: true });
  chmodSync(draft, 0o755);
  for (const [name, source] of files) {
    copyFileSync(source, join(draft, name));
    chmodSync(join(draft, name), 0o755);
  }
  renameSync(draft, path);
  return path;
}

/** From lines such as `libc.so.6 => /lib/libc.so.6 (0x7f…)`, and `/lib64/ld-linux-x86-64.so.2 (0x7f…)` for the loader. */
function librariesOf(programs: readonly string[]) {
  const { stdout, stderr } = runProgramSync(['ldd', ...programs], { env: toolEnvironment() });
  const found = [...stdout.matchAll(/^\s+(?:(\S+) => )?(\/\S+) \(0x/gm)];
  const loader = found.find(([, name]) => name === undefined)?.[2];
  if (loader === undefined) {
    throw new OperatingError('STARTER_FAILED', 'ldd did not list the libraries of /bin/sh', { cause: stderr });
  }
  const libraries = found.flatMap(([, name, path = '']) =>
    name === undefined ? [] : [[basename(name), path] as const],
  );
  return { loader, libraries };
}
