/**
 * A preload module for `NODE_OPTIONS=--import`. It applies the limits, umask and variables of `hostile-profile.ts` to
 * each `flotilla` command, but not to the test process that starts the command.
 */
import { execFileSync } from 'node:child_process';
import { hostileLimits, hostileUmask, hostileVariables } from './hostile-profile.ts';

const [, script = '', , firstFlag = ''] = process.argv;

if (/\/flotilla(\.js)?$/.test(script)) {
  if (firstFlag.startsWith('--planned-options=')) throw new Error("a daemon has inherited the shell's NODE_OPTIONS");
  execFileSync('prlimit', [`--pid=${process.pid}`, ...hostileLimits]);
  process.umask(hostileUmask);
  Object.assign(process.env, hostileVariables);
}
