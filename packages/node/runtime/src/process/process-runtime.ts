/**
 * Implements the process runtime, which runs containers as plain processes on Linux and macOS, without root and without
 * images. Nothing is isolated and CPU limits are not enforced, so it suits only programs that can be trusted with the
 * permissions of the kubelet's user. The package's README lists its limitations.
 */
import { join } from 'node:path';
import { type Clock, type Logger, OperatingError, dialTcp } from '@flotilla/base';
import type { NodeRuntime } from '@flotilla/cri';
import {
  canChangeOwners,
  claimDirectory,
  type DirectoryOwner,
  lockDirectory,
  type ServiceOptions,
} from '@flotilla/linux';
import { fileOwners } from '../file-owners.ts';
import { findFallbackFields, findIgnoredFields, findRejectedFields } from '../missing-fields.ts';
import { defaultPodMaxPids } from '../pod-cgroup.ts';
import { openAddressPool, parseCidr } from './address-pool.ts';
import { startGuard } from './guard.ts';
import { openMachine } from './machine.ts';
import { ProcessContainers } from './process-containers.ts';
import { processNotices } from './process-notices.ts';
import { processStats } from './process-stats.ts';
import { processStreaming } from './process-streaming.ts';

export interface ProcessRuntimeOptions extends ServiceOptions {
  /** The runtime's state directory. Logs are kept elsewhere. */
  readonly directory: string;
  /** The node that owns the containers. */
  readonly owner: DirectoryOwner;
  /**
   * The node's pod CIDR, within 127.0.0.0/8, such as `127.20.1.0/24`. If it is undefined, or on systems other than
   * Linux, pods share the host's address.
   */
  readonly podCidr: string | undefined;
  /** The node's IP address, which is also the IP of `hostNetwork` pods. */
  readonly hostAddress: string;
  /**
   * True to kill the containers if this process is killed (Linux only). Default: the containers keep running, and the
   * next runtime adopts them.
   */
  readonly endsWhenKilled?: boolean;
  /** True if the runtime is used only because the sandbox has failed. It then rejects more fields. Default: false. */
  readonly isFallback?: boolean | undefined;
  /** Maximum number of processes and threads in a pod, or `Infinity` for no limit. Default: 4096. */
  readonly podMaxPids?: number | undefined;
  readonly clock: Clock;
  readonly logger: Logger;
}

/**
 * Opens the process runtime, and adopts or kills every process that an earlier runtime started from the same directory.
 * @throws OperatingError `DATA_DIR_FOREIGN` or `DATA_DIR_IN_USE` if the directory belongs to another node or is locked,
 *   `INVALID_POD_CIDR` if the CIDR is malformed, or `NOT_SUPPORTED` on Windows
 */
export function openProcessRuntime(options: ProcessRuntimeOptions): NodeRuntime {
  if (process.platform === 'win32') {
    const text =
      'pods need process groups, `ps` and symbolic links, which Windows does not provide: run Flotilla in WSL';
    throw new OperatingError('NOT_SUPPORTED', text);
  }
  const { directory, owner, podCidr, hostAddress, podMaxPids = defaultPodMaxPids, clock } = options;
  const range = podCidr === undefined || process.platform !== 'linux' ? undefined : parseCidr(podCidr);
  claimDirectory(directory, owner);
  const lock = lockDirectory(directory);
  let containers: ProcessContainers;
  try {
    const addresses = range && openAddressPool({ range, path: join(directory, 'addresses.json') });
    const isolation = openMachine({ addresses, hostAddress, sharesPorts: process.platform !== 'linux' });
    containers = new ProcessContainers({ ...options, podMaxPids, isolation });
  } catch (error) {
    lock.release();
    throw error;
  }
  const isGuarded = options.endsWhenKilled === true && process.platform === 'linux';
  const guard = isGuarded ? startGuard(containers.markerPrefix) : undefined;
  return {
    containers,
    images: undefined,
    // Every program is assumed to exist. It may be in a volume or on the container's own PATH, so only starting the
    // container can show that it is missing.
    hasProgram: () => true,
    plainProcesses: { user: process.getuid?.() ?? 0 },
    stats: processStats(containers, { clock, podsHaveNetworks: false }),
    streaming: processStreaming({
      containers,
      clock,
      async dialPod({ pod_sandbox_id: id, port }, options) {
        const { status } = await containers.podSandboxStatus({ pod_sandbox_id: id });
        return dialTcp({ host: status.network.ip, port }, options);
      },
    }),
    fileOwners: canChangeOwners() ? fileOwners() : undefined,
    podsHaveOwnPorts: false,
    ignores: findIgnoredFields.process,
    rejects: [...findRejectedFields.process, ...(options.isFallback ? findFallbackFields(process.getuid?.()) : [])],
    dial: dialTcp,
    notices: ({ signal }) => processNotices(containers, { clock, signal, portsAreShared: true, limitsCpu: false }),
    async close() {
      await containers.detach();
      lock.release();
      await guard?.leave();
    },
  };
}
