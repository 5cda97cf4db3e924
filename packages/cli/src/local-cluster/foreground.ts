/**
 * Runs `flotilla up` in the foreground: starts the cluster, prints the next steps, and shows a live view until the user
 * stops it.
 */
import { existsSync } from 'node:fs';
import { dirname } from 'node:path';
import {
  OperatingError,
  type TaskGroup,
  createTaskGroup,
  errorCodeOf,
  errorMessageOf,
  systemClock,
  systemRandomness,
  shellQuote,
  shellWord,
} from '@flotilla/base';
import { nodeCopyVariable } from '@flotilla/base/child-process';
import { prepareStateDirectory, readRunning } from '@flotilla/cluster';
import { optimizeLateIfAsked, tuneForSupervisor } from '@flotilla/base/daemon';
import { saveCodeCache } from '@flotilla/base/program';
import {
  AlreadyUpError,
  type LocalCluster,
  type Progress,
  checkLimitsAndFileSystems,
  enterUserScope,
  findLogoutProblem,
  lingerCommand,
  losesSharedMemoryAtLogout,
  refreshRegistrations,
  watchInstallation,
  withLocalCluster,
  writeLastStart,
} from '@flotilla/local-cluster';
import { readRegistrySettings } from '@flotilla/oci';
import { type Manifest, readManifests } from '@flotilla/cluster/manifests';
import { ownCommand, pathWord, stateFlag } from '../cluster-choice/hints.ts';
import type { Interrupts } from '../terminal/pod-wait.ts';
import { nearestStateBase } from '../cluster-choice/project.ts';
import { type LiveScreen, type Screen, createLiveScreen } from '../terminal/screen.ts';
import type { CommandWaits } from '../terminal/waits.ts';
import { flagsToChoose } from '../cluster-choice/choose-cluster.ts';
import { detachedVariable } from '../terminal/parent.ts';
import { type StartRequest, digestConfig } from './request.ts';
import { serviceSpec } from './service.ts';
import { applyTo, createInitialObjects, retryInitialObjects } from './start-objects.ts';
import { openObjectClient } from '../cluster-choice/with-client.ts';

export interface UpCommandOptions extends StartRequest, Interrupts {
  readonly stateDir: string;
  /** The value of `--nodes`, or undefined if the flag was not given. */
  readonly nodes?: number | undefined;
  /** A manifest to apply once the cluster is ready. */
  readonly apply?: string | undefined;
  readonly screen: Screen;
  readonly env: Readonly<Record<string, string | undefined>>;
  readonly signal: AbortSignal;
  readonly waits?: CommandWaits | undefined;
  /**
   * Called once the cluster is ready and the next steps have been printed. `failure` is the error message if the
   * `apply` manifest or an initial object was rejected.
   */
  readonly onReady: (failure?: string) => void;
}

/** The maximum number of URLs in the live view, which has little space. `flotilla url` lists all of them. */
const maxUrlsInSight = 3;

export async function runUp(options: UpCommandOptions): Promise<void> {
  const { config, configFile, stateDir, apply, env, signal, waits } = options;
  const screen = createLiveScreen(options.screen);
  // Restore the terminal on every kind of exit, and do so before an uncaught error is printed.
  process.once('uncaughtExceptionMonitor', screen.close).once('exit', screen.close);
  // Close the live view on Ctrl-C, because it would hide the progress lines of the pods that are stopping.
  signal.addEventListener('abort', screen.close);
  // Read the manifest first, so that a mistake in it shows before the cluster starts.
  const manifests = apply === undefined ? [] : readManifests(apply);
  const startedMs = systemClock.monotonicMs();
  const seconds = (): string => ((systemClock.monotonicMs() - startedMs) / 1000).toFixed(2);
  // Validate the registries file now, because a mistake in it would otherwise appear only in a kubelet's log.
  readRegistrySettings(config.images.registries ?? undefined);
  // Change to the project's root, so that relative paths in `apiServerFlags` don't depend on where `up` is run.
  if (stateDir === nearestStateBase) process.chdir(dirname(stateDir));
  // Read the initial objects too, so that a mistake in their file shows before the cluster starts.
  if (config.initialObjects) readManifests(config.initialObjects);
  const report = (text: string): void => screen.print(`${seconds().padStart(6)} s  ${text}`);
  const onProgress = createProgressReporter(screen, report);
  waits?.printWith(report);
  const system = { clock: systemClock, randomness: systemRandomness };
  const sessionWarnings = await leaveLoginSession(env);
  // Compute these values before `leaveProject` changes the working directory, because they depend on it.
  const [directory, service, steps] = [
    process.cwd(),
    serviceSpec(options.state, env),
    nextSteps({ ...options, name: config.name }, options),
  ];
  leaveProject(options);
  process.env[nodeCopyVariable] = options.state.nodeCopy;
  const following = createTaskGroup();
  let wasUp = false;
  try {
    await withLocalCluster(
      {
        ...system,
        config,
        configFile,
        stateBase: dirname(options.state.root),
        resetsNodes: options.resetsNodes,
        env: { ...env, [detachedVariable]: undefined, [nodeCopyVariable]: options.state.nodeCopy },
        signal,
        killPods: options.claimSecondInterrupt(),
        killHint: isDetached(env) ? undefined : 'press Ctrl-C again to kill them now',
        waits,
        onProgress,
      },
      async (cluster) => {
        wasUp = true;
        writeLastStart(cluster.state, { ...options.start, configDigest: digestConfig(config) }, directory);
        following.run('installation', (stopped) =>
          watchInstallation({ ...cluster, clock: systemClock }, AbortSignal.any([signal, stopped])),
        );
        await refreshRegistrations(service).catch((error: unknown) =>
          screen.print(
            `Warning: \`list\`, a merged kubeconfig or the service may miss this cluster: ${errorMessageOf(error)}`,
          ),
        );
        for (const warning of [...sessionWarnings, ...(await listMachineWarnings(cluster))])
          screen.print(`Warning: ${warning}`);
        const where = isDetached(env) ? 'It runs in the background. Next:' : 'In another terminal:';
        const how =
          cluster.unready === undefined ? `after ${seconds()} s` : 'but not ready; `status` shows what is missing';
        const greeting = `Cluster ${config.name} is up ${how}. ${where}`;
        const failure = await applyStartObjects(cluster, manifests, { ...options, screen, following });
        waits?.cancelTimeout();
        await show({ ...cluster, name: config.name, greeting, steps, failure }, { ...options, screen, following });
      },
    );
  } catch (error) {
    if (wasUp && errorCodeOf(error) === 'ABORTED') report(`cluster ${config.name} is down`);
    throw error instanceof AlreadyUpError ? withHints(error, options) : error;
  } finally {
    screen.close();
    await following.close();
  }
}

/** Adds the commands that act on the running cluster to the error's message. */
function withHints(error: AlreadyUpError, { stateDir, config, nodes }: UpCommandOptions): OperatingError {
  const flags = `${stateFlag(stateDir, config.name)} --cluster ${shellWord(config.name)}`;
  const hint = `\`${ownCommand} down${flags}\` stops it, \`${ownCommand} status${flags}\` shows it`;
  const grow = nodes === undefined ? '' : `, \`${ownCommand} node add${flags}\` adds a node`;
  return new OperatingError(error.code, `${error.message}: ${hint}${grow}`, { cause: error });
}

/**
 * Changes the working directory to the cluster's state directory, so that the project can be renamed, removed or
 * unmounted while the cluster runs. Does nothing for a cluster with `apiServerFlags`, because those flags may contain
 * relative paths.
 */
function leaveProject({ state, config }: StartRequest): void {
  if (config.apiServerFlags.length > 0 || readRunning(state.running) || existsSync(state.machine)) return;
  prepareStateDirectory(state);
  process.chdir(state.root);
}

/** Returns a warning for each system limit that is too low, and for each file system that lacks required features. */
async function listMachineWarnings({ state }: LocalCluster): Promise<readonly string[]> {
  try {
    return Object.values(await checkLimitsAndFileSystems(state.root)).flatMap(({ found, lack }) =>
      lack ? `${found}. ${lack.cost}${lack.remedy.map((line) => `\n    ${line}`).join('')}` : [],
    );
  } catch (error) {
    // Report a failed check as a warning, because the cluster is already running and should not be stopped for this.
    return [`the limits and file systems could not be checked: ${errorMessageOf(error)}`];
  }
}

/**
 * Moves this process into a systemd user scope if needed, because a login session has no delegated cgroups for pods.
 * Returns warnings about missing cgroups and about what will happen at logout.
 */
async function leaveLoginSession(env: UpCommandOptions['env']): Promise<readonly string[]> {
  const scope = await enterUserScope(systemClock);
  // Warn about logout only for `--detach`, or when running in a login session. `up --service` prints its own notice,
  // and nobody expects a command in a desktop terminal to outlive the desktop.
  const mayOutliveLogin = env[detachedVariable] === '1' || scope.type !== 'not-needed';
  const logout = mayOutliveLogin ? await findLogoutProblem() : undefined;
  return [
    ...(scope.type === 'refused'
      ? [
          `pods get no cgroups, because systemd gave no scope (${scope.reason}); \`${ownCommand} doctor\` says what to do`,
        ]
      : []),
    ...(logout
      ? [`this cluster will stop when you log out, because ${logout.cause}. To keep it running: ${logout.remedy}`]
      : []),
    ...(mayOutliveLogin && (await losesSharedMemoryAtLogout())
      ? [
          `at your last logout systemd will remove the pods' Secrets and tokens from /dev/shm, and their containers will be restarted. To prevent that: ${lingerCommand()}`,
        ]
      : []),
  ];
}

/** Only a terminal gets a line for the first start of each component. In a log, those lines would bury the next steps. */
function createProgressReporter({ isTerminal }: LiveScreen, report: (text: string) => void) {
  return (progress: Progress): void => {
    const isFirstStart =
      progress.type === 'process' && progress.event.type === 'ready' && progress.event.restarts === 0;
    if (isTerminal || !isFirstStart) report(progressText(progress));
  };
}

export function progressText(progress: Progress): string {
  if (progress.type === 'ready') return 'ready: elected, serving, and the first write was answered';
  if (progress.type === 'stopping') return progress.text;
  if (progress.type === 'runtime') return progress.summary;
  if (progress.type === 'problem') return `! ${progress.problem}`;
  const { event, serves } = progress;
  if (event.type === 'ready') {
    return `${event.name} is ${event.restarts === 0 ? 'ready' : 'back'}${serves === undefined ? '' : ` on ${serves}`}`;
  }
  const again = event.againInMs === undefined ? '' : `; starting it again in ${Math.round(event.againInMs)} ms`;
  return `${event.name} ${event.how}${again}`;
}

/**
 * Creates the initial objects, applies `--apply`, and starts to follow the manifest folder. A failure never stops the
 * cluster, so that a user's webhook can't block its start.
 * @returns the message of the failure, if there was one
 */
async function applyStartObjects(
  cluster: LocalCluster,
  manifests: readonly Manifest[],
  { config, apply, screen, following, signal }: ShowOptions,
): Promise<string | undefined> {
  const { initialObjects, manifests: folder } = config;
  const tell = screen.print;
  const rejection = await createInitialObjects(cluster, initialObjects, tell).then(() => undefined, errorMessageOf);
  const failure =
    rejection === undefined
      ? await applyTo(cluster, manifests, { tell }).then(
          () => undefined,
          (error: unknown) => `applying ${apply} failed: ${errorMessageOf(error)}`,
        )
      : [
          rejection,
          ...(apply === undefined ? [] : [`${apply} was not applied`]),
          ...(folder ? ['The manifest folder waits for them'] : []),
        ].join('. ');
  following.run('manifests', async (stopped) => {
    const ended = AbortSignal.any([signal, stopped]);
    if (rejection !== undefined) await retryInitialObjects(cluster, initialObjects, { tell, signal: ended });
    if (!folder || ended.aborted) return;
    const { followManifestFolder } = await import('@flotilla/cluster/manifest-folder');
    await followManifestFolder({
      folder,
      connect: (limits) => openObjectClient(cluster.state.privateKubeconfig, limits),
      showPath: pathWord,
      tell,
      onProblem: (problem) => cluster.onProblem('manifests', problem),
      clock: systemClock,
      signal: ended,
    });
  });
  return failure && `the cluster is up, but ${failure}`;
}

interface ShownCluster extends LocalCluster {
  readonly name: string;
  readonly greeting: string;
  readonly steps: readonly string[];
  readonly failure: string | undefined;
}

interface ShowOptions extends Omit<UpCommandOptions, 'screen'> {
  readonly screen: LiveScreen;
  readonly following: TaskGroup;
}

/** Prints the suggested next commands, then shows a live view of the cluster until the signal is aborted. */
async function show(cluster: ShownCluster, options: ShowOptions): Promise<void> {
  const { name, greeting, steps, state, admin, processes } = cluster;
  const { screen, following, signal } = options;
  const { followUrls } = await import('../view/urls.ts');
  const urls = await followUrls(following, {
    api: admin.api,
    range: cluster.ranges.loadBalancers,
    clock: systemClock,
    print: screen.print,
  });
  const logs = `Logs: ${pathWord(state.root)}/logs`;
  const { startDashboardProxy } = await import('../dashboard/dashboard-proxy.ts');
  const proxy = await startDashboardProxy(state.privateKubeconfig);
  const dashboard = `Dashboard: ${proxy.link}`;
  // When `up` runs as a user service, it has no parent process to send the failure to, so print it. `up --service`
  // reads this output from the log file, up to the `Logs:` line.
  if (cluster.failure && options.env[detachedVariable] === 'service') screen.print(`flotilla: ${cluster.failure}`);
  screen.print(['', greeting, '', ...steps, '', dashboard, logs].join('\n'));
  const warnings = cluster.failure === undefined || isDetached(options.env) ? [] : [`! ${cluster.failure}`];
  for (const warning of warnings) screen.print(warning);
  options.onReady(cluster.failure);
  saveCodeCache();
  const { runLiveView } = await import('../view/live-view.ts');
  if (processes().some(({ component, pid }) => component === 'apiserver' && pid !== process.pid)) tuneForSupervisor();
  optimizeLateIfAsked();
  const frame = () => ({
    cluster: name,
    footer: [...warnings, ...urls().slice(0, maxUrlsInSight), dashboard, logs, 'In another terminal:', ...steps],
  });
  await runLiveView({ admin, screen, frame, processes, clock: systemClock, signal }).finally(proxy.close);
}

/**
 * Returns the commands that the user may want to run next, one per line. The list is short because the live view always
 * shows it.
 */
export function nextSteps(
  { name, state }: Pick<ShownCluster, 'name' | 'state'>,
  { stateDir, env, apply }: Pick<ShowOptions, 'stateDir' | 'env' | 'apply'>,
): readonly string[] {
  const flags = flagsToChoose({ cluster: name, stateDir, env });
  const getWords = `get ${apply === undefined ? 'nodes' : 'pods'}`;
  return [
    // A path that contains a colon cannot be put into $KUBECONFIG, which is a colon-separated list, so suggest a shell
    // function instead.
    state.kubeconfig.includes(':')
      ? `kubectl() { command kubectl --kubeconfig ${shellQuote(state.kubeconfig)} "$@"; }`
      : `export KUBECONFIG=${pathWord(state.kubeconfig, '$PWD/')}`,
    `kubectl ${getWords}    # or: ${ownCommand} ${getWords}${flags}`,
    ...(apply === undefined ? [`${ownCommand} example | ${ownCommand} apply -f -${flags}    # runs a web server`] : []),
    `. ${pathWord(state.etcdctl)} && etcdctl endpoint status -w table`,
    `${ownCommand} down${flags}    # stops everything${isDetached(env) ? '' : ', as Ctrl-C here does'}`,
  ].map((line) => `    ${line}`);
}

function isDetached(env: UpCommandOptions['env']): boolean {
  return env[detachedVariable] !== undefined;
}
