/**
 * Polls the running containers every few seconds for problems that their owners should be warned about, such as a
 * listener on all addresses or a CPU limit that is not enforced. Each problem is reported once.
 */
import { sleep, type Clock } from '@flotilla/base';
import type { RuntimeNotice } from '@flotilla/cri';
import { wildcardListeners } from '@flotilla/linux';
import { markerVariable } from './environment.ts';
import type { ProcessContainers, RunningContainer } from './process-containers.ts';

const checkMs = 5_000;
/**
 * The longest interval between scans for wildcard listeners. A scan reads the open files of all processes, so the
 * interval doubles after each scan, up to this limit.
 */
const longestPauseMs = 60_000;

export interface NoticesOptions {
  readonly clock: Clock;
  readonly signal: AbortSignal;
  /**
   * True if pods share the host's ports, so that a pod that listens on a wildcard address blocks that port for all
   * other pods.
   */
  readonly portsAreShared: boolean;
  /** True if the kernel enforces CPU limits. */
  readonly limitsCpu: boolean;
}

export async function* processNotices(
  containers: ProcessContainers,
  { clock, signal, portsAreShared, limitsCpu }: NoticesOptions,
): AsyncGenerator<RuntimeNotice> {
  const listeners = portsAreShared ? new WildcardListeners(containers, clock) : undefined;
  let reported = new Set<string>();
  while (!signal.aborted) {
    const found = new Map([...(listeners?.look() ?? []), ...(limitsCpu ? [] : unlimited(containers))]);
    for (const [key, notice] of found) if (!reported.has(key)) yield notice;
    reported = new Set(found.keys());
    // oxlint-disable-next-line mechanisms/no-sleep-loop -- a generator can't yield from the callback of `repeat`
    await sleep(clock, checkMs, signal);
  }
}

/**
 * Pairs of a key and a notice. The key stays the same from one poll to the next, so that each notice is reported only
 * once.
 */
type Findings = Iterable<readonly [string, RuntimeNotice]>;

/**
 * Finds containers that listen on a wildcard address. It scans soon after a container has started, and then at growing
 * intervals.
 */
class WildcardListeners {
  readonly #containers: ProcessContainers;
  readonly #clock: Clock;
  /**
   * The values of `FLOTILLA_CONTAINER` that identify the containers that were running at the last check. When they
   * change, a new scan runs immediately.
   */
  #markers = '';
  #pauseMs = 0;
  #dueMs = 0;
  #found: Findings = [];

  constructor(containers: ProcessContainers, clock: Clock) {
    this.#containers = containers;
    this.#clock = clock;
  }

  /** Returns the wildcard listeners that the last scan found, after running a new scan if one is due. */
  look(): Findings {
    const nowMs = this.#clock.monotonicMs();
    const running = new Map([...this.#containers.running()].filter(([, { ownAddress }]) => ownAddress));
    const markers = [...running.keys()].join(' ');
    if (markers !== this.#markers) {
      this.#markers = markers;
      this.#pauseMs = 0;
      this.#dueMs = nowMs;
    }
    if (nowMs < this.#dueMs) return this.#found;
    this.#pauseMs = Math.min(longestPauseMs, Math.max(checkMs, 2 * this.#pauseMs));
    this.#dueMs = nowMs + this.#pauseMs;
    this.#found = running.size === 0 ? [] : [...this.#find(running)];
    return this.#found;
  }

  *#find(running: ReadonlyMap<string, RunningContainer>): Findings {
    for (const { marker, port } of wildcardListeners(markerVariable, this.#containers.markerPrefix)) {
      const container = running.get(marker);
      if (!container) continue;
      const message =
        `container ${container.record.config.metadata.name} listens on port ${port} of all addresses of the machine: ` +
        'no other pod can use that port; let it listen on the address in $POD_IP';
      yield [`${marker} ${port}`, { pod: container.pod, type: 'Warning', reason: 'ListensOnAllAddresses', message }];
    }
  }
}

/**
 * Yields a warning that CPU limits are not enforced. Only the first container with a CPU limit is reported, because the
 * cause is the node and not the container.
 */
function* unlimited(containers: ProcessContainers): Findings {
  for (const { record, pod } of containers.running().values()) {
    if ((record.config.linux?.resources?.cpu_quota ?? 0) === 0) continue;
    const message =
      'CPU limits are not enforced on this node: they need the sandbox runtime and cgroups, and ' +
      '"flotilla doctor" says how to get them; memory limits are checked once a second';
    yield ['processor limits', { pod, type: 'Warning', reason: 'CPULimitNotEnforced', message }];
    return;
  }
}
