/** Rewrites a command so that it starts through `close-and-exec.pl`, or through `close-and-exec.sh` where there is no Perl. */
import type { SpawnOptions } from 'node:child_process';
import { accessSync, constants, statSync } from 'node:fs';
import { dirname, isAbsolute, join, resolve } from 'node:path';
import { OperatingError, errorCodeOf } from '../errors.ts';
import { readScript } from './script.ts';

export type CommandOptions = Pick<SpawnOptions, 'env' | 'uid' | 'gid' | 'stdio'> & {
  readonly cwd?: string;
  /** The child joins these cgroups before its program runs: the path of `cgroup.procs` or `tasks` in each hierarchy. */
  readonly cgroupFiles?: readonly string[];
};

export interface Command<Options extends CommandOptions> {
  readonly file: string;
  readonly args: readonly string[];
  readonly options: Options;
}

const perlScript = readScript(new URL('./close-and-exec.pl', import.meta.url));
const shellScript = readScript(new URL('./close-and-exec.sh', import.meta.url));
const descriptorDirectory = process.platform === 'linux' ? '/proc/self/fd' : '/dev/fd';

/** On macOS libuv spawns with POSIX_SPAWN_CLOEXEC_DEFAULT, unless it has to change the user. Windows handles are not inherited by default. */
export function needsWrapper({ uid, gid }: CommandOptions): boolean {
  return process.platform === 'darwin' ? (uid ?? gid) !== undefined : process.platform !== 'win32';
}

/**
 * @param statusFd a descriptor of the child that receives errno if the exec fails
 * @throws OperatingError `SPAWN_UNSUPPORTED`
 */
export function wrapCommand<Options extends CommandOptions>(
  command: Command<Options>,
  statusFd?: number,
): Command<Options> {
  const { file, args, options } = command;
  if (!needsWrapper(options)) return command;
  const { env = process.env, cwd = '.', uid, gid, stdio, cgroupFiles = [] } = options;
  const found = lookUpProgram(file, { path: env['PATH'] ?? '/bin:/usr/bin', cwd });
  // These paths make Node fail as it would for the program. Spawning the program itself would leak if it appeared meanwhile.
  if (found !== 'found') return { file: found === 'EACCES' ? '/' : join(descriptorDirectory, 'none'), args, options };

  const kept = (Array.isArray(stdio) ? stdio : []).flatMap((one, fd) =>
    fd > 2 && (one ?? 'ignore') !== 'ignore' ? [fd] : [],
  );
  const descriptors = [descriptorDirectory, [0, 1, 2, ...kept.filter((fd) => fd !== statusFd)].join(' ')];
  const cgroups = cgroupFiles.join('\n');
  const variables = Object.entries(env).filter(([, value]) => value !== undefined);
  // The interpreter must not act on PERL5OPT, BASH_ENV, LD_PRELOAD or the locale, so the variables travel under other names. Our own
  // also keep theirs: the process runtime finds a container's processes by one of them.
  const wrapperEnv = Object.fromEntries([
    ...variables.filter(([name]) => name.startsWith('FLOTILLA_')),
    ...variables.map(([name, value], index) => [`V${index}`, `${name}=${value}`] as const),
  ]);

  const { name, path } = (interpreter ??= findInterpreter());
  if (name === 'perl') {
    const numbers = [statusFd, uid, gid].map((number) => String(number ?? ''));
    return {
      file: path,
      args: ['-e', perlScript, '--', ...descriptors, cgroups, ...numbers, file, ...args],
      options: { ...options, env: wrapperEnv, uid: undefined, gid: undefined },
    };
  }
  const references = variables.map((_, index) => `"$V${index}"`).join(' ');
  const envProgram = findSystemProgram('env') ?? join(dirname(path), 'env');
  // Bash reads ~/.bashrc when its standard input is a socket, as Node's pipes are.
  const shell = name === 'bash' ? '--norc' : 'ash';
  return {
    file: path,
    args: [shell, '-c', shellScript, 'sh', ...descriptors, cgroups, envProgram, references, file, ...args],
    options: { ...options, env: wrapperEnv },
  };
}

let interpreter: { readonly name: string; readonly path: string } | undefined;

function findInterpreter(): NonNullable<typeof interpreter> {
  for (const name of ['perl', 'bash', 'busybox']) {
    const path = findSystemProgram(name);
    if (path !== undefined) return { name, path };
  }
  throw new OperatingError(
    'SPAWN_UNSUPPORTED',
    'cannot start a process without leaking open files to it: install perl, bash or busybox',
  );
}

/** System directories come first: a version manager's shim in PATH needs the environment that the wrapper withholds. */
function findSystemProgram(name: string): string | undefined {
  const directories = ['/usr/bin', '/bin', ...(process.env['PATH'] ?? '').split(':').filter((one) => isAbsolute(one))];
  return directories.map((directory) => join(directory, name)).find((path) => check(path) === 'found');
}

type Lookup = 'found' | 'ENOENT' | 'EACCES';

/** Searches for a program as execvp(3) does. `path` is the value of PATH. */
export function lookUpProgram(file: string, { path, cwd }: { readonly path: string; readonly cwd: string }): Lookup {
  let result: Lookup = 'ENOENT';
  for (const directory of file.includes('/') ? [''] : path.split(':')) {
    const one = check(resolve(cwd, directory, file));
    if (one === 'found') return one;
    if (one === 'EACCES') result = one;
  }
  return result;
}

function check(path: string): Lookup {
  try {
    const stats = statSync(path, { throwIfNoEntry: false });
    if (!stats) return 'ENOENT';
    accessSync(path, constants.X_OK);
    return stats.isFile() ? 'found' : 'EACCES';
  } catch (error) {
    return errorCodeOf(error) === 'EACCES' ? 'EACCES' : 'ENOENT';
  }
}
