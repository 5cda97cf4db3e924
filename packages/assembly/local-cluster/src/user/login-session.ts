/**
 * A cluster that an ordinary user starts in a login session, as after `ssh`.
 *
 * The session's cgroup belongs to root, so the user can't move a process from it into the cgroups that systemd delegates to
 * `user@UID.service`. systemd can, so `up` asks it for a scope there. The price is that this service stops after the user's last logout,
 * unless the user lingers. See docs/decisions/a-scope-for-login-sessions.md.
 */
import { randomBytes } from 'node:crypto';
import { existsSync, readFileSync } from 'node:fs';
import { type Clock, errorMessageOf, sleep } from '@flotilla/base';
import { runProgram } from '@flotilla/base/child-process';
import { hasSystemd, isInstalled, toolEnvironment, userName } from '@flotilla/linux';

/** `session` is a login session of the user, and `user-manager` is any unit of the user's own systemd. */
type CgroupPlace = 'session' | 'user-manager' | 'elsewhere';

/** @param cgroups the content of /proc/PID/cgroup */
export function findCgroupPlace(cgroups: string, uid: number): CgroupPlace {
  const [, unit = ''] =
    new RegExp(`^(?:0:|\\d+:name=systemd):.*/user-${uid}\\.slice/([^/\\n]+)`, 'm').exec(cgroups) ?? [];
  if (unit === `user@${uid}.service`) return 'user-manager';
  return /^session-.*\.scope$/.test(unit) ? 'session' : 'elsewhere';
}

/** Root manages cgroups from anywhere, and logind leaves root's processes alone. */
function ownPlace(): CgroupPlace {
  const uid = process.getuid?.() ?? 0;
  return uid === 0 || !hasSystemd() ? 'elsewhere' : findCgroupPlace(readFileSync('/proc/self/cgroup', 'utf8'), uid);
}

export const isInUserManager = (): boolean => ownPlace() === 'user-manager';

/** systemd delegates nothing to users on a machine that mounts cgroup v1. */
export const hasOnlyCgroupV2 = (): boolean => existsSync('/sys/fs/cgroup/cgroup.controllers');

async function busctl(...args: readonly string[]): Promise<string> {
  const env = { ...toolEnvironment(), XDG_RUNTIME_DIR: `/run/user/${process.getuid?.()}` };
  const { code, stdout, stderr } = await runProgram(['busctl', ...args], { env });
  if (code !== 0) throw new Error(stderr.trim());
  return stdout.trim();
}

type ScopeOutcome = { readonly type: 'entered' | 'not-needed' } | { readonly type: 'refused'; readonly reason: string };

/**
 * systemd sends a scope's stop signal to all of its processes at once. Programs ignore this one by default, so the store and the kubelet
 * keep running until the supervisor has stopped the pods.
 */
const stopSignal = { name: 'SIGURG', number: 23 } as const;
const moveTimeoutMs = 30_000;

/** Moves this process from a login session into a delegated scope of the user's systemd. Call it before any child is started. */
export async function enterUserScope(clock: Clock): Promise<ScopeOutcome> {
  if (ownPlace() !== 'session' || !hasOnlyCgroupV2()) return { type: 'not-needed' };
  const manager = ['org.freedesktop.systemd1', '/org/freedesktop/systemd1', 'org.freedesktop.systemd1.Manager'];
  const properties = [
    ['Description', 's', 'Flotilla'],
    ['PIDs', 'au', '1', String(process.pid)],
    ['Delegate', 'b', 'true'],
    ['KillSignal', 'i', String(stopSignal.number)],
    // The supervisor waits for each pod, at most for the pod's grace period.
    ['TimeoutStopUSec', 't', String(2n ** 64n - 1n)],
    ['CollectMode', 's', 'inactive-or-failed'],
  ];
  const unit = [
    `flotilla-${randomBytes(6).toString('hex')}.scope`,
    'fail',
    String(properties.length),
    ...properties.flat(),
    '0',
  ];
  try {
    await busctl('--user', 'call', ...manager, 'StartTransientUnit', 'ssa(sv)a(sa(sv))', ...unit);
  } catch (error) {
    return { type: 'refused', reason: errorMessageOf(error) };
  }
  process.once(stopSignal.name, () => process.kill(process.pid, 'SIGTERM'));
  // The call only queues a job.
  for (const deadlineMs = clock.monotonicMs() + moveTimeoutMs; ownPlace() === 'session'; await sleep(clock, 10)) {
    if (clock.monotonicMs() > deadlineMs) return { type: 'refused', reason: 'systemd did not move this process' };
  }
  return { type: 'entered' };
}

/** True if the user's systemd runs from the boot on, and not only while the user is logged in. */
export const isLingering = (): boolean => existsSync(`/var/lib/systemd/linger/${userName()}`);

/** Without polkit, as on a minimal Debian, only root may let a user linger. */
export function lingerCommand(): string {
  return isInstalled('pkaction') ? 'loginctl enable-linger' : `sudo loginctl enable-linger ${userName()}`;
}

/** Says why a cluster that this process starts ends when the user logs out, and what prevents that. Undefined if it keeps running. */
export async function findLogoutProblem(): Promise<{ readonly cause: string; readonly remedy: string } | undefined> {
  const place = ownPlace();
  const linger = lingerCommand();
  if (place === 'user-manager' && !isLingering())
    return { cause: 'systemd stops your programs after your last logout', remedy: linger };
  if (place !== 'session' || !(await isSetInLogind('KillUserProcesses'))) return undefined;
  return { cause: 'logind kills the programs of a session at its end', remedy: `${linger}; flotilla up --service` };
}

/** The first uid that is no system user's. systemd leaves the shared memory of those alone. */
const firstRegularUid = 1000;

/** True if a cluster outlives the user's last logout, at which systemd removes the user's files from /dev/shm. */
export async function losesSharedMemoryAtLogout(): Promise<boolean> {
  const isRegularUser = (process.getuid?.() ?? 0) >= firstRegularUid;
  if (!isRegularUser || !hasSystemd() || ownPlace() !== 'elsewhere' || isLingering()) return false;
  return isSetInLogind('RemoveIPC');
}

async function isSetInLogind(property: string): Promise<boolean> {
  const logind = ['org.freedesktop.login1', '/org/freedesktop/login1', 'org.freedesktop.login1.Manager'];
  // A logind that does not answer removes nothing.
  const [answer] = await Promise.allSettled([busctl('get-property', ...logind, property)]);
  return answer.status === 'fulfilled' && answer.value === 'b true';
}
