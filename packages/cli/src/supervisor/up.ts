/**
 * `flotilla up`: starts a cluster, says when it is ready, watches over it, and stops it. Ready means that members and components have
 * leaders, every component serves, every node is ready, and a first write was answered.
 */
import { dirname } from 'node:path';
import { type Clock, type Logger, OperatingError, type Randomness, endAll, unlessAborted } from '@flotilla/base';
import { type ClusterConfig, controlPlanePorts } from '../config/cluster-config.ts';
import { checkPortsFree, drawPorts } from '../config/draw-ports.ts';
import { loadClusterConfig } from '../config/load.ts';
import { readRunning, removeRunning } from '../state/running-file.ts';
import { ownCommand, stateFlag } from '../state/shell-words.ts';
import { type StateDirectory, prepareStateDirectory, stateDirectory } from '../state/state-directory.ts';
import type { Observer } from '../view/observe.ts';
import { type Launcher, type StopStage, createMixedLauncher, createProcessLauncher } from './launcher.ts';
import { checkStoreTls } from './plan-store-tls.ts';
import { type Progress, startProgress } from './progress.ts';
import { type Endings, startAll } from './start-all.ts';

export interface UpOptions {
  readonly configFile: string;
  /** Directory of all clusters' states. */
  readonly stateBase: string;
  /** A line for the user. */
  readonly print: (line: string) => void;
  readonly clock: Clock;
  readonly randomness: Randomness;
  readonly logger: Logger;
  readonly env: Readonly<Record<string, string | undefined>>;
  /** Aborted when the user wants the cluster to stop. */
  readonly signal: AbortSignal;
}

/** A cluster that is ready. */
export interface UpCluster {
  readonly config: ClusterConfig;
  readonly state: StateDirectory;
  readonly launcher: Launcher;
  readonly observer: Observer;
  readonly readyMs: number;
}

/**
 * The stages take under 3 s in all, unless the config gives pods more time. A kubelet needs the most: it gives its pods
 * 1.5 s to end before it kills them.
 */
function stopStages({ nodes }: ClusterConfig): readonly StopStage[] {
  const clients = ['kubelet', 'proxy', 'dns', 'scheduler', 'controllers'] as const;
  return [
    { components: clients, graceMs: 1_900 + nodes.shutdownGraceSeconds * 1_000 },
    { components: ['apiserver'], graceMs: 400 },
    { components: ['brain'], graceMs: 400 },
  ];
}

/**
 * Starts the cluster, runs `whileUp` with it, and stops it when that returns, when the signal is aborted, or when something
 * fails.
 * @throws OperatingError whose message is one sentence (or one a line) for the user
 */
export async function withCluster(options: UpOptions, whileUp: (cluster: UpCluster) => Promise<void>): Promise<void> {
  const { configFile, clock, randomness, env, print, signal } = options;
  const startedMs = clock.monotonicMs();
  const startedAtMs = clock.wallMs();
  const asWritten = loadClusterConfig(configFile);
  const state = stateDirectory(asWritten.name, options.stateBase);
  refuseSecond(state);
  prepareStateDirectory(state);
  const config = await drawPorts(asWritten, state.drawn, randomness);
  checkStoreTls({ config, state }, configFile);
  await checkPortsFree(controlPlanePorts(config), configFile);

  const createLauncher = config.processes === 'one' ? createMixedLauncher : createProcessLauncher;
  const launcher = createLauncher({
    clock,
    randomness,
    env: forComponents(env),
    restart: config.restart === 'always',
    onEvent: (event) => progress.note(event),
  });
  const elapsedMs = (): number => clock.monotonicMs() - startedMs;
  const progress: Progress = startProgress({ config, configFile, state, launcher, print, elapsedMs });
  const endings: Endings = { beforeComponents: [], afterComponents: [] };
  try {
    const starting = startAll({
      config,
      configFile,
      state,
      launcher,
      progress,
      endings,
      clock,
      logger: options.logger,
    });
    const { observer, pods } = await unlessAborted(starting, signal);
    const { untilReady } = await import('./readiness.ts');
    const waiting = untilReady({ observer, config, startedAtMs, clock, signal, logs: state.log('*') });
    await unlessAborted(Promise.race([waiting, launcher.failed]), signal);
    progress.enter({ type: 'ready', pods });
    const up = whileUp({ config, state, launcher, observer, readyMs: elapsedMs() });
    await unlessAborted(Promise.race([up, launcher.failed]), signal);
  } finally {
    await endAll([
      ...endings.beforeComponents,
      () => launcher.close(stopStages(config)),
      ...endings.afterComponents,
      () => removeRunning(state.running),
    ]);
  }
}

/** A variable that was set for somebody's etcd must not reach our members, whose flags the config alone decides. */
function forComponents(env: UpOptions['env']): UpOptions['env'] {
  return Object.fromEntries(Object.entries(env).filter(([name]) => !name.startsWith('ETCD_')));
}

function refuseSecond(state: StateDirectory): void {
  const running = readRunning(state.running);
  if (!running) return;
  const flags = `${stateFlag(dirname(state.root))} --cluster ${running.cluster}`;
  throw new OperatingError(
    'ALREADY_UP',
    `cluster ${running.cluster} is up already (process ${running.pid}): \`${ownCommand} down${flags}\` stops it, \`${ownCommand} status${flags}\` shows it`,
  );
}
