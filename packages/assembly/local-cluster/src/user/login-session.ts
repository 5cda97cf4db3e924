/**
 * Handles clusters that a non-root user starts in a login session, for example over `ssh`.
 *
 * The session's cgroup is owned by root, so the user cannot move a process from it into the cgroups that systemd
 * delegates to `user@UID.service`. systemd itself can, so `flotilla up` requests a scope unit under that service. The
 * drawback is that the service stops after the user's last logout, unless lingering is enabled for the user.
 */
import { randomBytes } from 'node:crypto';
import { existsSync, readFileSync } from 'node:fs';
import { type Clock, errorMessageOf, shellWord, poll } from '@flotilla/base';
import { runProgram } from '@flotilla/base/child-process';
import { hasSystemd, isInstalled, toolEnvironment, userName } from '@flotilla/linux';

/**
 * Where a process is in the cgroup tree: `session` is a login session of the user, and `user-manager` is any unit of
 * the user's systemd instance.
 */
type CgroupPlace = 'session' | 'user-manager' | 'elsewhere';

/**
 * Determines whether a process runs in a login session of the user `uid`, under that user's systemd instance, or
 * elsewhere.
 * @param cgroups the content of /proc/PID/cgroup
 */
export function findCgroupPlace(cgroups: string, uid: number): CgroupPlace {
  const [, unit = ''] =
    new RegExp(`^(?:0:|\\d+:name=systemd):.*/user-${uid}\\.slice/([^/\\n]+)`, 'm').exec(cgroups) ?? [];
  if (unit === `user@${uid}.service`) return 'user-manager';
  return /^session-.*\.scope$/.test(unit) ? 'session' : 'elsewhere';
}

/**
 * Returns where this process is in the cgroup tree. The result is always `elsewhere` for root, because root can manage
 * cgroups from anywhere and logind does not kill root's processes.
 */
function ownPlace(): CgroupPlace {
  const uid = process.getuid?.() ?? 0;
  return uid === 0 || !hasSystemd() ? 'elsewhere' : findCgroupPlace(readFileSync('/proc/self/cgroup', 'utf8'), uid);
}

export const isInUserManager = (): boolean => ownPlace() === 'user-manager';

/**
 * Returns true if the machine uses only cgroup v2. If cgroup v1 is mounted, systemd does not delegate cgroups to users.
 */
export const hasOnlyCgroupV2 = (): boolean => existsSync('/sys/fs/cgroup/cgroup.controllers');

async function busctl(...args: readonly string[]): Promise<string> {
  const env = { ...toolEnvironment(), XDG_RUNTIME_DIR: `/run/user/${process.getuid?.()}` };
  const { code, stdout, stderr } = await runProgram(['busctl', ...args], { env });
  if (code !== 0) throw new Error(stderr.trim());
  return stdout.trim();
}

type ScopeOutcome = { readonly type: 'entered' | 'not-needed' } | { readonly type: 'refused'; readonly reason: string };

/**
 * The signal that systemd uses to stop the scope unit in which the cluster runs. systemd sends it to all processes in
 * the scope simultaneously. SIGURG is ignored by default, so the store and the kubelet keep running until the
 * supervisor has stopped the pods.
 */
const stopSignal = { name: 'SIGURG', number: 23 } as const;
const moveTimeoutMs = 30_000;

/**
 * Moves this process from a login session into a delegated scope of the user's systemd instance. Must be called before
 * any child process is started.
 */
export async function enterUserScope(clock: Clock): Promise<ScopeOutcome> {
  if (ownPlace() !== 'session' || !hasOnlyCgroupV2()) return { type: 'not-needed' };
  const manager = ['org.freedesktop.systemd1', '/org/freedesktop/systemd1', 'org.freedesktop.systemd1.Manager'];
  const properties = [
    ['Description', 's', 'Flotilla'],
    ['PIDs', 'au', '1', String(process.pid)],
    ['Delegate', 'b', 'true'],
    ['KillSignal', 'i', String(stopSignal.number)],
    // The stop timeout is disabled because the supervisor already limits the wait for each pod to the pod's grace
    // period.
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
  // StartTransientUnit only queues a job, which moves the process later.
  const isMoved = await poll(() => ownPlace() !== 'session', { clock, interval: 10, timeoutMs: moveTimeoutMs });
  return isMoved ? { type: 'entered' } : { type: 'refused', reason: 'systemd did not move this process' };
}

/**
 * Returns true if lingering is enabled: the user's systemd instance then runs from boot, and not only while the user is
 * logged in.
 */
export const isLingering = (): boolean => existsSync(`/var/lib/systemd/linger/${userName()}`);

/**
 * Returns the command that enables lingering for the user. Without polkit, as on a minimal Debian system, the command
 * needs sudo.
 */
export function lingerCommand(): string {
  return isInstalled('pkaction') ? 'loginctl enable-linger' : `sudo loginctl enable-linger ${shellWord(userName())}`;
}

/**
 * Checks whether a cluster started by this process would be stopped when the user logs out. Returns the cause and the
 * remedy, or undefined if the cluster would keep running.
 */
export async function findLogoutProblem(): Promise<{ readonly cause: string; readonly remedy: string } | undefined> {
  const place = ownPlace();
  const linger = lingerCommand();
  if (place === 'user-manager' && !isLingering())
    return { cause: 'systemd stops your programs after your last logout', remedy: linger };
  if (place !== 'session' || !(await isSetInLogind('KillUserProcesses'))) return undefined;
  return { cause: 'logind kills the programs of a session at its end', remedy: `${linger}; flotilla up --service` };
}

/** The lowest uid of a regular (non-system) user. systemd never removes the shared memory of system users. */
const firstRegularUid = 1000;

/**
 * Returns true if a cluster would keep running after the user's last logout, but systemd would remove the user's files
 * from /dev/shm at that logout.
 */
export async function losesSharedMemoryAtLogout(): Promise<boolean> {
  const isRegularUser = (process.getuid?.() ?? 0) >= firstRegularUid;
  if (!isRegularUser || !hasSystemd() || ownPlace() !== 'elsewhere' || isLingering()) return false;
  return isSetInLogind('RemoveIPC');
}

async function isSetInLogind(property: string): Promise<boolean> {
  const logind = ['org.freedesktop.login1', '/org/freedesktop/login1', 'org.freedesktop.login1.Manager'];
  // If the query to logind fails, the property is treated as false: a logind that is not responding does not clean
  // anything up.
  const [answer] = await Promise.allSettled([busctl('get-property', ...logind, property)]);
  return answer.status === 'fulfilled' && answer.value === 'b true';
}
