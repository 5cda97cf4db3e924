/**
 * Rewrites a command to start through a wrapper script that closes inherited file descriptors and then execs the
 * program. The wrapper is `close-and-exec.pl`, or `close-and-exec.sh` if Perl is not installed.
 */
import type { SpawnOptions } from 'node:child_process';
import { accessSync, constants, statSync } from 'node:fs';
import { dirname, isAbsolute, join, resolve } from 'node:path';
import { OperatingError, errorCodeOf } from '../errors.ts';
import { readScript } from './script.ts';

export type CommandOptions = Pick<SpawnOptions, 'env' | 'uid' | 'gid' | 'stdio'> & {
  readonly cwd?: string;
  /**
   * The cgroups that the child joins before its program is executed, given as the path of the `cgroup.procs` or `tasks`
   * file in each hierarchy.
   */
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

/**
 * Returns true if a child needs the wrapper script, which keeps it from inheriting this process's file descriptors. On
 * macOS, libuv prevents that with POSIX_SPAWN_CLOEXEC_DEFAULT unless it has to change the user or group. On Windows,
 * handles are not inherited by default.
 */
export function needsWrapper({ uid, gid }: CommandOptions): boolean {
  return process.platform === 'darwin' ? (uid ?? gid) !== undefined : process.platform !== 'win32';
}

/**
 * Returns a command that runs the given command through the wrapper script, or the command itself if no wrapper is
 * needed.
 * @param statusFd a file descriptor in the child to which the wrapper writes errno if the exec fails
 * @throws OperatingError `SPAWN_UNSUPPORTED` if none of Perl, bash and BusyBox is installed
 */
export function wrapCommand<Options extends CommandOptions>(
  command: Command<Options>,
  statusFd?: number,
): Command<Options> {
  const { file, args, options } = command;
  if (!needsWrapper(options)) return command;
  const { env = process.env, cwd = '.', uid, gid, stdio, cgroupFiles = [] } = options;
  const found = lookUpProgram(file, { path: env['PATH'] ?? '/bin:/usr/bin', cwd });
  // If the program is missing or not executable, spawn a dummy path that makes Node report the same error. Spawning the
  // real path without the wrapper would leak descriptors if the program appeared in the meantime.
  if (found !== 'found') return { file: found === 'EACCES' ? '/' : join(descriptorDirectory, 'none'), args, options };

  const kept = (Array.isArray(stdio) ? stdio : []).flatMap((one, fd) =>
    fd > 2 && (one ?? 'ignore') !== 'ignore' ? [fd] : [],
  );
  const descriptors = [descriptorDirectory, [0, 1, 2, ...kept.filter((fd) => fd !== statusFd)].join(' ')];
  const cgroups = cgroupFiles.join('\n');
  const variables = Object.entries(env).filter(([, value]) => value !== undefined);
  // Pass the environment variables as V0, V1 and so on, so that PERL5OPT, BASH_ENV, LD_PRELOAD and the locale do not
  // affect the wrapper's interpreter. FLOTILLA_* variables are also passed under their real names, because the process
  // runtime uses one of them to find a container's processes.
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
  // Bash needs --norc, because it reads ~/.bashrc when its stdin is a socket, and Node implements pipes as sockets.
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

/**
 * Returns the path of a program, searching /usr/bin and /bin before PATH. PATH may contain a version manager's shim,
 * which would fail without the environment variables that the wrapper hides.
 */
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
