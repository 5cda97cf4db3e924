/** The checks and the changes to the state directory that come before a local cluster starts. */
import { existsSync } from 'node:fs';
import { type Clock, OperatingError, type Randomness } from '@flotilla/base';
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
import { checkPortsFree, settlePorts } from '../config/ports.ts';
import { disownRanges } from '../config/ranges.ts';
import { disownPods } from '../state/moved-state.ts';
import { pinMembers } from '../state/store-members.ts';

export interface Preparation {
  readonly config: ClusterConfig;
  /** The config's source, for messages. */
  readonly configFile: string;
  readonly clock: Clock;
  readonly randomness: Randomness;
}

/** Thrown when the cluster's supervisor is already running. */
export class AlreadyUpError extends OperatingError {
  constructor({ cluster, pid }: RunningCluster) {
    super('ALREADY_UP', `cluster ${cluster} is up already (process ${pid})`);
  }
}

/** Makes sure that the cluster can start, and returns its config with all ports set. */
export async function prepareStart(options: Preparation, state: StateDirectory): Promise<ClusterConfig> {
  const { configFile, clock } = options;
  const running = readRunning(state.running);
  if (running) throw new AlreadyUpError(running);
  if (existsSync(state.machine)) {
    const text = `${state.root} is the state of a machine of \`init\` or \`join\`, not of a local cluster: choose another --state-dir`;
    throw new OperatingError('STATE_UNUSABLE', text);
  }
  prepareStateDirectory(state);
  pinMembers(state, options.config.brain.members);
  const config = await settlePorts(options.config, state, options);
  if (isCopy(state)) {
    await disownPods(state);
    disownRanges(config, state);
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
 * Members keep the URLs with which they began, scheme included.
 * @throws OperatingError `STORE_TLS_CHANGED`
 */
function checkStoreTls({ config: { brain, name }, configFile }: Preparation, state: StateDirectory): void {
  const hasData = brain.members.some((member) => existsSync(state.brain(member.name)));
  const hadTls = existsSync(certificateFiles(state.storePki, 'ca').certificate);
  if (!hasData || hadTls === brain.tls) return;
  const text = hadTls
    ? `the store of cluster ${name} was created with TLS, which can't be turned off: take \`tls: false\` out of ${configFile}`
    : `the store of cluster ${name} began in clear text, open to every user of this machine, and can't change: write \`tls: false\` below \`brain:\` in ${configFile} to go on with it`;
  throw new OperatingError('STORE_TLS_CHANGED', `${text}, or remove ${state.root} to start over`);
}
