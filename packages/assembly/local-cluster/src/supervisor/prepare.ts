/** Runs the checks, and makes the changes to the state directory, that are needed before a local cluster starts. */
import { existsSync } from 'node:fs';
import { type Clock, OperatingError } from '@flotilla/base';
import {
  type RunningCluster,
  type StateDirectory,
  certificateFiles,
  isCopy,
  markAsOriginal,
  prepareStateDirectory,
  readRunning,
} from '@flotilla/cluster';
import { type ClusterConfig, controlPlanePorts, kubeletPorts } from '../config/cluster-config.ts';
import { type PortOptions, checkPortsFree, settlePorts } from '../config/ports.ts';
import { disownRanges } from '../config/ranges.ts';
import { disownPods, noteProjectPath } from '../state/moved-state.ts';
import { describeLostMembers, pinMembers } from '../state/store-members.ts';

export interface Preparation extends PortOptions {
  readonly config: ClusterConfig;
  /** The origin of the config, such as a file path. Used in messages. */
  readonly configFile: string;
  readonly clock: Clock;
}

/** Thrown when the cluster's supervisor is already running. */
export class AlreadyUpError extends OperatingError {
  constructor({ cluster, pid }: RunningCluster) {
    super('ALREADY_UP', `cluster ${cluster} is up already (process ${pid})`);
  }
}

/** Checks that the cluster can start, prepares its state directory, and returns its config with all ports assigned. */
export async function prepareStart(options: Preparation, state: StateDirectory): Promise<ClusterConfig> {
  const { configFile, clock } = options;
  const running = readRunning(state.running);
  if (running) throw new AlreadyUpError(running);
  if (existsSync(state.machine)) {
    const text = `${state.root} belongs to a machine that was set up with \`init\` or \`join\`, not to a local cluster: choose another --state-dir`;
    throw new OperatingError('STATE_UNUSABLE', text);
  }
  prepareStateDirectory(state);
  const loss = describeLostMembers(state);
  if (loss !== undefined) throw new OperatingError('DATA_LOST', loss);
  noteProjectPath(state);
  pinMembers(state, options.config.store.members);
  const config = await settlePorts(options.config, state, options);
  if (isCopy(state)) {
    await disownPods(state);
    disownRanges(state);
  }
  markAsOriginal(state);
  checkStoreTls(options, state);
  await checkPortsFree(controlPlanePorts(config), configFile);
  if (config.runtime !== 'process') return config;
  if (existsSync(state.keptNamespaces)) {
    const { removeKeptNamespaces } = await import('../components/namespaces.ts');
    await removeKeptNamespaces(state, clock);
  }
  await checkPortsFree(kubeletPorts(config), configFile);
  return config;
}

/**
 * Checks that `store.tls` has not changed since the store was created, because store members keep their initial URLs,
 * including the scheme.
 * @throws OperatingError `STORE_TLS_CHANGED` if the setting has changed
 */
function checkStoreTls({ config: { store, name }, configFile }: Preparation, state: StateDirectory): void {
  const hasData = store.members.some((member) => existsSync(state.store(member.name)));
  const hadTls = existsSync(certificateFiles(state.storePki, 'ca').certificate);
  if (!hasData || hadTls === store.tls) return;
  const text = hadTls
    ? `the store of cluster ${name} was created with TLS, which can't be turned off: take \`tls: false\` out of ${configFile}`
    : `the store of cluster ${name} was created without TLS, so every user of this machine can access it, and TLS can't be turned on later: write \`tls: false\` below \`store:\` in ${configFile} to keep using it`;
  throw new OperatingError('STORE_TLS_CHANGED', `${text}, or remove ${state.root} to start over`);
}
