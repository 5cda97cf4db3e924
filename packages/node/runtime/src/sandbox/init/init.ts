/**
 * Builds the command line of the init program, which does for a container what `runc init` does: it mounts the file
 * system, loads the seccomp filter, drops privileges and executes the container's program. It is written in Perl
 * because Node.js cannot make these system calls. The program makes no decisions: it runs a list of steps, each of
 * which names a subroutine in the scripts `linux/src/perl/init-*.pl`.
 */
import { type PerlScript, perlProgram } from '@flotilla/linux';
import { type Syscall, nativeAbi, syscallNumber } from './syscalls.ts';

export type Step = readonly [subroutine: string, ...args: readonly (string | number | bigint)[]];

const extraScriptsByStep: Readonly<Record<string, readonly PerlScript[]>> = {
  enter_root: ['init-mounts'],
  fill_volume: ['init-mounts', 'init-fill'],
  continue_on_terminal: ['init-terminal'],
  create_users: ['init-users'],
  hold_users: ['init-users'],
  set_owner: ['init-users'],
  set_limit: ['init-docker'],
  isolate_network: ['init-docker'],
  continue_below_init: ['init-docker'],
  continue_with_emulated_owners: ['init-emulation'],
};

const syscalls: readonly Syscall[] = [
  'capget',
  'capset',
  'close',
  'close_range',
  'dup3',
  'execve',
  'getxattr',
  'keyctl',
  'mknodat',
  'mount',
  'mount_setattr',
  'move_mount',
  'open_tree',
  'openat2',
  'pivot_root',
  'prctl',
  'prlimit64',
  'rt_sigaction',
  'seccomp',
  'setfsgid',
  'setfsuid',
  'setgroups',
  'sethostname',
  'setns',
  'setresgid',
  'setresuid',
  'setsid',
  'statfs',
  'umount2',
  'unshare',
];

/** Returns the step that tells the init program the numbers of system calls. */
export function defineSyscalls(names: readonly Syscall[]): Step {
  return ['define_syscalls', ...names.flatMap((name) => [name, syscallNumber(name, nativeAbi()) ?? -1])];
}

/** Returns the arguments for `perl` that run the given steps. Only the scripts that the steps need are included. */
export function initArguments(steps: readonly Step[]): string[] {
  const script = perlProgram('init-process', ...steps.flatMap(([name]) => extraScriptsByStep[name] ?? []));
  const all = [defineSyscalls(syscalls), ...steps];
  return ['-e', script, '--', ...all.flatMap(([name, ...args]) => [name, args.length, ...args].map(String))];
}
