/** For `NODE_OPTIONS=--import`: gives each `flotilla` command the hostile profile, and leaves the test that runs it alone. */
import { execFileSync } from 'node:child_process';
import { hostileLimits, hostileUmask, hostileVariables } from './hostile-profile.ts';

const [, script = '', , firstFlag = ''] = process.argv;

if (/\/flotilla(\.js)?$/.test(script)) {
  if (firstFlag.startsWith('--planned-options=')) throw new Error("a daemon has inherited the shell's NODE_OPTIONS");
  execFileSync('prlimit', [`--pid=${process.pid}`, ...hostileLimits]);
  process.umask(hostileUmask);
  Object.assign(process.env, hostileVariables);
}
