/**
 * `flotilla up --service`. The service runs a plain `up`, which repeats the last start. Its first run gets the user's
 * flags through a file instead, so that they are remembered only if they work.
 */
import { appendFileSync, existsSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { basename, dirname, join, resolve } from 'node:path';
import { OperatingError, endAfter, sleep, systemClock } from '@flotilla/base';
import {
  type StateDirectory,
  packageFiles,
  prepareStateDirectory,
  projectMarker,
  readRunning,
} from '@flotilla/cluster';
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
import { detachedVariable } from './detached.ts';
import type { StartFlags } from './request.ts';

/** A service has none of the shell's variables. These affect a cluster. */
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
    directory: projectOfCluster(state)?.path ?? (basename(base) === projectMarker ? dirname(base) : process.cwd()),
    env: { ...Object.fromEntries(kept), [detachedVariable]: 'service' },
  };
}

/** In the first run of a service: the flags of `up --service`. */
export function takeServiceFlags({ name = '', stateDir }: StartFlags, env: ProgramContext['env']): Partial<StartFlags> {
  const state = env[detachedVariable] === 'service' ? findState(stateDir, name) : undefined;
  const file = state && flagsFile(state);
  if (file === undefined || !existsSync(file)) return {};
  const text = readFileSync(file, 'utf8');
  rmSync(file);
  return JSON.parse(text) as Partial<StartFlags>;
}

interface ServiceOptions extends ProgramContext {
  /** The commands to type next. The service's own hints are for another directory. */
  readonly nextSteps: () => readonly string[];
}

/** A cluster that is up already keeps running. @throws OperatingError `SERVICE_FAILED`, `UP_FAILED`, `ALREADY_UP` */
export async function upAsService(state: StateDirectory, flags: StartFlags, options: ServiceOptions): Promise<void> {
  const { screen, env, nextSteps } = options;
  const { nodes, members, config, registries, manifests, apply } = flags;
  const paths = Object.entries({ config, registries, manifests, apply }).map(
    ([flag, path]) => [flag, path && resolve(path)] as const,
  );
  const given = JSON.stringify({ nodes, members, ...Object.fromEntries(paths) });
  const down = `${ownCommand} down${stateFlag(flags.stateDir)} --name ${basename(state.root)}`;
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
    endAfter(error, [undo, () => (isNew ? rmSync(state.root, { recursive: true }) : undefined)]),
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

/** @returns what `up` has printed until it was ready */
async function startService(state: StateDirectory, { signal, waits }: ProgramContext): Promise<string> {
  const [service, log] = [clusterUserService(state), state.log('up')];
  appendFileSync(log, '', { mode: 0o600 });
  const offset = statSync(log).size;
  await service.start();
  let output = '';
  const lastWait = () => [...output.matchAll(/still waiting after \d+ s: (.*)/g)].at(-1)?.[1];
  const hide = waits?.show(() => lastWait() ?? `the service has not started the cluster; see ${log}`);
  try {
    for (;;) {
      await sleep(systemClock, pollMs, signal);
      signal.throwIfAborted();
      const isRunning = await service.isRunning();
      const bytes = readFileSync(log);
      // A log that is shorter has been rotated.
      output = bytes.subarray(bytes.length < offset ? 0 : offset).toString();
      if (!isRunning) {
        const reason = /^flotilla: ([^]*)\n/m.exec(output)?.[1];
        throw new OperatingError('UP_FAILED', reason ?? `the service ended before the cluster was ready; see ${log}`);
      }
      const end = output.search(/^Logs: /m);
      if (end >= 0) return output.slice(0, end);
    }
  } finally {
    hide?.();
  }
}

function whenItStarts(): string {
  if (process.platform !== 'linux') return 'It starts the cluster when you log in.';
  if (isLingering()) return 'It starts the cluster at each boot.';
  return `It runs the cluster while you are logged in; after \`${lingerCommand()}\`, from each boot on.`;
}
