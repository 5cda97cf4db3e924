/**
 * Builds the command line of the init program, which does for a container what `runc init` does: it mounts the file
 * system, loads the seccomp filter, drops privileges and executes the container's program. It is written in Perl
 * because Node.js cannot make these system calls. The program makes no decisions: it runs a list of steps, each of
 * which names a subroutine in the Perl scripts of this folder.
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

/** Returns the arguments for `perl` that run the given steps. Only the scripts that the steps need are included. */
export function initArguments(steps: readonly Step[]): string[] {
  const uses = (subroutine: string): boolean => steps.some(([name]) => name === subroutine);
  const script = [
    uses('enter_root') || uses('fill_volume') ? scripts.mounts : '',
    uses('fill_volume') ? scripts.fill : '',
    uses('continue_on_terminal') ? scripts.terminal : '',
    uses('create_users') || uses('hold_users') ? scripts.users : '',
    scripts.process,
    // `scripts.docker` must come after `scripts.process`, because it uses a variable that is declared there. Its
    // subroutines are still available, because Perl compiles them all before it runs the first step.
    ['set_limit', 'isolate_network', 'continue_below_init'].some(uses) ? scripts.docker : '',
  ].join('');
  const numbers = syscalls.flatMap((name) => [name, syscallNumber(name, nativeAbi()) ?? -1]);
  const all: readonly Step[] = [['define_constants', 'O_NOFOLLOW', constants.O_NOFOLLOW, ...numbers], ...steps];
  return ['-e', script, '--', ...all.flatMap(([name, ...args]) => [name, args.length, ...args].map(String))];
}
