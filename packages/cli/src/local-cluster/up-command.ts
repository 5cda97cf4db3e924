/**
 * Defines the `flotilla up` command and its flags, and starts the cluster in the foreground, in the background or as a
 * service.
 */
import { isAbsolute } from 'node:path';
import { OperatingError, unlessAborted, shellWord } from '@flotilla/base';
import { readRunning, resolveConfigFile } from '@flotilla/cluster';
import {
  type ClusterLock,
  maxNodes,
  readLastStart,
  requireUsableFileSystem,
  settlePathVariables,
} from '@flotilla/local-cluster';
import { type Command, InvalidArgumentError, Option } from 'commander';
import type { ProgramContext } from '../terminal/context.ts';
import { detachedVariable, tellParent } from '../terminal/parent.ts';
import { upDetached } from './detached.ts';
import { type StartFlags, type StartRequest, digestConfig, toStartRequest } from './request.ts';
import { takeServiceFlags, upAsService } from './service.ts';
import { type SettleFlags, refuseToStartEmpty, settleProject, settledBase } from './settle-project.ts';
import { lockForStart } from './concurrent-commands.ts';
import { resolveSharedName, withState } from '../cluster-choice/cluster-flags.ts';
import { ownCommand, stateFlag } from '../cluster-choice/hints.ts';
import { isShellDirectoryRemoved } from '../cluster-choice/project.ts';

interface UpFlags extends StartFlags, SettleFlags {
  readonly service?: boolean;
  readonly detach?: boolean;
}

export function defineUp(command: Command, context: ProgramContext): void {
  withState(command)
    .option(
      '--name <name>',
      'name of the cluster (default: the name in the config, or else the cluster last started here, or else `single`)',
    )
    .option('--nodes <number>', 'number of nodes (default: from the config)', parseNodes)
    .option('--members <number>', 'number of store members, for a new cluster (default: from the config)', parseMembers)
    .option(
      '--config <file>',
      'cluster config file, or a built-in config: `single` (one node; the default) or `local` (three nodes, three store members)',
      resolveConfigFile,
    )
    .option(
      '--registries <file>',
      "file with registry mirrors, plain-HTTP registries, certificates and credentials, in the format of k3s's registries.yaml",
    )
    .option('--no-registries', 'stop using the --registries file that the cluster remembers')
    .option('--manifests <directory>', 'directory of manifests to apply at each start, and whenever its files change')
    .option('--no-manifests', 'stop using the --manifests directory that the cluster remembers')
    .option('--apply <file>', 'manifest to apply once the cluster is ready')
    .option(
      '--detach',
      'return when the cluster is ready, and leave it running; succeeds if it is already running with the same settings',
    )
    .option(
      '--service',
      'like --detach, but also start the cluster again after a reboot (with a systemd user unit or a launchd agent)',
    )
    .option('--adopt', "if the project directory was copied or moved, take over the original project's clusters")
    .addOption(
      new Option(
        '--new',
        'if the project directory was copied or moved, start an empty cluster instead of adopting',
      ).conflicts('adopt'),
    )
    .addHelpText(
      'after',
      '\nA cluster remembers --nodes, --members, --config, --registries and --manifests, and reuses them at its next start.',
    )
    .hook('preAction', (command) => resolveSharedName(command, command.getOptionValue('name')))
    .action((flags: UpFlags) => up({ ...flags, ...takeServiceFlags(flags, context.env) }, context));
}

async function up(flags: UpFlags, context: ProgramContext): Promise<void> {
  // This is the background process of `--detach`, which gets the same flags as its parent. The parent has already
  // resolved the project and holds the cluster's lock, so skip both steps.
  if (context.env[detachedVariable] === '1')
    return start(toStartRequest(flags, settledBase(flags.stateDir)), flags, { ...context, release: () => undefined });
  requireWorkingDirectory(flags.stateDir);
  settlePathVariables();
  const { request, hasWaited, release } = await settleAndLock(flags, context);
  try {
    const { state, config } = request;
    const running = readRunning(state.running);
    if (running && flags.detach === true && flags.service !== true) {
      const obstacle = findReuseObstacle(request, { isReady: running.ready || hasWaited });
      if (obstacle === undefined) return await reuse(request, flags, context);
      const down = `${ownCommand} down${stateFlag(flags.stateDir, config.name)} --cluster ${shellWord(config.name)}`;
      throw new OperatingError(
        'ALREADY_UP',
        `cluster ${config.name} is up already, but ${obstacle}: \`${down}\` stops it`,
      );
    }
    if (!running) await requireUsableFileSystem(state.root, { mayUseSandbox: config.runtime !== 'process' });
    await start(request, flags, { ...context, release });
  } finally {
    release();
  }
}

/**
 * Resolves the project's clusters and locks the cluster to start. If it had to wait for the lock, it starts over,
 * because the other command may have changed the project or the cluster.
 */
async function settleAndLock(
  flags: UpFlags,
  context: ProgramContext,
  hasWaited = false,
): Promise<ClusterLock & { readonly request: StartRequest }> {
  // On a retry, drop `--adopt` and `--new`, because the first attempt has already settled which clusters belong to the
  // project.
  const settling = hasWaited ? { ...flags, adopt: false, new: false } : flags;
  const request = toStartRequest(flags, await settleProject(settling, context));
  refuseToStartEmpty(request.state, flags);
  const lock = await lockForStart(request.state, context);
  if (!lock.hasWaited) return { request, hasWaited, release: lock.release };
  lock.release();
  return settleAndLock(flags, context, true);
}

/** Returns the reason why the running cluster does not satisfy the request, or undefined if it does. */
function findReuseObstacle(
  { state, config, start: wanted }: StartRequest,
  { isReady }: { readonly isReady: boolean },
): string | undefined {
  if (!isReady) return 'it is not ready';
  const last = readLastStart(state);
  const flags = ['config', 'registries', 'manifests', 'nodes', 'members'] as const;
  const changed = flags.find((flag) => last?.[flag] !== wanted[flag]);
  if (changed !== undefined) return `it was not started with this --${changed}`;
  return last?.configDigest === digestConfig(config) ? undefined : 'its config has changed since its start';
}

async function reuse(request: StartRequest, { apply }: UpFlags, { screen, signal }: ProgramContext): Promise<void> {
  const tell = (line: string): void => screen.write(`${line}\n`);
  tell(`Cluster ${request.config.name} is up already.`);
  const { initialObjects } = request.config;
  if (apply === undefined && !initialObjects) return;
  const [{ applyTo, createInitialObjects }, { readManifests }] = await Promise.all([
    import('./start-objects.ts'),
    import('@flotilla/cluster/manifests'),
  ]);
  await unlessAborted(createInitialObjects(request, initialObjects, tell), signal);
  if (apply !== undefined) await unlessAborted(applyTo(request, readManifests(apply), { tell }), signal);
}

/**
 * Starts the cluster in the background, as a service or in the foreground, according to the flags.
 * @param context includes `release`, which releases the cluster's lock. Other commands wait for that lock until the
 *   cluster is ready.
 */
async function start(
  request: StartRequest,
  flags: UpFlags,
  context: ProgramContext & { readonly release: () => void },
): Promise<void> {
  if (flags.detach === true && flags.service !== true) {
    // Leave `--timeout` to the background process, which gets the same flag and can report what it is still waiting
    // for.
    context.waits?.cancelTimeout();
    const args = process.argv.slice(2).filter((word) => word !== '--detach');
    return upDetached(request.state, { args, write: context.screen.write });
  }
  const { nextSteps, runUp } = await import('./foreground.ts');
  if (flags.service === true) {
    const { state, config } = request;
    const env = { ...context.env, [detachedVariable]: 'service' };
    // Release the lock now, because the service runs its own `up`, which needs the lock.
    context.release();
    return upAsService(state, flags, {
      ...context,
      nextSteps: () => nextSteps({ state, name: config.name }, { ...flags, env }),
    });
  }
  const onReady = (message?: string): void => {
    context.release();
    void tellParent(message === undefined ? { type: 'ready' } : { type: 'failed', message });
  };
  return runUp({ ...flags, ...request, ...context, onReady });
}

/**
 * Checks that the working directory still exists, unless `--state-dir` is absolute. Without this check, `/` would be
 * used as the project directory.
 * @throws OperatingError `STATE_UNUSABLE` if the working directory was removed
 */
function requireWorkingDirectory(stateDir: string): void {
  if (!isShellDirectoryRemoved) return;
  if (isAbsolute(stateDir)) return process.chdir('/');
  throw new OperatingError(
    'STATE_UNUSABLE',
    'the working directory was removed: change to the directory of your project',
  );
}

function parseNodes(text: string): number {
  if (/^\d+$/.test(text) && Number(text) <= maxNodes) return Number(text);
  throw new InvalidArgumentError(`Give a number from 0 to ${maxNodes}.`);
}

function parseMembers(text: string): number {
  if (/^[1357]$/.test(text)) return Number(text);
  throw new InvalidArgumentError(
    'Give 1, 3, 5 or 7: an even number tolerates no more failures than the odd number below it.',
  );
}
