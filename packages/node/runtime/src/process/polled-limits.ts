/**
 * Enforces memory and process limits by polling, for containers without a cgroup. Once a second, a container that uses
 * too much memory or too many processes is killed. If a pod has too many processes, its container with the most
 * processes is killed. This stops a leak or a fork bomb, but only after the limit has been exceeded.
 *
 * As in a cgroup, only memory that the kernel cannot reclaim counts, so a memory-mapped disk file does not. That leaves
 * the processes' own memory, plus shared memory that may exist without being mapped: memfds, files in /dev/shm and in
 * memory-backed volumes, and System V segments. Measuring shared memory is expensive, so it is done only when the
 * machine's shared memory has grown by more than the container's remaining headroom, and otherwise once a minute.
 */
import { stat } from 'node:fs/promises';
import { type Clock, type Logger, type Timer, errorCodeOf, errorMessageOf } from '@flotilla/base';
import { runProgram } from '@flotilla/base/child-process';
import {
  type ProcessIdentity,
  type UnreclaimableMemory,
  distinctAddressSpaces,
  listChildProcesses,
  liveThreadOf,
  measureDirectoryUsage,
  isBelow,
  isInMemoryDirectory,
  machineSharedMemoryBytes,
  machineTaskCount,
  maxUnreclaimableBytes,
  measureUnreclaimableMemory,
  processUsage,
  toolEnvironment,
  findUnlinkedFiles,
} from '@flotilla/linux';
import type { ContainerProcess } from './container-process.ts';
import { type FindProcesses, type Isolation, processFinder } from './isolation.ts';

export interface PolledLimits {
  /** Enforces the limits of a started container until it exits. */
  watch(container: ContainerProcess): void;
  close(): void;
}

export interface PolledLimitsOptions {
  readonly isolation: Isolation;
  readonly podMaxPids: number;
  readonly clock: Clock;
  readonly logger: Logger;
}

interface Watched {
  readonly container: ContainerProcess;
  readonly leader: ProcessIdentity;
  /**
   * The container's shared memory that may not be mapped by any process, such as files in /dev/shm, at the last
   * measurement.
   */
  unmappedBytes: number;
  /** The lowest total of shared memory on the machine since `unmappedBytes` was last measured. */
  machineBytes: number;
  /**
   * The number of polls since `unmappedBytes` was last measured. A new measurement is normally triggered by growth of
   * the machine's total shared memory. Old measurements also expire, because that total does not grow if other
   * processes free as much as the container allocates.
   */
  age: number;
  /** True once a failure to measure the container's System V segments has been logged. */
  hasWarnedOfSegments?: boolean;
}

const pollMs = 1000;
const maxAge = 60;

export function pollLimits({ isolation, podMaxPids, clock, logger }: PolledLimitsOptions): PolledLimits {
  let watched: readonly Watched[] = [];
  let timer: Timer | undefined;
  const podOf = ({ container: { pod } }: Watched): readonly Watched[] =>
    watched.filter(({ container }) => container.pod.id === pod.id);

  const poll = async (): Promise<void> => {
    watched = watched.filter(({ container }) => container.record.phase.state === 'running');
    const processesOf = processFinder(isolation);
    const unlimited = watched.filter((one) => !isEnforced(one, 'pids'));
    for (const one of unlimited) limitOwnPids(one, processesOf, isolation);
    if (machineTaskCount() > podMaxPids) {
      const pods = new Map(unlimited.map((one) => [one.container.pod.id, one]));
      for (const one of pods.values()) limitPids(podOf(one), processesOf, podMaxPids);
    }
    const limited = watched.filter((one) => memoryLimitOf(one) < Infinity && !isEnforced(one, 'memory'));
    const machineBytes = limited.length > 0 ? machineSharedMemoryBytes() : 0;
    for (const one of limited) {
      const pids = processesOf(one.leader, one.container.pod).map(liveThreadOf);
      const measure = () => unmappedBytesOf(one, { pids, pod: podOf(one) }, { isolation, logger });
      await limitMemory(one, { pids, machineBytes, measure });
    }
  };

  const pollSoon = (): void => {
    timer = watched.length === 0 ? undefined : clock.after(pollMs, pollAndRepeat, { unref: true });
  };
  const pollAndRepeat = (): void => {
    void poll()
      .catch((error: unknown) => logger.warn('failed to check resource limits', { reason: errorMessageOf(error) }))
      .then(pollSoon);
  };

  return {
    watch(container) {
      const { phase } = container.record;
      if (process.platform !== 'linux' || phase.state !== 'running') return;
      const one = { container, leader: phase.process, unmappedBytes: 0, machineBytes: 0, age: 0 };
      if (isEnforced(one, 'memory') && isEnforced(one, 'pids')) return;
      watched = [...watched, one];
      if (!timer) pollSoon();
    },
    close() {
      watched = [];
      timer?.cancel();
    },
  };
}

function isEnforced({ container }: Watched, controller: string): boolean {
  return container.cgroupControllers.includes(controller);
}

function memoryLimitOf({ container }: Watched): number {
  return container.record.config.linux?.resources?.memory_limit_in_bytes || Infinity;
}

function countTasks({ leader, container }: Watched, processesOf: FindProcesses): number {
  // Direct children are added in order to count zombies, which are no longer in any namespace but still occupy a PID.
  const pids = new Set(processesOf(leader, container.pod).flatMap((pid) => [pid, ...listChildProcesses(pid)]));
  return sum([...pids], (pid) => processUsage(pid)?.threads ?? 1);
}

function limitOwnPids(one: Watched, processesOf: FindProcesses, { initOf }: Isolation): void {
  const { max_pids: maxPids } = one.container.record.config;
  if (maxPids === undefined) return;
  // In the sandbox runtime, subtract the helper that waits for the container's first process, because it is in the
  // container's mount namespace too.
  const count = countTasks(one, processesOf) - (initOf ? 1 : 0);
  if (count <= maxPids) return;
  const message = `The container had ${count} processes and threads; its limit is ${maxPids}`;
  one.container.kill({ exitCode: 137, reason: 'Error', message });
}

function limitPids(pod: readonly Watched[], processesOf: FindProcesses, maxPids: number): void {
  const counts = pod.map((one) => countTasks(one, processesOf));
  const total = sum(counts, (count) => count);
  if (total <= maxPids) return;
  const message = `The pod had ${total} processes and threads; its limit is ${maxPids} (--pod-max-pids)`;
  pod[counts.indexOf(Math.max(...counts))]?.container.kill({ exitCode: 137, reason: 'Error', message });
}

interface MemoryReading {
  readonly pids: readonly number[];
  readonly machineBytes: number;
  measure(): Promise<number>;
}

async function limitMemory(one: Watched, { pids, machineBytes, measure }: MemoryReading): Promise<void> {
  const limitBytes = memoryLimitOf(one);
  one.machineBytes = Math.min(one.machineBytes, machineBytes);
  const grownBytes = ++one.age < maxAge ? machineBytes - one.machineBytes : machineBytes;
  if (sum(pids, maxUnreclaimableBytes) + one.unmappedBytes + grownBytes <= limitBytes) return;
  const mapped = pids.map(measureUnreclaimableMemory);
  if (usedBytesOf(mapped, one.unmappedBytes) + grownBytes <= limitBytes) return;
  one.unmappedBytes = await measure();
  one.machineBytes = machineBytes;
  one.age = 0;
  if (usedBytesOf(mapped, one.unmappedBytes) <= limitBytes) return;
  // Measure again before killing, because the first reading may have counted pages twice: those of a child that shares
  // its parent's address space until it calls exec, or those of a process that exited between two reads.
  const confirmed = (await distinctAddressSpaces(pids)).map(measureUnreclaimableMemory);
  const usedBytes = usedBytesOf(confirmed, one.unmappedBytes);
  if (usedBytes <= limitBytes) return;
  const message = `The container used ${mebibytes(usedBytes)} MiB of memory; its limit is ${mebibytes(limitBytes)} MiB`;
  one.container.kill({ exitCode: 137, reason: 'OOMKilled', message });
}

/**
 * Returns a container's total memory use. Mapped shared memory is subtracted from `unmappedBytes`, because in-memory
 * files and segments that are also mapped would otherwise count twice.
 */
function usedBytesOf(mapped: readonly UnreclaimableMemory[], unmappedBytes: number): number {
  const mappedSharedBytes = sum(mapped, ({ sharedBytes }) => sharedBytes);
  return sum(mapped, ({ totalBytes }) => totalBytes) + Math.max(0, unmappedBytes - mappedSharedBytes);
}

type MeasureOptions = Pick<PolledLimitsOptions, 'isolation' | 'logger'>;

interface ContainerProcesses {
  readonly pids: readonly number[];
  readonly pod: readonly Watched[];
}

/**
 * Measures the shared memory that a container can hold without mapping it into a process: in-memory files and System V
 * segments. Memory that the whole pod shares cannot be attributed to one container, so only the part that exceeds the
 * other containers' limits is counted.
 */
async function unmappedBytesOf(
  one: Watched,
  { pids, pod }: ContainerProcesses,
  options: MeasureOptions,
): Promise<number> {
  const init = options.isolation.initOf?.(one.leader, one.container.pod);
  const { mounts } = one.container.record.config;
  const volumes = mounts.filter(({ host_path: path, readonly }) => !readonly && isInMemoryDirectory(path));
  const directories = new Set(volumes.map(({ host_path: path }) => path));
  const hasOwnIpc =
    init !== undefined && one.container.pod.config.linux?.security_context?.namespace_options?.ipc !== 'NODE';
  if (hasOwnIpc && !mounts.some(({ container_path: path }) => isBelow('/dev/shm', path))) {
    directories.add(`/proc/${liveThreadOf(init)}/root/dev/shm`);
  }
  const usages = await Promise.all([...directories].map((path) => measureDirectoryUsage(path)));
  const ofPod = sum(usages, ({ bytes }) => bytes) + (hasOwnIpc ? await measureSegments(one, init, options) : 0);
  const ofOthers = sum(pod, (other) => (other === one ? 0 : memoryLimitOf(other)));
  // An attached System V segment also appears as an unlinked file, so it is skipped if segments have already been
  // counted above.
  const unlinked = (await findUnlinkedFiles(pids)).filter(
    ({ isInMemory, isSegment }) => isInMemory && !(hasOwnIpc && isSegment),
  );
  return sum(unlinked, ({ bytes }) => bytes) + Math.max(0, ofPod - ofOthers);
}

/**
 * Returns the bytes of a container's System V segments, or 0 if they cannot be measured. A failure is logged once
 * for each container instead of being thrown, so that the limit is still enforced on all other kinds of memory.
 */
async function measureSegments(one: Watched, init: number, { isolation, logger }: MeasureOptions): Promise<number> {
  const ipcNamespace = `/proc/${liveThreadOf(init)}/ns/ipc`;
  try {
    return await segmentBytesOf(ipcNamespace, isolation);
  } catch (error) {
    const isExiting = (await stat(ipcNamespace).catch(errorCodeOf)) === 'ENOENT';
    if (isExiting || one.hasWarnedOfSegments) return 0;
    one.hasWarnedOfSegments = true;
    const { namespace, name } = one.container.pod.config.metadata;
    logger.warn('failed to measure System V segments, so only their mapped pages count toward the memory limit', {
      pod: `${namespace}/${name}`,
      container: one.container.record.config.metadata.name,
      reason: errorMessageOf(error),
    });
    return 0;
  }
}

/**
 * Returns the resident plus swapped bytes of all System V segments in the IPC namespace at a path, from the last two
 * columns of /proc/sysvipc/shm. Rejects if that file cannot be read in the namespace.
 */
async function segmentBytesOf(ipcNamespace: string, { enterUser = [] }: Isolation): Promise<number> {
  const argv = ['nsenter', ...enterUser, `--ipc=${ipcNamespace}`, 'cat', '/proc/sysvipc/shm'];
  const { code, stdout, stderr } = await runProgram(argv, { env: toolEnvironment() });
  if (code !== 0) throw new Error(stderr.trim() || 'nsenter failed without a message');
  return sum([...stdout.matchAll(/(\d+) +(\d+)$/gm)], ([, resident, swapped]) => Number(resident) + Number(swapped));
}

function mebibytes(bytes: number): number {
  return Math.round(bytes / 2 ** 20);
}

function sum<T>(items: readonly T[], of: (item: T) => number): number {
  return items.reduce((total, item) => total + of(item), 0);
}
