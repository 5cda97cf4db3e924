/**
 * Defines the `flotilla up` command and its flags, and starts the cluster in the foreground, in the background or as a
 * service.
 */
import { isAbsolute } from 'node:path';
import { OperatingError } from '@flotilla/base';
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
import { detachedVariable, tellParent, upDetached } from './detached.ts';
import { type StartFlags, type StartRequest, toStartRequest } from './request.ts';
import { takeServiceFlags, upAsService } from './service.ts';
import { type SettleFlags, refuseToStartEmpty, settleProject, settledBase } from './settle-project.ts';
import { lockForStart } from './turns.ts';
import { withState } from '../cluster-choice/cluster-flags.ts';
import { isShellDirectoryRemoved } from '../cluster-choice/project.ts';

interface UpFlags extends StartFlags, SettleFlags {
  readonly service?: boolean;
  readonly detach?: boolean;
}

export function addUpCommand(program: Command, context: ProgramContext): void {
  withState(program.command('up'))
    .description('start and supervise a local cluster; Ctrl-C stops it')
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
    .option('--detach', 'return when the cluster is ready, and leave it running')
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
    const isUp = readRunning(state.running) !== undefined;
    if (isUp && hasWaited && flags.detach === true && flags.service !== true && isStartedAlike(request, flags))
      return context.screen.write(`Cluster ${config.name} is up: another \`up\` has just started it.\n`);
    if (!isUp) await requireUsableFileSystem(state.root, { mayUseSandbox: config.runtime !== 'process' });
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

/**
 * Returns true if the running cluster was started with the same settings as this request, and no `--apply` is given.
 */
function isStartedAlike({ state, start: wanted }: StartRequest, { apply }: UpFlags): boolean {
  const last = readLastStart(state);
  const fields = ['config', 'registries', 'manifests', 'nodes', 'members'] as const;
  return apply === undefined && fields.every((field) => last?.[field] === wanted[field]);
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
    return upDetached(request.state, context.screen.write);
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
