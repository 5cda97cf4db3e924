/**
 * Chooses between the sandbox runtime and the process runtime, depending on whether a trial pod can start in a sandbox.
 */
import { OperatingError } from '@flotilla/base';
import type { Assembly, RuntimeSpec } from '@flotilla/cluster';
import { kubeletPorts } from '../config/cluster-config.ts';
import { checkPortsFree } from '../config/ports.ts';
import { SandboxUnavailableError } from '../spec.ts';
import type { Preparation } from './prepare.ts';

interface RuntimeChoice extends Pick<Preparation, 'config' | 'configFile'> {
  /** True if an earlier start of the cluster had the sandbox. */
  readonly hadSandbox: boolean;
  readonly useRuntime: (runtime: RuntimeSpec) => void;
}

const plainPods = 'images will not run, and pods are plain processes that share this machine’s ports and files';

const sandboxedPods = 'pods have their own network, mount and PID namespaces';

/**
 * Waits for the cluster's Linux namespaces to be created, and falls back to the process runtime if this machine does
 * not allow them.
 * @returns a summary for the user of how pods are isolated
 * @throws OperatingError `SANDBOX_UNAVAILABLE` if the sandbox is unavailable and the config requires it, or the
 *   cluster has had it
 */
export async function settleRuntime(
  assembly: Pick<Assembly, 'ready' | 'shared'>,
  { config, configFile, hadSandbox, useRuntime }: RuntimeChoice,
): Promise<string> {
  if (config.runtime === 'process') return plainPods;
  try {
    await assembly.ready(['namespaces']);
    const limitation = assembly.shared.clusterNetwork?.limitation;
    return limitation === undefined ? sandboxedPods : `${sandboxedPods}; ${limitation}`;
  } catch (error) {
    if (!(error instanceof SandboxUnavailableError)) throw error;
    if (config.runtime === 'sandbox' || config.dualStack) {
      const field = config.dualStack ? 'dualStack: true' : 'runtime: sandbox';
      throw new OperatingError(error.code, `${field}: ${error.message}`, { cause: error });
    }
    if (hadSandbox) {
      const problem = `this cluster's pods have run in the sandbox, and would now lose their isolation: ${error.message}`;
      const choice = 'To run them as plain processes instead, start with a --config that has `runtime: process`';
      throw new OperatingError(error.code, `${problem}. ${choice}`, { cause: error });
    }
    await checkPortsFree(kubeletPorts(config), configFile);
    useRuntime({ type: 'process', advice: `for a sandbox, ${error.remedy}` });
    const host =
      config.network.hostPorts.length > 0 ? ', and reach it as localhost, not as host.flotilla.internal' : '';
    const { hosts, forwardZones } = config.network;
    const hasNames = Object.keys({ ...hosts, ...forwardZones }).length > 0;
    const names = hasNames ? ', and resolve names without `network.hosts` and `network.forwardZones`' : '';
    return `${plainPods}${host}${names}, because a sandbox did not start (${error.reason}): \`flotilla doctor\` shows what to do`;
  }
}
