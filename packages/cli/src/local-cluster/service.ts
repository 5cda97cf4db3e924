/**
 * Implements `flotilla up --service`, which runs a cluster as a systemd user unit or a launchd agent. The service runs
 * `up` without the user's flags, and so repeats the cluster's last start. The first run reads the user's flags from a
 * file, so that they are remembered only if that start succeeds.
 */
import { appendFileSync, existsSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { basename, dirname, join, resolve } from 'node:path';
import { OperatingError, endAfter, removeOwnTree, sleep, systemClock, shellWord, poll } from '@flotilla/base';
import { type StateDirectory, packageFiles, prepareStateDirectory, readRunning } from '@flotilla/cluster';
import {
  type ServiceSpec,
  installService,
  isLingering,
  lingerCommand,
  projectOfCluster,
  clusterUserService,
} from '@flotilla/local-cluster';
import { ownCommand, pathWord, stateFlag } from '../cluster-choice/hints.ts';
import { findState } from '../cluster-choice/project.ts';
import type { ProgramContext } from '../terminal/context.ts';
import { detachedVariable } from '../terminal/parent.ts';
import type { StartFlags } from './request.ts';

/**
 * Matches the environment variables that affect a cluster. They are copied into the service's definition, because a
 * service does not inherit the shell's environment.
 */
const keptVariables =
  /^(PATH|(HTTPS?|NO)_PROXY|NODE_EXTRA_CA_CERTS|SSL_CERT_(FILE|DIR)|FLOTILLA_NODE_OPTIONS|DOCKER_CONFIG|XDG_\w+_HOME)$/i;
const pollMs = 250;
const flagsFile = ({ root }: StateDirectory): string => join(root, 'service-flags.json');

export function serviceSpec(state: StateDirectory, env: ProgramContext['env']): ServiceSpec {
  const base = dirname(state.root);
  const kept = Object.entries(env).flatMap(([key, value]) =>
    value && keptVariables.test(key) ? [[key, value] as const] : [],
  );
  return {
    state,
    argv: [process.execPath, packageFiles.command, 'up', '--name', basename(state.root), '--state-dir', base],
    directory: projectOfCluster(state)?.path ?? process.cwd(),
    env: { ...Object.fromEntries(kept), [detachedVariable]: 'service' },
  };
}

/**
 * On a service's first run, returns the flags that were given to `up --service`, and deletes the file that held them.
 * Otherwise returns no flags.
 */
export function takeServiceFlags({ name = '', stateDir }: StartFlags, env: ProgramContext['env']): Partial<StartFlags> {
  const state = env[detachedVariable] === 'service' ? findState(stateDir, name) : undefined;
  const file = state && flagsFile(state);
  if (file === undefined || !existsSync(file)) return {};
  const text = readFileSync(file, 'utf8');
  rmSync(file);
  return JSON.parse(text) as Partial<StartFlags>;
}

interface ServiceOptions extends ProgramContext {
  /**
   * Returns the suggested next commands. They replace the suggestions that the service prints, which are relative to a
   * different working directory.
   */
  readonly nextSteps: () => readonly string[];
}

/**
 * Installs the cluster's service and starts it. A cluster that is already running is not restarted.
 * @throws OperatingError `ALREADY_UP` if the cluster is running and other start flags are given
 * @throws OperatingError `SERVICE_FAILED` if the service cannot be installed or started
 * @throws OperatingError `UP_FAILED` if the cluster does not start
 */
export async function upAsService(state: StateDirectory, flags: StartFlags, options: ServiceOptions): Promise<void> {
  const { screen, env, nextSteps } = options;
  const { nodes, members, config, registries, manifests, apply } = flags;
  const paths = Object.entries({ config, registries, manifests, apply }).map(
    ([flag, path]) => [flag, path && resolve(path)] as const,
  );
  const given = JSON.stringify({ nodes, members, ...Object.fromEntries(paths) });
  const down = `${ownCommand} down${stateFlag(flags.stateDir, flags.name)} --name ${shellWord(basename(state.root))}`;
  const isUp = readRunning(state.running) !== undefined;
  if (isUp && given !== '{}') {
    throw new OperatingError('ALREADY_UP', `the cluster is up already: give only --service, or first run \`${down}\``);
  }
  const isNew = !existsSync(state.root);
  prepareStateDirectory(state);
  const service = clusterUserService(state);
  const wasInstalled = existsSync(service.file);
  const undo = () => (wasInstalled ? undefined : service.uninstall());
  await installService(serviceSpec(state, env)).catch((error: unknown) =>
    endAfter(error, [undo, () => (isNew ? removeOwnTree(state.root) : undefined)]),
  );
  if (!isUp) {
    writeFileSync(flagsFile(state), given);
    const output = await startService(state, options).catch((error: unknown) =>
      endAfter(error, [() => service.stop(), undo, () => rmSync(flagsFile(state), { force: true })]),
    );
    const failure = /^flotilla: (.*)/m.exec(output)?.[1];
    if (failure !== undefined) throw new OperatingError('UP_FAILED', failure);
    screen.write(output.replace(/(^ {4}\S.*\n)+/m, () => `${nextSteps().join('\n')}\n`));
  }
  screen.write(`Service: ${pathWord(service.file)}\n${whenItStarts()} \`${down} --service\` removes it.\n`);
}

/**
 * Starts the service and waits until the cluster is ready. Returns the output that the service's `up` has logged until
 * then.
 */
async function startService(state: StateDirectory, { signal, waits }: ProgramContext): Promise<string> {
  const [service, log] = [clusterUserService(state), state.log('up')];
  appendFileSync(log, '', { mode: 0o600 });
  const offset = statSync(log).size;
  await service.start();
  let output = '';
  const lastWait = () => [...output.matchAll(/still waiting after \d+ s: (.*)/g)].at(-1)?.[1];
  const hide = waits?.show(() => lastWait() ?? `the service has not started the cluster; see ${log}`);
  const readWhenReady = async (): Promise<string | undefined> => {
    const isRunning = await service.isRunning();
    const bytes = readFileSync(log);
    // If the log is now shorter than the saved offset, it has been rotated, so read it from the start.
    output = bytes.subarray(bytes.length < offset ? 0 : offset).toString();
    if (!isRunning) {
      const reason = /^flotilla: ([^]*)\n/m.exec(output)?.[1];
      throw new OperatingError('UP_FAILED', reason ?? `the service ended before the cluster was ready; see ${log}`);
    }
    const end = output.search(/^Logs: /m);
    return end >= 0 ? output.slice(0, end) : undefined;
  };
  try {
    await sleep(systemClock, pollMs, signal);
    return await poll(readWhenReady, { clock: systemClock, signal, interval: pollMs });
  } finally {
    hide?.();
  }
}

function whenItStarts(): string {
  if (process.platform !== 'linux') return 'It starts the cluster when you log in.';
  if (isLingering()) return 'It starts the cluster at each boot.';
  return `It runs the cluster while you are logged in. To start it at each boot, run \`${lingerCommand()}\`.`;
}
