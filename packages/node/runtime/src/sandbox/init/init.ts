/**
 * The init program, which does for a container what `runc init` does: it mounts the file system, loads the seccomp filter,
 * drops privileges and executes the container's program. Node can't make these system calls, so it is written in Perl.
 * It decides nothing: it runs a list of steps, each of which names a subroutine of the scripts in this folder.
 */
import { constants } from 'node:fs';
import { readScript } from '@flotilla/base/child-process';
import { type Syscall, nativeAbi, syscallNumber } from './syscalls.ts';

export type Step = readonly [subroutine: string, ...args: readonly (string | number | bigint)[]];

const scripts = {
  mounts: readScript(new URL('./init-mounts.pl', import.meta.url)),
  fill: readScript(new URL('./init-fill.pl', import.meta.url)),
  terminal: readScript(new URL('./init-terminal.pl', import.meta.url)),
  docker: readScript(new URL('./init-docker.pl', import.meta.url)),
  users: readScript(new URL('./init-users.pl', import.meta.url)),
  process: readScript(new URL('./init-process.pl', import.meta.url)),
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

/** The arguments with which Perl runs the steps. */
export function initArguments(steps: readonly Step[]): string[] {
  const uses = (subroutine: string): boolean => steps.some(([name]) => name === subroutine);
  const script = [
    uses('enter_root') || uses('fill_volume') ? scripts.mounts : '',
    uses('fill_volume') ? scripts.fill : '',
    uses('continue_on_terminal') ? scripts.terminal : '',
    uses('create_users') || uses('hold_users') ? scripts.users : '',
    scripts.process,
    // It uses a variable of the script before it. Perl compiles all subroutines before it runs the first step.
    ['set_limit', 'isolate_network', 'continue_below_init'].some(uses) ? scripts.docker : '',
  ].join('');
  const numbers = syscalls.flatMap((name) => [name, syscallNumber(name, nativeAbi()) ?? -1]);
  const all: readonly Step[] = [['define_constants', 'O_NOFOLLOW', constants.O_NOFOLLOW, ...numbers], ...steps];
  return ['-e', script, '--', ...all.flatMap(([name, ...args]) => [name, args.length, ...args].map(String))];
}
