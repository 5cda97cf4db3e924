/** The flags of `flotilla up`. */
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
    .description('start and supervise a cluster; Ctrl-C stops it')
    .option('--name <name>', "name of the cluster (default: the config's, the last one started here, or `single`)")
    .option('--nodes <number>', "number of nodes (default: the config's)", parseNodes)
    .option('--members <number>', "number of store members of a new cluster (default: the config's)", parseMembers)
    .option(
      '--config <file>',
      'cluster config file, or `single` (one node; the default) or `local` (three nodes, three store members)',
      resolveConfigFile,
    )
    .option(
      '--registries <file>',
      "mirrors, plain-HTTP registries, certificates and credentials, as in k3s's registries.yaml",
    )
    .option('--no-registries', 'forget the last --registries')
    .option('--manifests <directory>', 'folder of manifests to apply at each start, and when it changes')
    .option('--no-manifests', 'forget the last --manifests')
    .option('--apply <file>', 'manifest to apply once the cluster is ready')
    .option('--detach', 'return when the cluster is ready, and leave it running')
    .option('--service', 'like --detach, and start it again after a reboot (a systemd user unit or a launchd agent)')
    .option('--adopt', 'in a copied or moved project: take over the clusters that it points to')
    .addOption(new Option('--new', 'in a copied or moved project: start an empty cluster instead').conflicts('adopt'))
    .addHelpText('after', '\nA cluster remembers --nodes, --members, --config, --registries and --manifests.')
    .action((flags: UpFlags) => up({ ...flags, ...takeServiceFlags(flags, context.env) }, context));
}

async function up(flags: UpFlags, context: ProgramContext): Promise<void> {
  // The background process of `--detach` gets the same flags. Its parent has settled the project, and holds the lock.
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

/** Settles the project and locks the cluster. After a wait it begins anew, since the other command may have changed both. */
async function settleAndLock(
  flags: UpFlags,
  context: ProgramContext,
  hasWaited = false,
): Promise<ClusterLock & { readonly request: StartRequest }> {
  // The first round has resolved the conflict that these flags are for.
  const settling = hasWaited ? { ...flags, adopt: false, new: false } : flags;
  const request = toStartRequest(flags, await settleProject(settling, context));
  refuseToStartEmpty(request.state, flags);
  const lock = await lockForStart(request.state, context);
  if (!lock.hasWaited) return { request, hasWaited, release: lock.release };
  lock.release();
  return settleAndLock(flags, context, true);
}

/** True if the running cluster is what this request would have started. */
function isStartedAlike({ state, start: wanted }: StartRequest, { apply }: UpFlags): boolean {
  const last = readLastStart(state);
  const fields = ['config', 'registries', 'manifests', 'nodes', 'members'] as const;
  return apply === undefined && fields.every((field) => last?.[field] === wanted[field]);
}

/** @param context its `release` releases the cluster's lock, which other commands wait for until the cluster is ready */
async function start(
  request: StartRequest,
  flags: UpFlags,
  context: ProgramContext & { readonly release: () => void },
): Promise<void> {
  if (flags.detach === true && flags.service !== true) {
    // The background process gets `--timeout` too, and knows what is missing.
    context.waits?.cancelTimeout();
    return upDetached(request.state, context.screen.write);
  }
  const { nextSteps, runUp } = await import('./foreground.ts');
  if (flags.service === true) {
    const { state, config } = request;
    const env = { ...context.env, [detachedVariable]: 'service' };
    // The service runs an `up` of its own.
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

/** Without this check, the project of a directory that was removed would be `/`. @throws OperatingError `STATE_UNUSABLE` */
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
  throw new InvalidArgumentError('Give 1, 3, 5 or 7: an even number tolerates no more failures than the one below.');
}
