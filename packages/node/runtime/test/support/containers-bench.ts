/**
 * A test fixture for `ProcessContainers`. Containers are real processes, the test advances the clock, and the test can
 * replace individual methods of the `Isolation`.
 */
import { join } from 'node:path';
import { until } from '@flotilla/base/test/support/until';
import type { Test } from 'tap';
import { type Clock, createManualClock, systemClock } from '@flotilla/base';
import type { ContainerConfig, PodSandboxConfig } from '@flotilla/cri';
import type { Isolation } from '../../dist/process/isolation.js';
import { openMachine } from '../../dist/process/machine.js';
import { ProcessContainers } from '../../dist/process/process-containers.js';
import { directoryWith, keepAlive, podConfig, recordingLogger } from './fixtures.ts';
import { containerConfig, logTexts } from './runtime-bench.ts';

export const machine = openMachine({ addresses: undefined, hostAddress: '127.0.0.1' });

export async function openContainers(t: Test, parts: Partial<Isolation> = {}, pod: Partial<PodSandboxConfig> = {}) {
  keepAlive(t);
  const directory = directoryWith(t);
  const manual = createManualClock(1000);
  // Timers of less than a second use the real clock, because they poll real processes. Longer timers use the manual
  // clock.
  const [after, every] = (['after', 'every'] as const).map(
    (name): Clock['after'] =>
      (ms, callback) =>
        ms < 1000 ? systemClock[name](Math.min(ms, 10), callback) : manual[name](ms, callback),
  ) as [Clock['after'], Clock['every']];
  const clock: Clock = { wallMs: manual.wallMs, monotonicMs: manual.monotonicMs, after, every };
  const { logger, lines } = recordingLogger();
  const isolation = { ...machine, ...parts };
  const open = () => new ProcessContainers({ directory, isolation, podMaxPids: Infinity, clock, logger });
  let current = open();
  t.teardown(async () => {
    Object.assign(isolation, machine);
    for (const { id } of (await current.listPodSandbox({})).items)
      await current.removePodSandbox({ pod_sandbox_id: id });
    await current.detach();
  });
  const config = podConfig({ log_directory: join(directory, 'logs'), ...pod });
  const { pod_sandbox_id: podId } = await current.runPodSandbox({ config });
  const status = async (id: string) => (await current.containerStatus({ container_id: id })).status;
  /**
   * Creates a container that runs a shell script, and returns its ID. It has no log unless `more` sets `log_path`.
   */
  const create = async (script: string, more: Partial<ContainerConfig> = {}, sandbox = podId): Promise<string> => {
    const request = {
      pod_sandbox_id: sandbox,
      config: containerConfig(['/bin/sh', '-c', script], { log_path: '', ...more }),
    };
    return (await current.createContainer(request)).container_id;
  };
  return {
    directory,
    manual,
    clock,
    lines,
    isolation,
    podId,
    config,
    get containers() {
      return current;
    },
    status,
    create,
    async start(...args: Parameters<typeof create>): Promise<string> {
      const id = await create(...args);
      await current.startContainer({ container_id: id });
      return id;
    },
    ended: (id: string) => current.find(id).ended.then(() => status(id)),
    logged: (id: string, count = 1) =>
      until(() => logTexts(current.find(id).logPath).length >= count && logTexts(current.find(id).logPath)),
    /**
     * Replaces the runtime with a new one on the same directory, as a kubelet restart does. `between` runs while no
     * runtime is open.
     */
    async reopen(between = (): unknown => undefined): Promise<void> {
      await current.detach();
      await between();
      current = open();
    },
  };
}
