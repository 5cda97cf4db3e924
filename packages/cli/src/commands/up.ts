/** `flotilla up` in the foreground. */
import { createTaskGroup, silentLogger, systemClock, systemRandomness } from '@flotilla/base';
import { keepCompiledCode } from '../kept-code.ts';
import { readManifests } from '../kube/manifests.ts';
import { ownCommand, pathWord } from '../state/shell-words.ts';
import { type UpCluster, withCluster } from '../supervisor/up.ts';
import { flagsToChoose } from './choose-cluster.ts';
import { detachedVariable } from './up-detached.ts';
import { type Screen, createLiveScreen } from '../view/screen.ts';

export interface UpCommandOptions {
  readonly configFile: string;
  readonly stateDir: string;
  /** A manifest to apply once the cluster is ready. */
  readonly apply?: string | undefined;
  readonly screen: Screen;
  readonly env: Readonly<Record<string, string | undefined>>;
  readonly signal: AbortSignal;
  /** Called when the cluster is ready and the user knows what to type. */
  readonly onReady: () => void;
}

/** The live view has room for few addresses; `flotilla url` shows the others. */
const maxBalancersInSight = 3;

export async function runUp(options: UpCommandOptions): Promise<void> {
  const { configFile, stateDir, apply, env, signal, onReady } = options;
  const screen = createLiveScreen(options.screen);
  const { print } = screen;
  // The terminal is given back however the process ends, and before the last words are printed.
  process.once('uncaughtExceptionMonitor', screen.close).once('exit', screen.close);
  // Read the manifest first, so that a mistake in it shows before the cluster starts.
  const manifests = apply === undefined ? [] : readManifests(apply);
  const following = createTaskGroup();
  const running = withCluster(
    {
      configFile,
      stateBase: stateDir,
      print,
      clock: systemClock,
      randomness: systemRandomness,
      logger: silentLogger,
      env: { ...env, [detachedVariable]: undefined },
      signal,
    },
    async (cluster) => {
      if (manifests.length > 0) {
        const [{ openKubeConnection }, { applyManifests }] = await Promise.all([
          import('../kube/kube-connection.ts'),
          import('../kube/verbs.ts'),
        ]);
        const connection = await openKubeConnection(cluster.state.kubeconfig);
        await applyManifests(connection, manifests, { namespace: 'default', tell: print });
        connection.close();
      }
      const { followLoadBalancers } = await import('../view/load-balancers.ts');
      const { observer, launcher } = cluster;
      const balancers = await followLoadBalancers(following, { api: observer.api, clock: systemClock, print });
      const steps = nextSteps(cluster, options);
      const logs = `Logs: ${pathWord(cluster.state.root)}/logs`;
      const { openBrowserDoor } = await import('../dashboard/browser-door.ts');
      const door = await openBrowserDoor(cluster.state.kubeconfig);
      const dashboard = `Dashboard: ${door.link}`;
      print(['', greeting(cluster, env), '', ...steps, '', dashboard, logs].join('\n'));
      onReady();
      keepCompiledCode();
      const { runLiveView } = await import('../view/live-view.ts');
      const frame = () => ({
        cluster: cluster.config.name,
        footer: [...balancers().slice(0, maxBalancersInSight), dashboard, `${logs}. In another terminal:`, ...steps],
      });
      await runLiveView({
        observer,
        screen,
        frame,
        processes: () => launcher.processes,
        clock: systemClock,
        signal,
      }).finally(door.close);
    },
  );
  try {
    await running;
  } finally {
    screen.close();
    await following.close();
  }
}

/** Returns the commands to type next, a line each. The live view keeps them in sight, so they are few. */
function nextSteps({ config, state }: UpCluster, { stateDir, env, apply }: UpCommandOptions): readonly string[] {
  const flags = flagsToChoose({ cluster: config.name, stateDir, env });
  const get = `get ${apply === undefined ? 'nodes' : 'pods'}`;
  return [
    `export KUBECONFIG=${pathWord(state.kubeconfig, '$PWD/')}`,
    `kubectl ${get}    # or: ${ownCommand} ${get}${flags}`,
    ...(apply === undefined ? [`${ownCommand} example | ${ownCommand} apply -f -${flags}    # runs a web server`] : []),
    `. ${pathWord(state.etcdctl)} && etcdctl endpoint status -w table`,
    `${ownCommand} down${flags}    # stops everything${isDetached(env) ? '' : ', as Ctrl-C here does'}`,
  ].map((line) => `    ${line}`);
}

function isDetached(env: UpCommandOptions['env']): boolean {
  return env[detachedVariable] !== undefined;
}

function greeting({ config, readyMs }: UpCluster, env: UpCommandOptions['env']): string {
  const where = isDetached(env) ? 'It runs in the background. Next:' : 'In another terminal:';
  return `Cluster ${config.name} is up after ${(readyMs / 1000).toFixed(2)} s. ${where}`;
}
